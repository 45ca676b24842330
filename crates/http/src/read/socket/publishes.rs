//! The publishes of one WebSocket. Each gets one answer with its id.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use liftbridge_broker::{Acked, Duplicate, PublishReply, Publisher, QueuedOutcome, ReplyQueue, StreamOutline, Waiting};
use liftbridge_gate::{Delay, Pass, Protocol};
use liftbridge_ingest_formats::JsonMessage;
use liftbridge_types::{AckPolicy, Message};
use serde::Deserialize;
use serde_json::value::RawValue;
use slab::Slab;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::connection::error_frame;
use crate::context::Api;
use crate::parameters::{ACK_POLICIES, ack_policy};
use crate::publish::{encode_message, partition_of_key, publish_of};
use crate::read::source::Source;
use crate::refusal::{Code, Refusal};

/// How many publishes may wait for their answer. At this limit the server reads no more frames.
const WINDOW_MESSAGES: usize = 4096;
/// The longest id, as JSON. The server keeps it until the answer leaves.
const ID_BYTES_MAX: usize = 256;

/// A message whose schema is being looked up.
struct Held {
    json: Box<RawValue>,
    encoding: BoxFuture<'static, Result<Option<Message>, Refusal>>,
}

pub(super) struct Publishes<'a> {
    api: &'a Api,
    source: Arc<Source>,
    /// That of the source, with the key hash of the latest frames.
    stream: StreamOutline,
    name: Arc<str>,
    /// The partition in the URL.
    partition: Option<u32>,
    /// The partition of messages without a key, once there was one. It stays the same, so that they stay in order.
    keyless_partition: Option<u32>,
    pass: Pass,
    /// While the client is over its quota, no frame is read.
    delay: Option<Delay>,
    publisher: Publisher,
    /// What must end before the publisher is used again.
    waiting: Option<Waiting>,
    held: Option<Held>,
    replies: ReplyQueue,
    /// The id and the policy of each publish that waits for its outcome, by ticket.
    pending: Slab<(Box<RawValue>, AckPolicy)>,
    /// Answers that are known and not sent yet.
    refused: Vec<Vec<u8>>,
    /// Present while outcomes are missing. The server's stop waits for it.
    server_waits: Option<TaskTrackerToken>,
}

impl<'a> Publishes<'a> {
    pub(super) fn new(api: &'a Api, source: Arc<Source>, partition: Option<u32>) -> Self {
        let mut pass = source.caller.gate.pass();
        Self {
            api,
            stream: source.stream.clone(),
            name: source.stream.name.as_str().into(),
            publisher: Publisher::new(source.caller.broker.clone()),
            delay: pass.first_delay(),
            pass,
            source,
            partition,
            keyless_partition: None,
            waiting: None,
            held: None,
            replies: ReplyQueue::new(),
            pending: Slab::new(),
            refused: Vec::new(),
            server_waits: None,
        }
    }

