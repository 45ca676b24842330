//! Atomic batches of NATS clients, with the headers of JetStream. The messages of a batch wait here until the one that
//! commits it. Then they go to streams as one request.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_broker::{Broker, SubjectMessage};
use liftbridge_pool::{Claim, Pool, Purpose};
use liftbridge_types::{ATOMIC_BYTES_MAX, Header, Message};
use parking_lot::Mutex;
use thiserror::Error;

use crate::acks::Acks;
use crate::arrival::Arrival;
use crate::dropped::{Dropped, dropped};

const ID_HEADER: &str = "Nats-Batch-Id";
const SEQUENCE_HEADER: &str = "Nats-Batch-Sequence";
const COMMIT_HEADER: &str = "Nats-Batch-Commit";

/// These three limits are those of JetStream.
const ID_BYTES_MAX: usize = 64;
const MESSAGES_MAX: usize = 1000;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The most batches of one user that wait at once, and the most memory for them. Other users have a reserve.
const OPEN_MAX: usize = 1000;
const HELD_BYTES_MAX: usize = 64 * 1024 * 1024;
const PURPOSE: Purpose = Purpose { label: "nats_atomic_batches", refusal: "too many batches wait for their commit" };

/// Why a batch is given up. None of its messages is stored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
enum BrokenBatch {
    #[error("`{ID_HEADER}` needs 1 to {ID_BYTES_MAX} bytes, and `{SEQUENCE_HEADER}` a number from 1")]
    Headers,
    #[error("`{COMMIT_HEADER}` must be `1`, or `eob` after at least one message")]
    Commit,
    #[error("a message of the batch is missing, or came more than 10 s after the one before: send the batch again")]
    Gap,
    #[error("all messages of a batch need the same subject")]
    Subject,
    #[error("a batch has at most {MESSAGES_MAX} messages and {ATOMIC_BYTES_MAX} bytes")]
    TooLarge,
    #[error("too many batches wait for their commit: send the batch again later")]
    TooMany,
}

/// Keeps the batches of different connections or partitions apart.
pub(crate) type BatchOwner = (u64, u32);

/// The batches that wait for their commit. All connections of an endpoint share one.
#[derive(Debug, Default)]
pub struct AtomicBatches {
    open: Mutex<OpenBatches>,
    connections: AtomicU64,
}

#[derive(Debug)]
struct OpenBatches {
    by_id: HashMap<(BatchOwner, Vec<u8>), OpenBatch>,
    memory: Pool,
}

impl Default for OpenBatches {
    fn default() -> Self {
        Self { by_id: HashMap::new(), memory: Pool::new(PURPOSE, HELD_BYTES_MAX, HELD_BYTES_MAX / 4) }
    }
}

#[derive(Debug)]
struct OpenBatch {
    subject: String,
    messages: Vec<Message>,
    payload_bytes: usize,
    held_bytes: usize,
    claim: Claim,
    heard_at: Instant,
}

impl AtomicBatches {
    /// The owner for the batches of a new connection.
    pub(crate) fn new_owner(&self) -> BatchOwner {
        (self.connections.fetch_add(1, Ordering::Relaxed), 0)
    }

    /// Whether this message belongs to a batch. Until all servers know batches, it is a message like any other.
    #[inline]
    pub(crate) fn is_part(message: &Message, broker: &Broker) -> bool {
        header(message, ID_HEADER).is_some() && broker.check_producers_level().is_ok()
    }

