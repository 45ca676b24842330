//! What a JetStream stream has to know about the messages of a proposal. Their own checks are here. Those against the
//! log are in `perform/limits`.

use bytes::Bytes;
use liftbridge_commitlog::{EncodedBatch, RecordView};
use liftbridge_subject_index::{RemovalHeaders, SubjectFilter, TimeToLive, counted_bytes, header_block_bytes};
use liftbridge_types::{JetStreamSettings, Message, Offset, Subject, TIME_TO_LIVE_HEADER};

use crate::errors::{JetStreamRefusal, PublishError};
use crate::requests::Publish;
use crate::write::room_requests::RoomAnswer;

const LAST_SEQUENCE_HEADER: &str = "Nats-Expected-Last-Sequence";
const LAST_SUBJECT_SEQUENCE_HEADER: &str = "Nats-Expected-Last-Subject-Sequence";
const SUBJECT_HEADER: &str = "Nats-Expected-Last-Subject-Sequence-Subject";

/// Empty for an ordinary stream.
#[derive(Debug, Default)]
pub(crate) struct SubjectClaims {
    pub(crate) messages: Vec<SizedSubject>,
    /// What their publisher expects of the stream before the first of them.
    pub(crate) conditions: Vec<Condition>,
    /// Set instead of those for a removal record, which is right only at this offset.
    pub(crate) removal_at: Option<Offset>,
    /// Set once they have waited for room.
    pub(crate) room_answer: Option<RoomAnswer>,
}

/// What the limits need to know of a message.
#[derive(Clone, Debug)]
pub(crate) struct SizedSubject {
    pub(crate) subject: Bytes,
    /// The bytes that it counts for.
    pub(crate) bytes: u32,
    pub(crate) is_rollup: bool,
    pub(crate) expires: bool,
}

impl SizedSubject {
    pub(crate) fn of<'a, H: Iterator<Item = (&'a [u8], &'a [u8])>>(
        subject: Bytes,
        headers: impl Fn() -> H,
        payload_bytes: usize,
    ) -> Self {
        let bytes = counted_bytes(subject.len(), header_block_bytes(headers()), payload_bytes);
        let asked = RemovalHeaders::of(headers());
        Self { subject, bytes, is_rollup: asked.is_rollup(), expires: asked.expires_after().is_some() }
    }

    pub(crate) fn of_record(record: RecordView<'_>) -> Self {
        Self::of(Bytes::copy_from_slice(record.key().unwrap_or_default()), || record.headers(), record.value().len())
    }
}

/// A publisher expects this sequence of the last message, or 0 if there is none.
#[derive(Debug)]
pub(crate) struct Condition {
    /// `None` = of the whole stream.
    pub(crate) filter: Option<SubjectFilter>,
    pub(crate) sequence: u64,
}

impl SubjectClaims {
    /// Checks a client's batch. Such batches are often copies, so headers with expectations do not count there.
    pub(crate) fn of_batch(settings: &JetStreamSettings, batch: &EncodedBatch) -> Result<Self, PublishError> {
        let mut claims = Self::default();
        for record in batch.open().records() {
            check_headers(settings, || record.headers())?;
            check(settings, record.key(), header_block_bytes(record.headers()), record.value().len())?;
            claims.messages.push(SizedSubject::of_record(record));
        }
        Ok(claims)
    }

    /// Adds a message that has passed [`check_publish`].
    pub(crate) fn add(&mut self, message: &Message) {
        let subject = message.key.clone().unwrap_or_default();
        self.messages.push(SizedSubject::of(subject, || message.header_pairs(), message.value.len()));
    }

    /// The claims of one message. Messages with conditions share no proposal.
    pub(crate) fn of_one(&self, position: u32) -> Self {
        let messages = Vec::from_iter(self.messages.get(position as usize).cloned());
        Self { messages, room_answer: self.room_answer, ..Self::default() }
    }
}

/// Checks the messages of a request, and returns what their publisher expects.
pub(crate) fn check_publish(settings: &JetStreamSettings, request: &Publish) -> Result<Vec<Condition>, PublishError> {
    let mut conditions = Vec::new();
    for message in request.messages() {
        check_headers(settings, || message.header_pairs())?;
        check(settings, message.key.as_deref(), header_block_bytes(message.header_pairs()), message.value.len())?;
        // A dead letter has the headers of its original.
        if !message.headers.is_empty() && !request.is_from_server {
            add_conditions(message, &mut conditions)?;
        }
    }
    Ok(conditions)
}

fn check_headers<'a, H: Iterator<Item = (&'a [u8], &'a [u8])>>(
    settings: &JetStreamSettings,
    headers: impl Fn() -> H,
) -> Result<(), JetStreamRefusal> {
    if headers().any(|(name, _)| name.eq_ignore_ascii_case(TIME_TO_LIVE_HEADER.as_bytes())) {
        return Err(JetStreamRefusal::TimeToLive);
    }
    let asked = RemovalHeaders::of(headers());
    match asked.time_to_live().map_err(|_| JetStreamRefusal::InvalidTimeToLive)? {
        Some(_) if !settings.takes_times_to_live => Err(JetStreamRefusal::TimesToLiveOff),
        Some(TimeToLive::Forever) if settings.age_max.is_some() => Err(JetStreamRefusal::OutlivesMaxAge),
        _ if asked.rollup.is_none() => Ok(()),
        _ if !settings.takes_rollups => Err(JetStreamRefusal::RollupsOff),
        _ if !asked.is_rollup() => Err(JetStreamRefusal::InvalidRollup),
        _ => Ok(()),
    }
}

fn check(
    settings: &JetStreamSettings,
    key: Option<&[u8]>,
    header_bytes: usize,
    payload_bytes: usize,
) -> Result<(), PublishError> {
    let subject = key.and_then(|key| str::from_utf8(key).ok());
    let subject = subject.filter(|subject| Subject::is_literal(subject) && settings.takes(subject));
    let subject = subject.ok_or(JetStreamRefusal::OtherSubject)?;
    let limit = settings.message_bytes_max.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    if header_bytes + payload_bytes > limit {
        return Err(PublishError::TooLarge { bytes: header_bytes + payload_bytes, limit });
    }
    let bytes = counted_bytes(subject.len(), header_bytes, payload_bytes);
    // The limit would hide it as soon as it is acknowledged.
    if settings.bytes_max.is_some_and(|limit| u64::from(bytes) > limit) {
        return Err(JetStreamRefusal::BytesFull.into());
    }
    Ok(())
}

fn add_conditions(message: &Message, conditions: &mut Vec<Condition>) -> Result<(), PublishError> {
    let header = |wanted: &str| {
        let found = message.header_pairs().find(|(name, value)| *name == wanted.as_bytes() && !value.is_empty());
        found.map(|(_, value)| String::from_utf8_lossy(value))
    };
    // As in nats-server, a text that is no number matches no sequence.
    let sequence = |name| header(name).map(|text| text.trim().parse().unwrap_or(u64::MAX));
    conditions.extend(sequence(LAST_SEQUENCE_HEADER).map(|sequence| Condition { filter: None, sequence }));
    if let Some(sequence) = sequence(LAST_SUBJECT_SEQUENCE_HEADER) {
        let own = || String::from_utf8_lossy(message.key.as_deref().unwrap_or_default());
        let subject =
            Subject::new(&header(SUBJECT_HEADER).unwrap_or_else(own)).map_err(|_| PublishError::InvalidSubject)?;
        conditions.push(Condition { filter: Some(SubjectFilter(vec![subject])), sequence });
    }
    Ok(())
}
