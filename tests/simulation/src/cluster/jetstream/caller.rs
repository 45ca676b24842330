//! A client of the world `removals`. It has one call at a time, and outlives its connections.

use std::time::Duration;

use serde_json::{Value, json};

use super::request::state_of;
use super::wire::{Incoming, Wire};
use crate::cluster::checkers::jetstream::Content;
use crate::cluster::checkers::removals::{
    Answer, Answered, Call, Delivery, Description, History, Operation, Put, Stream,
};

/// After this time without an answer, a client looks for another server.
const TIMEOUT: Duration = Duration::from_secs(5);
const ACK_WAIT_NANOS: u64 = 1_000_000_000;
const MESSAGE_NOT_FOUND: u64 = 10037;
const WRONG_LAST_SEQUENCE: u64 = 10071;
const SUBJECT_FULL: &str = "maximum messages per subject exceeded";
const WATCHED: &str = "watched";

/// A planted fault. It makes correct servers look broken, and shows that a rule about removals can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalFault {
    /// A get is answered with the first sequence of its subject.
    StaleGet,
    /// A conditional put loses its condition on the way.
    LostCondition,
    /// A delete is confirmed to its client, and dropped.
    LostDelete,
    /// A description counts one message more.
    WrongCount,
    /// A message is deleted between the look at the running index and the restart.
    ForgetfulRestart,
    /// Each delivery is acknowledged on its way to the client.
    EarlyAck,
    /// The watcher loses the messages of one subject.
    DeafWatcher,
    /// A job is refused for a limit on its way to the server.
    EarlyRefusal,
}

impl std::str::FromStr for RemovalFault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let all = [
            Self::StaleGet,
            Self::LostCondition,
            Self::LostDelete,
            Self::WrongCount,
            Self::ForgetfulRestart,
            Self::EarlyAck,
            Self::DeafWatcher,
            Self::EarlyRefusal,
        ];
        let found = all.into_iter().find(|fault| format!("{fault:?}") == name);
        found.ok_or_else(|| format!("there is no fault `{name}`: choose one of {all:?}"))
    }
}

#[derive(Debug, Default)]
pub(in crate::cluster) struct Caller {
    fault: Option<RemovalFault>,
    /// The ack for the last message that it has pulled.
    pub(in crate::cluster) due_ack: Option<Call>,
    wire: Option<Wire>,
    open: Option<usize>,
    /// The call that has created the watcher of this connection.
    watch: Option<usize>,
}

impl Caller {
    pub(in crate::cluster) fn new(fault: Option<RemovalFault>) -> Self {
        Self { fault, ..Self::default() }
    }

    /// The call that waits for its answer.
    pub(in crate::cluster) fn open_call(&self) -> Option<usize> {
        self.open
    }

    pub(in crate::cluster) fn server(&self) -> Option<u64> {
        self.wire.as_ref().map(|wire| wire.server)
    }

    /// Whether it has a connection, and its last answer.
    pub(in crate::cluster) fn is_idle(&self) -> bool {
        self.wire.is_some() && self.open.is_none()
    }

    pub(in crate::cluster) fn is_watching(&self) -> bool {
        self.watch.is_some()
    }

    pub(in crate::cluster) fn connect(&mut self, wire: Wire) {
        self.wire = Some(wire);
    }

    pub(in crate::cluster) fn disconnect(&mut self, history: &mut History) {
        history.open_watches.retain(|number| Some(*number) != self.watch);
        *self = Self { fault: self.fault, due_ack: self.due_ack.take(), ..Self::default() };
    }

    /// Sends a call, and returns its number. The client must be idle.
    pub(in crate::cluster) fn call(&mut self, call: Call, now: Duration, history: &mut History) -> usize {
        let number = history.operations.len();
        let content = match (self.fault, &call) {
            (Some(RemovalFault::LostCondition), Call::Put(put)) => {
                Put { expected_sequence: None, ..put.clone() }.content(number)
            }
            (Some(RemovalFault::LostDelete), Call::Delete { .. })
            | (Some(RemovalFault::EarlyRefusal), Call::Put(Put { stream: Stream::Jobs, .. })) => {
                Content::without_headers("$JS.API.INFO", "")
            }
            _ => content_of(&call, number),
        };
        let wire = self.wire.as_mut().expect("it is idle");
        if call == Call::Watch {
            wire.subscribe(&format!("{WATCHED}.{number}"), WATCHED);
            self.watch = Some(number);
        }
        let inbox = format!("answers.{number}");
        wire.subscribe_once(&inbox, &number.to_string());
        wire.publish(content, Some(&inbox));
        history.operations.push(Operation { call, sent_at: now, answered: None });
        self.open = Some(number);
        number
    }

