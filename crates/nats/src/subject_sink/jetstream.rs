//! Stores a message in the JetStream stream on its subject. Its subject becomes its key, and nothing else changes.

use liftbridge_broker::{JetStreamTarget, SubjectMessage};
use liftbridge_types::{AckPolicy, Message};

use super::{SubjectSink, boxed};
use crate::acks::{AckForm, Recipient};
use crate::arrival::Arrival;
use crate::atomic_batches::AtomicBatches;
use crate::dropped::{Dropped, dropped};
use crate::jetstream::{ApiError, parse_unchanged};
use crate::message_sink::{Forbidden, Published, Waiting};
use crate::sender::Sender;

/// The reply subject of a message in a fast batch ends like this.
const FAST_BATCH_SUFFIX: &str = ".$FI";

impl SubjectSink {
    pub(super) fn take_for_jetstream(
        &mut self,
        sender: &mut Sender,
        target: &JetStreamTarget,
        Published { subject, reply, headers, payload }: Published<'_>,
    ) -> Result<Option<Waiting>, Forbidden> {
        let inbox = reply.filter(|_| target.settings.sends_acks);
        inbox.map_or(Ok(()), |inbox| sender.check_answer(subject, inbox))?;
        let recipient = inbox.map(|inbox| Recipient::new(inbox.to_owned(), "", AckPolicy::All, AckForm::JetStream));
        let headers = headers.as_ref().map(parse_unchanged).unwrap_or_default();
        let message = Message { key: Some(bytes::Bytes::copy_from_slice(subject.as_bytes())), value: payload, headers };
        let stream = target.route().stream.as_str();
        let is_part_of_batch = AtomicBatches::is_part(&message, &self.broker);
        if let Some(refusal) = refusal_of(target, &message, reply) {
            sender.admit_unstored(subject)?;
            dropped(Dropped::Refused).increment(1);
            recipient.iter().for_each(|recipient| self.acks.refuse_for_jetstream(recipient, stream, &refusal));
            return Ok(None);
        }
        let mut arrival = Arrival { message: SubjectMessage::new(subject, message, AckPolicy::All, -1), recipient };
        if is_part_of_batch {
            sender.admit_unstored(subject)?;
            // An ordinary stream on the subject gathers the same batch beside this one.
            let owner = (self.owner.0, 1);
            let whole = self.batches.take(owner, Some(sender.caller().owner()), stream, arrival, &self.acks);
            let Some(whole) = whole else { return Ok(None) };
            arrival = whole;
        }
        let message = sender.admit_to_streams(arrival.message)?;
        let reply = self.acks.reply(arrival.recipient.as_ref(), target.route());
        Ok(boxed(self.publisher.publish_to_jetstream(target, message, reply)))
    }
}

/// Why a message is refused for what its headers ask for. The partition checks the expected sequences, rollups and
/// times to live.
fn refusal_of(target: &JetStreamTarget, message: &Message, reply: Option<&str>) -> Option<ApiError> {
    if reply.is_some_and(|reply| reply.ends_with(FAST_BATCH_SUFFIX)) {
        return Some(ApiError::bad_request("fast batches are not supported: publish asynchronously instead"));
    }
    let mut asked = message.header_pairs().filter(|(name, value)| name.starts_with(b"Nats-") && !value.is_empty());
    asked.find_map(|(name, value)| {
        Some(match name {
            b"Nats-Expected-Stream" if value != target.route().stream.as_str().as_bytes() => {
                ApiError::new(400, 10060, "expected stream does not match")
            }
            b"Nats-Batch-Id" if !target.settings.takes_batches => {
                ApiError::new(400, 10174, "atomic publish is disabled: set `allow_atomic` for the stream")
            }
            b"Nats-Expected-Last-Msg-Id" => {
                ApiError::bad_request("`Nats-Expected-Last-Msg-Id` is not supported: use `Nats-Expected-Last-Sequence`")
            }
            b"Nats-Expected-Last-Subject-Sequence-Subject"
                if !message.header_pairs().any(|(name, _)| name == b"Nats-Expected-Last-Subject-Sequence") =>
            {
                ApiError::new(400, 10193, "missing sequence for expected last sequence per subject")
            }
            b"Nats-Incr" => ApiError::new(400, 10168, "message counters is disabled: use an expected sequence"),
            b"Nats-Schedule" => ApiError::new(400, 10188, "message schedules is disabled: use `Liftbridge-Delay`"),
            _ => return None,
        })
    })
}
