//! Turns messages into proposals, which hold the records that the log stores. Messages in a row share a proposal if
//! they can. A batch that a client has encoded is a proposal of its own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::{BatchBuilder, BatchRole, RECORD_HEADERS_MAX};
use liftbridge_subject_index::Removal;
use liftbridge_types::{
    AckPolicy, HEADER_COUNT_MAX, Header, JetStreamSettings, Message, Offset, REPLY_HEADER, SUBJECT_HEADER, Subject,
    TraceContext, refuses_duplicate,
};

use super::subject_claims::{self, Condition, SubjectClaims};
use crate::errors::PublishError;
use crate::producers::{hashed_ids, stored_stamp};
use crate::requests::Publish;
use crate::transactions::Marker;
use crate::write::admission::AdmissionPermit;
use crate::write::claims::Claims;
use crate::write::policy::{StreamPolicy, Writer, check_stamp};
use crate::write::publish_batch::{PublishBatch, Records};
use crate::write::publish_reply::PublishReply;
use crate::write::spans::PartitionTracer;

// The server adds up to two headers to those of a publisher.
const _: () = assert!(HEADER_COUNT_MAX + 2 == RECORD_HEADERS_MAX);
/// Most bytes of messages that share a proposal. A larger message has a proposal of its own.
const TOGETHER_BYTES_MAX: usize = 256 * 1024;
/// What a record takes besides the message, for lengths and deltas. An estimate.
const RECORD_OVERHEAD_BYTES: usize = 16;

/// Messages for one partition, encoded as its log keeps them. They are stored together or not at all.
#[derive(Debug)]
pub(crate) struct Proposal<R = Records> {
    /// The records to store, at least one.
    pub(crate) records: R,
    /// Their stamp and their ids.
    pub(crate) claims: Claims,
    /// Bytes of keys, values and headers.
    pub(crate) payload_bytes: usize,
    /// What to wait for before `reply` is answered. With [`AckPolicy::None`] it is answered as with
    /// [`AckPolicy::Leader`]. The API then decides whether the publisher hears of a success. It may report a
    /// refusal under every policy.
    pub(crate) ack_policy: AckPolicy,
    /// The offset that the first message must get if the stream has optimistic concurrency control; -1 = any.
    pub(crate) expected_offset: i64,
    /// The answers owed to the publishers. If it is dropped unanswered, they get `Closed`.
    pub(crate) reply: PublishReply,
    /// Its share of the limit on waiting bytes, held until the answer is given.
    pub(crate) permit: AdmissionPermit,
    pub(crate) origin: Origin,
}

/// What metrics and spans need to know about messages.
#[derive(Debug, Default)]
pub(crate) struct Origin {
    /// When the partition got the first of them, in the clock's elapsed time.
    pub(crate) handed_over: Duration,
    /// The spans of those that are sampled.
    pub(crate) traces: Vec<TraceContext>,
}

/// What a partition needs to know to make proposals.
#[derive(Debug)]
pub(crate) struct Terms<'a> {
    pub(crate) policy: StreamPolicy,
    pub(crate) jetstream: Option<Arc<JetStreamSettings>>,
    /// Most messages of one batch.
    pub(crate) batch_messages_max: usize,
    /// Whether the cluster compares message ids.
    pub(crate) compares_ids: bool,
    /// The clock's elapsed time.
    pub(crate) now: Duration,
    pub(crate) tracer: Option<PartitionTracer<'a>>,
}

