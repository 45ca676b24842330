//! `take` and `settle`: a worker of a queue that has no connection. Any server answers.

use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_broker::{
    Classified, Decoding, SettleResult, TAKE_MESSAGES_MAX, TAKE_WAIT_MAX, TakenMessage, record_memory_bytes,
};
use liftbridge_gate::{QueueRefusal, Taken};
use liftbridge_queues::{QueueError, Verdict};
use serde::Deserialize;
use serde_json::json;

use crate::context::{Api, Caller, name_in};
use crate::login::Requester;
use crate::parameters::{Known, Parameters};
use crate::publish::RequestBody;
use crate::read::{DecodedValues, StreamRecord, Values, decode_first, write_message};
use crate::refusal::{Code, Refusal, json_line};

/// The most bytes of the body of a `settle`.
const BODY_BYTES_MAX: usize = 2 * 1024 * 1024;

/// One element of that body.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Outcome {
    ticket: String,
    outcome: String,
    error: Option<String>,
    delay_ms: Option<u64>,
}

impl From<QueueRefusal> for Refusal {
    fn from(refusal: QueueRefusal) -> Self {
        match refusal {
            QueueRefusal::Gate(refusal) => refusal.into(),
            QueueRefusal::Queue(error) => error.into(),
        }
    }
}

impl From<QueueError> for Refusal {
    fn from(error: QueueError) -> Self {
        Self::new(error.class().kind.into(), error.to_string())
    }
}

pub(crate) async fn take(api: &Api, known: Known, head: &Parts) -> Result<Response, Refusal> {
    let mut parameters = Parameters::parse(head.uri.query(), known)?;
    let limit =
        parameters.number("limit", 1..=TAKE_MESSAGES_MAX.into())?.and_then(|it| it.try_into().ok()).unwrap_or(1);
    let wait = Duration::from_secs(parameters.number("wait", 0..=TAKE_WAIT_MAX.as_secs())?.unwrap_or(0));
    let values = Values::of(&mut parameters)?;
    let requester = Requester::of(head);
    let caller = api.caller(&requester).await?;
    let name = name_in(head);
    let taking = api.lifetime.stopping.run_until_cancelled(caller.gate.take(&caller.broker, &name, limit, wait));
    let Taken { messages, lock } = taking.await.ok_or_else(Refusal::stopping)??;
    let mut unsent = Unsent { caller: &caller, messages };
    let mut decoded = DecodedValues::default();
    let mut count = unsent.messages.len();
    if values == Values::Decoded {
        let mut memory = requester.gate_session()?.with_allowance(caller.gate.claim());
        // The messages may have to wait for a thread.
        if !memory.try_resize(unsent.messages.iter().map(|it| record_memory_bytes(&it.record)).sum()) {
            return Err(memory.refuse().into());
        }
        let mut records = Vec::new();
        for TakenMessage { route, record, .. } in &unsent.messages {
            records.push(StreamRecord { stream: route.stream.as_str(), record });
        }
        decoded = Box::pin(decode_first(&caller, &records, &memory, Decoding::decode)).await?;
        count = decoded.values.len();
    }

    let mut decoded_values = decoded.values.into_iter();
    let mut json = br#"{"messages":["#.to_vec();
    for (number, TakenMessage { ticket, tries, route, record }) in unsent.messages.drain(..count).enumerate() {
        let comma = if number > 0 { "," } else { "" };
        let stream = json!(route.stream.as_str());
        let partition = route.partition;
        let start =
            format!(r#"{comma}{{"ticket":"{ticket}","tries":{tries},"stream":{stream},"partition":{partition}"#);
        json.extend_from_slice(start.as_bytes());
        write_message(&record, &route.partition_subject, values, decoded_values.next().unwrap_or_default(), &mut json);
        json.push(b'}');
    }
    json.extend_from_slice(format!("],\"lock_ms\":{}}}\n", lock.as_millis()).as_bytes());
    Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
}

/// Messages that are taken, and not in the answer. They go back to their queue, and their attempts do not count.
struct Unsent<'a> {
    caller: &'a Caller,
    messages: Vec<TakenMessage>,
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        self.caller.broker.queues().release(&self.messages);
    }
}

/// No quota delays it: the locks would end meanwhile.
pub(crate) async fn settle(api: &Api, known: Known, head: &Parts, body: Body) -> Result<Response, Refusal> {
    Parameters::parse(head.uri.query(), known)?;
    let broker = api.started().await?;
    let requester = Requester::of(head);
    let used = requester.log_in().await?.use_queue(broker, &name_in(head)).await?;
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let body = body.read_small(requester.gate_session()?, BODY_BYTES_MAX).await?;
    let example = r#"[{"ticket":"…","outcome":"ack"}]"#;
    let outcomes: Vec<Outcome> = serde_json::from_slice(body.text()).map_err(|error| {
        Refusal::new(Code::BadBody, format!("the body is a list such as {example}: {:.300}", error.to_string()))
    })?;
    let verdict = |Outcome { ticket, outcome, error, delay_ms }: Outcome| {
        Ok((
            ticket.parse()?,
            Verdict::named(&outcome, &error.unwrap_or_default(), delay_ms.map(Duration::from_millis))?,
        ))
    };
    let verdicts = outcomes.into_iter().map(verdict).collect::<Result<_, QueueError>>();
    let verdicts = verdicts.map_err(|error| Refusal::new(Code::BadBody, error.to_string()))?;
    let results = broker.queues().settle(&used, verdicts).await?.into_iter().map(|result| match result {
        SettleResult::Ok => "ok",
        SettleResult::Expired => "over",
        SettleResult::Unavailable => "unavailable",
    });
    Ok(json_line(StatusCode::OK, &json!({ "results": Vec::from_iter(results) })))
}