    /// Adds a message to its batch. Returns the batch if the message commits it. Otherwise answers the sender. All
    /// messages of a batch need the same `subject`. For a JetStream stream that is its name, so any of its subjects do.
    pub(crate) fn take<'a>(
        &self,
        owner: BatchOwner,
        user: Option<&Owner>,
        subject: &str,
        arrival: Arrival<'a>,
        acks: &Acks,
    ) -> Option<Arrival<'a>> {
        let Arrival { message: last, recipient } = arrival;
        let taken = self.open.lock().take(owner, user, subject, &last.message, Instant::now());
        match taken {
            Ok(None) => recipient.iter().for_each(|recipient| acks.confirm_held(recipient)),
            Ok(Some(messages)) => {
                let id = String::from_utf8_lossy(header(&last.message, ID_HEADER).unwrap_or_default()).into_owned();
                let recipient = recipient.map(|recipient| recipient.of_batch(id, messages.len()));
                let mut messages = messages.into_iter();
                let (message, rest) = (messages.next()?, Some(messages.collect()));
                return Some(Arrival { message: SubjectMessage { message, rest, ..last }, recipient });
            }
            Err(broken) => {
                dropped(Dropped::BrokenBatch).increment(1);
                recipient.iter().for_each(|recipient| acks.refuse(recipient, &broken));
            }
        }
        None
    }
}

impl OpenBatches {
    /// Returns all messages of the batch if this one commits it.
    fn take(
        &mut self,
        owner: BatchOwner,
        user: Option<&Owner>,
        subject: &str,
        message: &Message,
        now: Instant,
    ) -> Result<Option<Vec<Message>>, BrokenBatch> {
        let id = header(message, ID_HEADER).filter(|id| (1..=ID_BYTES_MAX).contains(&id.len()));
        let key = (owner, id.ok_or(BrokenBatch::Headers)?.to_vec());
        // The batch is put back only if all is well, so every refusal ends it.
        let known = self.by_id.remove(&key);
        let sequence = header(message, SEQUENCE_HEADER).and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        let mut batch = match sequence.filter(|number| *number > 0usize).ok_or(BrokenBatch::Headers)? {
            1 => OpenBatch::on(subject, self.memory.claim(user), now),
            next => known.filter(|it| it.messages.len() + 1 == next && it.is_alive(now)).ok_or(BrokenBatch::Gap)?,
        };
        if subject != batch.subject {
            return Err(BrokenBatch::Subject);
        }
        match header(message, COMMIT_HEADER) {
            // This message only marks the end.
            Some(b"eob") if !batch.messages.is_empty() => return Ok(Some(batch.messages)),
            Some(b"1") => return batch.add(message, now).map(|()| Some(batch.messages)),
            Some(_) => return Err(BrokenBatch::Commit),
            None => batch.add(message, now)?,
        }
        let cost = batch.held_bytes.max(HELD_BYTES_MAX / OPEN_MAX);
        if batch.messages.len() == 1 || !batch.claim.try_resize(cost) {
            self.forget_abandoned(now);
        }
        if !batch.claim.try_resize(cost) {
            batch.claim.refuse();
            return Err(BrokenBatch::TooMany);
        }
        self.by_id.insert(key, batch);
        Ok(None)
    }

    fn forget_abandoned(&mut self, now: Instant) {
        for (_, batch) in self.by_id.extract_if(|_, batch| !batch.is_alive(now)) {
            dropped(Dropped::BrokenBatch).increment(batch.messages.len() as u64);
        }
    }
}

impl OpenBatch {
    fn on(subject: &str, claim: Claim, now: Instant) -> Self {
        Self {
            subject: subject.to_owned(),
            messages: Vec::new(),
            payload_bytes: 0,
            held_bytes: 0,
            claim,
            heard_at: now,
        }
    }

    fn is_alive(&self, now: Instant) -> bool {
        now.duration_since(self.heard_at) <= PAUSE_MAX
    }

    fn add(&mut self, message: &Message, now: Instant) -> Result<(), BrokenBatch> {
        self.payload_bytes += message.payload_bytes();
        self.held_bytes += message.payload_bytes() + size_of::<Message>() + size_of_val(&*message.headers);
        if self.messages.len() == MESSAGES_MAX || self.payload_bytes > ATOMIC_BYTES_MAX {
            return Err(BrokenBatch::TooLarge);
        }
        // A copy, so that a waiting message does not keep a whole read buffer in memory.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let headers =
            message.headers.iter().map(|it| Header { name: copy(&it.name), value: copy(&it.value) }).collect();
        self.messages.push(Message { key: message.key.as_ref().map(copy), value: copy(&message.value), headers });
        self.heard_at = now;
        Ok(())
    }
}