impl Terms<'_> {
    /// Encodes messages, in their order, into as few proposals as possible. Refuses messages that cannot be stored.
    /// It works on the caller's slice, because moving the messages would cost more than encoding them.
    pub(crate) fn propose(
        &self,
        messages: &mut [(Publish, PublishReply)],
        permit: &AdmissionPermit,
    ) -> Vec<GatheredProposal> {
        let mut proposals: Vec<GatheredProposal> = Vec::new();
        let mut missing = messages.len();
        for (request, reply) in messages {
            let trace = self.tracer.as_ref().and_then(|tracer| tracer.publish(&request.message, reply));
            let reply = std::mem::replace(reply, PublishReply::unheard());
            let payload_bytes = request.payload_bytes();
            match self.check(request, payload_bytes) {
                Err(refusal) => reply.answer(Err(refusal)),
                Ok(conditions) => {
                    let joins = |last| conditions.is_empty() && self.go_together(last, request, payload_bytes);
                    if !proposals.last().is_some_and(joins) {
                        // The messages that follow are probably similar.
                        let alike = if conditions.is_empty() { missing.min(self.batch_messages_max) } else { 1 };
                        let room = payload_bytes.saturating_add(RECORD_OVERHEAD_BYTES).saturating_mul(alike);
                        let room = room.min(TOGETHER_BYTES_MAX.max(payload_bytes));
                        proposals.push(Proposal::for_first(request, room, permit.clone(), self.now));
                    }
                    let last = proposals.last_mut().expect("one was pushed if there was none");
                    last.origin.traces.extend(trace);
                    last.claims.subjects.conditions = conditions;
                    last.add(request, payload_bytes, reply, self);
                }
            }
            missing -= 1;
        }
        proposals
    }

    /// Returns what the publisher expects of a JetStream stream.
    #[inline]
    fn check(&self, request: &Publish, payload_bytes: usize) -> Result<Vec<Condition>, PublishError> {
        self.policy.check_publish(request, payload_bytes)?;
        self.jetstream.as_ref().map_or(Ok(Vec::new()), |settings| subject_claims::check_publish(settings, request))
    }

    /// Makes a proposal of a batch that a client has encoded, or refuses the batch.
    pub(crate) fn propose_batch(
        &self,
        publish: PublishBatch,
        mut reply: PublishReply,
        permit: AdmissionPermit,
    ) -> Option<Proposal> {
        let PublishBatch { batch: mut checked, ack_policy, stamp, owner, taken_over_at, order } = publish;
        let (batch, expected_offset) = (&mut checked.encoded, checked.expected_offset);
        let traces = self.tracer.as_ref().map(|tracer| tracer.publish_batch(batch, &mut reply)).unwrap_or_default();
        let subjects = match self.jetstream.as_ref().filter(|_| checked.writer != Writer::Inflow) {
            Some(settings) => SubjectClaims::of_batch(settings, batch),
            None => Ok(SubjectClaims::default()),
        };
        let subjects = match check_stamp(stamp, ack_policy).and(subjects) {
            Ok(subjects) => subjects,
            Err(refusal) => {
                reply.answer(Err(refusal));
                return None;
            }
        };
        // A copy brings the stamp that it has in its log.
        let is_copy = matches!(checked.writer, Writer::Inflow | Writer::Merge(_));
        let stamp = if is_copy { batch.producer().and_then(stored_stamp) } else { stamp };
        // The leader sets this flag, if it compares the ids.
        batch.announce_message_ids(false);
        let ids = if self.compares_ids && batch.has_message_ids() { hashed_ids(&batch.open()) } else { Vec::new() };
        let (is_kafka, is_transactional) = (batch.is_verbatim(), batch.role() == BatchRole::Transactional);
        Some(Proposal {
            payload_bytes: batch.payload_bytes(),
            records: Records::Encoded(checked, order),
            claims: Claims {
                stamp,
                owner,
                ids,
                refuses_duplicate: false,
                is_atomic: true,
                is_kafka,
                is_transactional,
                taken_over_at,
                subjects,
            },
            ack_policy,
            expected_offset: expected_offset.map_or(-1, |offset| i64::try_from(offset.get()).unwrap_or(i64::MAX)),
            reply,
            permit,
            origin: Origin { handed_over: self.now, traces },
        })
    }

    /// Whether the message may be stored or refused together with those before it.
    fn go_together(&self, before: &GatheredProposal, request: &Publish, payload_bytes: usize) -> bool {
        let count = before.records.record_count();
        !self.policy.expects_offsets()
            && !before.claims.is_atomic
            && before.claims.subjects.conditions.is_empty()
            && request.rest.is_none()
            && before.claims.is_continued_by(count, request.stamp)
            && before.claims.refuses_duplicate == refuses_duplicate(request.message.header_pairs())
            && before.claims.is_transactional == request.is_transactional
            && before.ack_policy == request.ack_policy
            && before.records.compression() == request.compression
            && (count as usize) < self.batch_messages_max
            && before.records.bytes().saturating_add(payload_bytes) <= TOGETHER_BYTES_MAX
    }
}