    /// Writes what it has to send, and handles what has arrived.
    pub(in crate::cluster) fn exchange(&mut self, now: Duration, history: &mut History) -> Result<(), String> {
        let Some(wire) = &mut self.wire else { return Ok(()) };
        let arrived = wire.exchange()?;
        let is_closed = wire.is_closed;
        for incoming in arrived {
            if incoming.subscription == WATCHED {
                self.on_watched(&incoming, now, history);
            } else if let Some(number) = self.open.take_if(|number| incoming.subscription == number.to_string()) {
                self.on_answer(number, &incoming, now, history);
            }
        }
        let is_overdue = self.open.is_some_and(|number| now > history.operations[number].sent_at + TIMEOUT);
        let watch_has_failed = self.watch.is_some_and(|it| history.operations[it].answer() == Some(&Answer::Failed));
        if is_closed || is_overdue || watch_has_failed {
            self.disconnect(history);
        }
        Ok(())
    }

    fn on_watched(&self, incoming: &Incoming, now: Duration, history: &mut History) {
        let is_lost = self.fault == Some(RemovalFault::DeafWatcher) && incoming.content.subject.ends_with('a');
        if let Some((number, numbers)) = self.watch.zip(incoming.numbers()).filter(|_| !is_lost) {
            history.deliveries.push(Delivery {
                number,
                sequence: numbers.sequence,
                pending: numbers.pending,
                arrived_at: now,
            });
        }
    }

    fn on_answer(&mut self, number: usize, incoming: &Incoming, now: Duration, history: &mut History) {
        let call = &history.operations[number].call;
        let mut answer = answer_of(call, incoming);
        match (self.fault, call, &mut answer) {
            (Some(RemovalFault::StaleGet), Call::GetLast { subject }, Answer::Last(sequence)) => {
                let mut puts = history
                    .operations
                    .iter()
                    .filter(|it| matches!(&it.call, Call::Put(put) if put.subject == *subject));
                if let Some(Answer::Stored(first)) = puts.next().and_then(Operation::answer) {
                    *sequence = *first;
                }
            }
            (Some(RemovalFault::EarlyRefusal), Call::Put(Put { stream: Stream::Jobs, .. }), _) => answer = Answer::Full,
            (Some(RemovalFault::WrongCount), _, Answer::Described(description)) => description.state.count += 1,
            _ => {}
        }
        if let (Call::Pull(consumer), Some(numbers)) = (call, incoming.numbers()) {
            let subject = incoming.reply.clone().unwrap_or_default();
            if let Some(wire) = self.wire.as_mut().filter(|_| self.fault == Some(RemovalFault::EarlyAck)) {
                wire.publish(Content::without_headers(&subject, "+ACK"), None);
            }
            self.due_ack = Some(Call::Ack { consumer: *consumer, sequence: numbers.sequence, subject });
            history.deliveries.push(Delivery {
                number,
                sequence: numbers.sequence,
                pending: numbers.pending,
                arrived_at: now,
            });
        }
        if self.watch == Some(number) && answer == Answer::Done {
            history.open_watches.insert(number);
        }
        history.operations[number].answered = Some(Answered { at: now, answer });
    }
}