    /// Whether [`Publishes::add`] may be called.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.is_none()
            && self.delay.is_none()
            && self.held.is_none()
            && self.pending.len() + self.refused.len() < WINDOW_MESSAGES
    }

    pub(super) fn has_unanswered(&self) -> bool {
        !self.pending.is_empty() || !self.refused.is_empty() || self.held.is_some()
    }

    /// Takes a message in. Call [`Publishes::hand_over`] when no more are at hand.
    pub(super) fn add(&mut self, json: &RawValue) {
        let schemas = self.source.caller.broker.schemas();
        let checker = schemas.dry_run_checker(&self.source.stream, self.source.caller.gate.owner());
        let row = || JsonMessage::parse(json.get()).ok().filter(JsonMessage::has_json)?.into_message().ok();
        let Some(encoding) = checker.and_then(|checker| Some(encode_message(checker, schemas.is_outside(), row()?)))
        else {
            return self.add_with(json, Ok(None));
        };
        let mut encoding = Box::pin(encoding.map_ok(Some));
        match encoding.as_mut().now_or_never() {
            Some(encoding) => self.add_with(json, encoding),
            None => self.held = Some(Held { json: json.to_owned(), encoding }),
        }
    }

    /// `encoded` has the message if the stream's schema has encoded its `json`.
    fn add_with(&mut self, json: &RawValue, encoded: Result<Option<Message>, Refusal>) {
        #[derive(Deserialize)]
        struct WithId<'a> {
            #[serde(borrow)]
            id: &'a RawValue,
        }
        if let Err(refusal) = encoded.and_then(|encoded| self.publish(json, encoded)) {
            let id = serde_json::from_str::<WithId<'_>>(json.get()).ok().map(|it| it.id);
            let id = id.filter(|id| id.get().len() <= ID_BYTES_MAX).unwrap_or(RawValue::NULL);
            self.refused.push(error_frame(Some(id), &refusal));
        }
    }

    pub(super) fn hand_over(&mut self) {
        if self.waiting.is_none() {
            self.waiting = self.publisher.hand_over();
        }
    }

    /// Waits for the next answers. Returns none when there is room again. Cancel safe.
    pub(super) async fn answers(&mut self) -> Vec<Vec<u8>> {
        let mut outcomes = VecDeque::new();
        poll_fn(|context| {
            let has_waited = self.waiting.take_if(|waiting| waiting.poll_unpin(context).is_ready()).is_some();
            let has_waited = self.delay.take_if(|delay| delay.poll_unpin(context).is_ready()).is_some() || has_waited;
            let has_waited = self.poll_held(context) || has_waited;
            let has_outcomes = self.replies.poll_take(context, &mut outcomes).is_ready();
            if has_waited || has_outcomes || !self.refused.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let mut answers = std::mem::take(&mut self.refused);
        for QueuedOutcome { ticket, outcome } in outcomes {
            let Some((id, policy)) = self.pending.try_remove(ticket) else { continue };
            Protocol::Http.publishes().count(&outcome);
            match outcome {
                Ok(_) if policy == AckPolicy::None => {}
                Ok(Acked { offset, duplicate: Some(Duplicate::RefusedId), .. }) => {
                    answers.push(error_frame(Some(&id), &Refusal::duplicate(offset.get(), 1)));
                }
                Ok(Acked { route, offset, duplicate, .. }) => {
                    let (partition, mark) =
                        (route.partition, if duplicate.is_some() { r#","duplicate":true"# } else { "" });
                    let ack = format!(r#"{{"ack":{{"id":{id},"partition":{partition},"offset":{offset}{mark}}}}}"#);
                    answers.push(ack.into_bytes());
                }
                Err(error) => answers.push(error_frame(Some(&id), &(&error).into())),
            }
        }
        self.server_waits.take_if(|_| self.pending.is_empty());
        answers
    }

    /// A socket can stay open for days, and must not go on with a hash that an operator has corrected.
    pub(super) fn follow_key_hash(&mut self) {
        self.stream.key_hash = self.source.caller.broker.reading().key_hash_of(&self.stream);
    }

    /// Publishes the held message once it can be encoded. Says whether it has.
    fn poll_held(&mut self, context: &mut Context<'_>) -> bool {
        let held = self.held.as_mut().filter(|_| self.waiting.is_none());
        let Some(Poll::Ready(encoding)) = held.map(|held| held.encoding.poll_unpin(context)) else { return false };
        if let Some(Held { json, .. }) = self.held.take() {
            self.add_with(&json, encoding);
            self.hand_over();
        }
        true
    }

    /// The answers for all publishes whose outcome is still missing.
    pub(super) fn give_up(&mut self, reason: &str) -> Vec<Vec<u8>> {
        if let Some(Held { json, .. }) = self.held.take() {
            self.add_with(&json, Err(Refusal::unavailable(reason)));
        }
        let refusal = Refusal::unacknowledged(reason);
        self.refused.drain(..).chain(self.pending.drain().map(|(id, _)| error_frame(Some(&id), &refusal))).collect()
    }

    fn publish(&mut self, json: &RawValue, encoded: Option<Message>) -> Result<(), Refusal> {
        let bad = |error: String| Refusal::new(Code::BadRow, error);
        let written = JsonMessage::parse(json.get()).map_err(bad)?;
        let (id, partition) = (written.id.unwrap_or(RawValue::NULL), written.partition.or(self.partition));
        if id.get().len() > ID_BYTES_MAX {
            return Err(bad(format!("the id has more than {ID_BYTES_MAX} bytes")));
        }
        let policy = written.ack.as_deref().map_or(Some(AckPolicy::All), ack_policy);
        let policy = policy.ok_or_else(|| Refusal::bad_parameter(format!("`ack` must be {ACK_POLICIES}")))?;
        let message = encoded.map_or_else(|| written.into_message(), Ok).map_err(bad)?;
        let stream = &self.stream;
        let partition = partition.or_else(|| partition_of_key(&message, stream));
        let partition =
            partition.unwrap_or_else(|| *self.keyless_partition.get_or_insert_with(|| self.api.next_partition(stream)));
        let publish = self.pass.admit(publish_of(&self.name, partition, message, policy))?;
        self.delay = self.pass.spend(publish.request().message.payload_bytes());
        let ticket = self.pending.insert((id.to_owned(), policy));
        self.server_waits.get_or_insert_with(|| self.api.lifetime.publishes.token());
        self.waiting = self.publisher.publish(publish, PublishReply::queued(self.replies.clone(), ticket));
        Ok(())
    }
}