/// Messages that were published one by one.
type GatheredProposal = Proposal<BatchBuilder>;

impl From<GatheredProposal> for Proposal {
    fn from(gathered: GatheredProposal) -> Self {
        let Proposal { records, claims, payload_bytes, ack_policy, expected_offset, reply, permit, origin } = gathered;
        Self {
            records: Records::Gathered(records),
            claims,
            payload_bytes,
            ack_policy,
            expected_offset,
            reply,
            permit,
            origin,
        }
    }
}

impl Proposal {
    /// A marker needs no admission: the messages that fill the server may wait for it.
    pub(crate) fn of_marker(marker: Marker, reply: PublishReply, handed_over: Duration) -> Self {
        Self {
            records: Records::Marker(marker),
            claims: Claims { is_transactional: true, ..Claims::default() },
            payload_bytes: 0,
            ack_policy: AckPolicy::All,
            expected_offset: -1,
            reply,
            permit: AdmissionPermit::none(),
            origin: Origin { handed_over, traces: Vec::new() },
        }
    }

    /// A removal record for this offset. It needs no admission either, because it frees room.
    pub(crate) fn of_removal(removal: &Removal, offset: Offset, reply: PublishReply, handed_over: Duration) -> Self {
        let value = removal.encode();
        let headers = Removal::HEADERS.map(|(name, value)| Header { name: name.into(), value: value.into() });
        let mut records = BatchBuilder::new();
        records.push(None, &value, &headers).expect("a removal record is small");
        let subjects = SubjectClaims { removal_at: Some(offset), ..SubjectClaims::default() };
        Self {
            records: Records::Gathered(records),
            claims: Claims { subjects, ..Claims::default() },
            payload_bytes: value.len(),
            ack_policy: AckPolicy::All,
            expected_offset: -1,
            reply,
            permit: AdmissionPermit::none(),
            origin: Origin { handed_over, traces: Vec::new() },
        }
    }

    /// A proposal for each of its messages. Only for messages that were published one by one.
    pub(crate) fn split(self) -> Vec<Self> {
        let Self { records, claims, ack_policy, expected_offset, reply, permit, mut origin, .. } = self;
        let builder = match records {
            Records::Gathered(builder) => builder,
            Records::Encoded(batch, _) => batch.encoded.into_builder(),
            Records::Marker(_) => BatchBuilder::new(),
        };
        let count = builder.record_count();
        let single = |(((records, payload_bytes), claims), reply)| {
            let (records, permit) = (Records::Gathered(records), permit.clone());
            let origin = Origin { handed_over: origin.handed_over, traces: std::mem::take(&mut origin.traces) };
            Self { records, claims, payload_bytes, ack_policy, expected_offset, reply, permit, origin }
        };
        builder.split().zip(claims.split(count)).zip(reply.split(count)).map(single).collect()
    }
}