fn content_of(call: &Call, number: usize) -> Content {
    let api = |name: &str, stream: Stream, body: Value| {
        Content::without_headers(&format!("$JS.API.{name}.{}", stream.name()), &body.to_string())
    };
    let config = |stream: Stream, mut fields: Value| {
        fields["name"] = stream.name().into();
        fields["subjects"] = json!([format!("{}.*", stream.name())]);
        fields["num_replicas"] = 3.into();
        fields
    };
    let store = |limit: Option<u64>| {
        let mut fields = json!({ "allow_msg_ttl": true, "allow_rollup_hdrs": limit.is_some() });
        fields["max_msgs_per_subject"] = limit.unwrap_or(0).into();
        config(Stream::Store, fields)
    };
    let of_consumer = |mut content: Content, name: &str| {
        content.subject += &format!(".{name}");
        content
    };
    let create = |stream: Stream, config: Value| {
        api("CONSUMER.CREATE", stream, json!({ "stream_name": stream.name(), "config": config }))
    };
    match call {
        Call::CreateStore { subject_limit } => api("STREAM.CREATE", Stream::Store, store(*subject_limit)),
        Call::SetSubjectLimit(limit) => api("STREAM.UPDATE", Stream::Store, store(Some(*limit))),
        Call::CreateWithRetention { stream, limit } => {
            let fields = match stream {
                Stream::Jobs => json!({
                    "retention": "workqueue",
                    "discard": "new",
                    "discard_new_per_subject": limit.is_some(),
                    "max_msgs_per_subject": limit.unwrap_or(0),
                }),
                _ => json!({ "retention": "interest", "max_msgs": limit.unwrap_or(0) }),
            };
            api("STREAM.CREATE", *stream, config(*stream, fields))
        }
        Call::CreateConsumer(consumer) => {
            let config = json!({
                "durable_name": consumer.name,
                "filter_subjects": consumer.subjects,
                "ack_policy": "explicit",
                "ack_wait": ACK_WAIT_NANOS,
            });
            of_consumer(create(consumer.stream, config), consumer.name)
        }
        Call::Put(put) => put.content(number),
        Call::GetLast { subject } => api("STREAM.MSG.GET", Stream::Store, json!({ "last_by_subj": subject })),
        Call::Delete { sequence } => {
            api("STREAM.MSG.DELETE", Stream::Store, json!({ "seq": sequence, "no_erase": sequence % 2 == 0 }))
        }
        Call::Purge { subject, sequence } => api(
            "STREAM.PURGE",
            Stream::Store,
            json!({ "filter": subject.as_deref().unwrap_or_default(), "seq": sequence }),
        ),
        Call::Describe(stream) => {
            api("STREAM.INFO", *stream, json!({ "subjects_filter": ">", "deleted_details": true }))
        }
        Call::Watch => {
            let config = json!({
                "filter_subject": "STORE.*",
                "deliver_subject": format!("{WATCHED}.{number}"),
                "ack_policy": "none",
                "deliver_policy": "last_per_subject",
            });
            create(Stream::Store, config)
        }
        Call::Pull(consumer) => of_consumer(
            api("CONSUMER.MSG.NEXT", consumer.stream, json!({ "batch": 1, "no_wait": true })),
            consumer.name,
        ),
        Call::Ack { subject, .. } => Content::without_headers(subject, "+ACK"),
    }
}

fn answer_of(call: &Call, incoming: &Incoming) -> Answer {
    let body: Value = serde_json::from_str(&incoming.content.payload).unwrap_or_default();
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    match (call, body["error"]["err_code"].as_u64()) {
        _ if incoming.status().is_some() => Answer::Failed,
        (Call::GetLast { .. }, None | Some(MESSAGE_NOT_FOUND)) => Answer::Last(number(&body["message"]["seq"])),
        (Call::Put(_), Some(WRONG_LAST_SEQUENCE)) => {
            let last_word = body["error"]["description"].as_str().and_then(|text| text.rsplit(' ').next());
            last_word.and_then(|word| word.parse().ok()).map_or(Answer::Failed, Answer::Last)
        }
        (Call::Put(_), Some(_)) if body["error"]["description"] == SUBJECT_FULL => Answer::Full,
        (_, Some(_)) => Answer::Failed,
        (Call::Put(_), None) => Answer::Stored(number(&body["seq"])),
        (Call::Describe(_), None) => {
            let deleted = body["state"]["deleted"].as_array().into_iter().flatten().map(number).collect();
            Answer::Described(Description { state: state_of(&body["state"]), deleted })
        }
        _ => Answer::Done,
    }
}