fn header<'a>(message: &'a Message, wanted: &str) -> Option<&'a [u8]> {
    message.header_pairs().find(|(name, _)| name.eq_ignore_ascii_case(wanted.as_bytes())).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(id: &str, sequence: usize, commit: Option<&'static str>) -> Message {
        let headers = [(ID_HEADER, id.to_owned()), (SEQUENCE_HEADER, sequence.to_string())].into_iter();
        let headers = headers.chain(commit.map(|word| (COMMIT_HEADER, word.to_owned())));
        let headers = headers.map(|(name, value)| Header { name: name.into(), value: value.into() }).collect();
        Message { key: None, value: "v".into(), headers }
    }

    /// Takes messages on one subject at one time. Returns the size of the batch that the last one commits.
    fn take_all(open: &mut OpenBatches, now: Instant, parts: &[Message]) -> Result<Option<usize>, BrokenBatch> {
        let outcomes: Vec<_> = parts.iter().map(|part| open.take((0, 0), None, "s", part, now)).collect();
        outcomes.last().unwrap().clone().map(|batch| batch.map(|messages| messages.len()))
    }

    #[test]
    fn a_commit_gives_all_messages_and_frees_their_memory() {
        let (open, now) = (&mut OpenBatches::default(), Instant::now());
        assert_eq!(take_all(open, now, &[part("a", 1, None), part("b", 1, None), part("a", 2, None)]), Ok(None));
        assert_eq!(take_all(open, now, &[part("a", 3, Some("1"))]), Ok(Some(3)));
        assert_eq!(take_all(open, now, &[part("b", 2, Some("eob"))]), Ok(Some(1)));
        assert_eq!((open.by_id.len(), open.memory.used()), (0, 0));
    }

    #[test]
    fn a_gap_a_pause_or_another_subject_ends_the_batch() {
        let (open, now) = (&mut OpenBatches::default(), Instant::now());
        let gap = [part("a", 1, None), part("a", 3, None), part("a", 2, Some("1"))];
        assert_eq!(take_all(open, now, &gap), Err(BrokenBatch::Gap));
        let commit = part("a", 2, Some("eob"));
        for (owner, subject, time, broken) in [
            ((0, 0), "s", now + PAUSE_MAX * 2, BrokenBatch::Gap),
            ((1, 0), "s", now, BrokenBatch::Gap),
            ((0, 0), "t", now, BrokenBatch::Subject),
        ] {
            take_all(open, now, &[part("a", 1, None)]).unwrap();
            assert_eq!(open.take(owner, None, subject, &commit, time), Err(broken));
        }
    }

    #[test]
    fn batches_are_bounded_and_abandoned_ones_make_room() {
        let (open, now) = (&mut OpenBatches::default(), Instant::now());
        let long: Vec<_> = (1..=MESSAGES_MAX + 1).map(|number| part("a", number, None)).collect();
        assert_eq!(take_all(open, now, &long), Err(BrokenBatch::TooLarge));
        let many: Vec<_> = (0..=OPEN_MAX).map(|id| part(&id.to_string(), 1, None)).collect();
        assert_eq!(take_all(open, now, &many), Err(BrokenBatch::TooMany));
        let of_bob = open.take((9, 0), Some(&Owner::user("bob")), "s", &part("a", 1, None), now);
        assert_eq!(of_bob, Ok(None), "another user still has room");
        assert_eq!(take_all(open, now + PAUSE_MAX * 2, &[part("new", 1, None)]), Ok(None));
        assert_eq!(open.by_id.len(), 1);
    }
}