impl GatheredProposal {
    /// A proposal without messages, with the terms of its `first` one.
    fn for_first(first: &Publish, room: usize, permit: AdmissionPermit, handed_over: Duration) -> Self {
        let mut records = BatchBuilder::with_room_for(room);
        records.compress_with(first.compression);
        let refuses_duplicate = refuses_duplicate(first.message.header_pairs());
        Self {
            records,
            claims: Claims {
                stamp: first.stamp,
                owner: first.owner.clone(),
                refuses_duplicate,
                is_atomic: first.rest.is_some(),
                is_transactional: first.is_transactional,
                ..Claims::default()
            },
            payload_bytes: 0,
            ack_policy: first.ack_policy,
            expected_offset: first.expected_offset,
            reply: PublishReply::unheard(),
            permit,
            origin: Origin { handed_over, traces: Vec::new() },
        }
    }

    fn add(&mut self, request: &mut Publish, payload_bytes: usize, reply: PublishReply, terms: &Terms<'_>) {
        self.reply.answers_also(self.records.record_count(), reply);
        self.payload_bytes += payload_bytes;
        let Publish { message, arrived_on, reply_subject, rest, .. } = request;
        self.push(message, arrived_on.as_ref(), std::mem::take(reply_subject), terms);
        for message in rest.as_deref().unwrap_or_default() {
            self.push(&mut message.clone(), arrived_on.as_ref(), Bytes::new(), terms);
        }
    }

    #[inline]
    fn push(&mut self, message: &mut Message, arrived_on: Option<&Subject>, reply_subject: Bytes, terms: &Terms<'_>) {
        if terms.compares_ids && !message.headers.is_empty() {
            self.claims.add_id_of(self.records.record_count(), message);
        }
        set_own_headers(&mut message.headers, arrived_on, reply_subject);
        if terms.jetstream.is_some() {
            self.claims.subjects.add(message);
        }
        let pushed = self.records.push(message.key.as_deref(), &message.value, &message.headers);
        pushed.expect("the policy has refused what no batch can hold");
    }
}

/// Replaces the headers that were published by those that are stored. Only the server sets its own headers. It
/// stores them only where they differ from what holds for every record of the partition.
fn set_own_headers(headers: &mut Vec<Header>, arrived_on: Option<&Subject>, reply_subject: Bytes) {
    headers.retain(|header| header.name != SUBJECT_HEADER && header.name != REPLY_HEADER);
    if let Some(subject) = arrived_on {
        let value = Bytes::copy_from_slice(subject.as_str().as_bytes());
        headers.push(Header { name: Bytes::from_static(SUBJECT_HEADER), value });
    }
    if !reply_subject.is_empty() {
        headers.push(Header { name: Bytes::from_static(REPLY_HEADER), value: reply_subject });
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Subject;

    use liftbridge_types::StreamSettings;

    use super::*;
    use crate::errors::PublishError;
    use crate::testing::request;

    fn terms(optimistic_concurrency_control: bool) -> Terms<'static> {
        let settings = StreamSettings { optimistic_concurrency_control, ..StreamSettings::default() };
        Terms { batch_messages_max: 3, ..crate::testing::terms(&settings, 5) }
    }

    fn header(name: &'static str, value: &'static str) -> Header {
        Header { name: Bytes::from_static(name.as_bytes()), value: Bytes::from_static(value.as_bytes()) }
    }

    #[track_caller]
    fn check_stored(published: &[Header], arrived_on: Option<&str>, reply: &'static str, expected: &[Header]) {
        let mut message = request(b"");
        message.message.headers = published.to_vec();
        message.arrived_on = arrived_on.map(|text| Subject::new(text).unwrap());
        message.reply_subject = Bytes::from_static(reply.as_bytes());
        set_own_headers(&mut message.message.headers, message.arrived_on.as_ref(), message.reply_subject);
        assert_eq!(message.message.headers, expected);
    }

    #[test]
    fn only_what_the_partition_does_not_say_itself_is_stored() {
        check_stored(&[], None, "", &[]);
        check_stored(&[header("a", "1"), header("a", "2")], None, "", &[header("a", "1"), header("a", "2")]);
        check_stored(&[header("a", "1")], Some("foo.b"), "", &[header("a", "1"), header("subject", "foo.b")]);
        check_stored(&[], None, "inbox", &[header("reply", "inbox")]);
    }

    #[test]
    fn publishers_cannot_forge_the_servers_headers() {
        check_stored(&[header("subject", "forged"), header("reply", "forged")], None, "", &[]);
        check_stored(&[header("subject", "forged")], Some("real"), "", &[header("subject", "real")]);
        check_stored(&[header("Subject", "theirs")], None, "", &[header("Subject", "theirs")]);
    }

    #[test]
    fn a_message_that_no_record_can_hold_is_refused() {
        let check = |message: &Message| terms(false).policy.check_message(message);
        assert_eq!(check(&request(b"12345").message), Ok(()));
        assert_eq!(check(&request(b"123456").message), Err(PublishError::TooLarge { bytes: 6, limit: 5 }));
        let mut many = request(b"12345").message;
        many.headers = vec![header("", ""); HEADER_COUNT_MAX];
        assert_eq!(check(&many), Ok(()));
        many.headers.push(header("", ""));
        let (headers, limit) = (HEADER_COUNT_MAX + 1, HEADER_COUNT_MAX);
        assert_eq!(check(&many), Err(PublishError::TooManyHeaders { headers, limit }));
    }

    /// How many messages each proposal has, for messages with these policies.
    fn proposed(terms: Terms, policies: &[AckPolicy]) -> Vec<u32> {
        let requests = policies.iter().map(|policy| {
            let message = Publish { ack_policy: *policy, ..request(b"1") };
            (message, PublishReply::unheard())
        });
        let mut requests: Vec<_> = requests.collect();
        let proposals = terms.propose(&mut requests, &AdmissionPermit::none());
        proposals.iter().map(|proposal| proposal.records.record_count()).collect()
    }

    #[test]
    fn messages_travel_together_as_far_as_they_are_answered_alike_and_fit_a_batch() {
        use AckPolicy::{All, Leader};
        assert_eq!(proposed(terms(false), &[Leader, Leader, All, All, All, All, Leader]), [2, 3, 1, 1]);
        assert_eq!(proposed(terms(true), &[All, All]), [1, 1]);
        assert_eq!(proposed(terms(false), &[]), [0; 0]);
    }

    #[test]
    fn messages_travel_together_that_are_to_be_compressed_alike() {
        let request = |compression: &str| Publish { compression: compression.parse().unwrap(), ..request(b"1") };
        let requests = ["zstd:1", "zstd:1", "zstd:2", "none"].map(|text| (request(text), PublishReply::unheard()));
        let proposals = terms(false).propose(&mut Vec::from(requests), &AdmissionPermit::none());
        let proposals = proposals.iter().map(|proposal| &proposal.records);
        let proposals: Vec<_> =
            proposals.map(|records| (records.compression().to_string(), records.record_count())).collect();
        assert_eq!(proposals, [("zstd:1".to_owned(), 2), ("zstd:2".to_owned(), 1), ("none".to_owned(), 1)]);
    }

    #[test]
    fn a_refused_message_leaves_no_gap_among_the_answers() {
        let (replies, mut answers): (Vec<_>, Vec<_>) = (0..3).map(|_| PublishReply::one()).unzip();
        let requests = [request(b"1"), request(b"too large"), request(b"2")];
        let mut requests: Vec<_> = requests.into_iter().zip(replies).collect();
        let proposals = terms(false).propose(&mut requests, &AdmissionPermit::none());
        assert!(matches!(answers[1].try_recv().unwrap(), Err(PublishError::TooLarge { .. })));
        let [proposal] = proposals.try_into().unwrap();
        proposal.reply.answer(Ok(crate::write::publish_reply::testing::acked(7)));
        let offsets = [0, 2].map(|answer: usize| answers[answer].try_recv().unwrap().unwrap().offset.get());
        assert_eq!(offsets, [7, 8]);
    }
}
