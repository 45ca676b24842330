//! Acknowledgements to the senders of NATS messages, in their four forms.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_broker::{
    AckRefusal, Acked, Duplicate, PartitionRoute, PublishError, PublishOutcome, PublishReply, Refusals,
};
use liftbridge_gate::Protocol;
use liftbridge_proto::api;
use liftbridge_types::AckPolicy;
use serde::Serialize;
use serde_json::{Value, json};

use crate::ack_policy;
use crate::dropped::{Dropped, dropped};
use crate::envelope::{self, EnvelopeKind};
use crate::jetstream::ApiError;
use crate::network::Network;

/// The form of an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AckForm {
    /// An API `Ack` in an envelope.
    Envelope {
        /// The id by which the sender knows its message.
        correlation_id: String,
    },
    /// `{"stream":"orders","partition":0,"offset":12,"timestamp":1767225600000000000}`, or `{"error":"…"}` with the
    /// reason.
    Json,
    /// `+OK orders 0 12 1767225600000000000`, or `-ERR` and the reason.
    Text,
    /// `{"stream":"orders","seq":13}`, or JetStream's error.
    JetStream,
}

/// The address for the acknowledgements of one message. Each partition that the message reaches sends one. Cheap to
/// clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Recipient(Arc<Address>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Address {
    /// The subject that acknowledgements are sent to.
    inbox: String,
    /// The subject the message was published on.
    subject: String,
    policy: AckPolicy,
    form: AckForm,
    /// The id and the number of messages of the atomic batch that the message has committed.
    batch: Option<(String, usize)>,
}

impl Recipient {
    pub(crate) fn new(inbox: String, subject: &str, policy: AckPolicy, form: AckForm) -> Self {
        Self(Arc::new(Address { inbox, subject: subject.to_owned(), policy, form, batch: None }))
    }

    /// The same address for the acknowledgement of a whole atomic batch.
    pub(crate) fn of_batch(&self, id: String, count: usize) -> Self {
        Self(Arc::new(Address { batch: Some((id, count)), ..Address::clone(&self.0) }))
    }

    pub(crate) fn is_for_jetstream(&self) -> bool {
        self.0.form == AckForm::JetStream
    }

    /// The subject that acknowledgements are sent to.
    pub(crate) fn inbox(&self) -> &str {
        &self.0.inbox
    }

    /// The acknowledgement of this partition; `None` = none is sent.
    pub(crate) fn answer(&self, route: &PartitionRoute, outcome: &PublishOutcome) -> Option<Bytes> {
        self.0.answer(route, outcome)
    }
}

/// Counts the outcomes of messages.
#[derive(Debug)]
struct Counted;

static COUNTED: Counted = Counted;

impl Refusals for Counted {
    fn note(&self, error: &PublishError, count: u64) {
        let reason = match error {
            PublishError::NotLeader | PublishError::LeadershipMoved => Dropped::LeaderMoved,
            _ => Dropped::Refused,
        };
        // Drops are rare, so looking up the counter here is cheap enough.
        dropped(reason).increment(count);
        Protocol::Nats.publishes().count_refused(error, count);
    }

    fn note_stored(&self, count: u64) {
        Protocol::Nats.publishes().count_ok(count);
    }
}

/// Sends acknowledgements through a network.
#[derive(Clone)]
pub(crate) struct Acks {
    network: Arc<dyn Network>,
    /// Whether the partition's leader gets the message as well and answers itself.
    leader_answers: bool,
}

impl Acks {
    /// For messages that this server passes on to the leaders. It answers for all partitions.
    pub(crate) fn for_any_leader(network: Arc<dyn Network>) -> Self {
        Self { network, leader_answers: false }
    }

    /// For messages that each leader gets from the NATS servers. A server that does not lead the partition sends
    /// nothing.
    pub(crate) fn for_leaders(network: Arc<dyn Network>) -> Self {
        Self { network, leader_answers: true }
    }

    /// The reply of one partition.
    pub(crate) fn reply(&self, recipient: Option<&Recipient>, route: &Arc<PartitionRoute>) -> PublishReply {
        let Some(Recipient(address)) = recipient else { return PublishReply::of_refusal(&COUNTED) };
        let (acks, address, route) = (self.clone(), Arc::clone(address), Arc::clone(route));
        PublishReply::calling(move |outcome| {
            match &outcome {
                Ok(_) => COUNTED.note_stored(1),
                Err(error) => COUNTED.note(error, 1),
            }
            if acks.leader_answers && matches!(outcome, Err(PublishError::NotLeader)) {
                return;
            }
            // JetStream's clients publish again after this answer.
            if address.form == AckForm::JetStream && outcome.as_ref().is_err_and(has_found_no_leader) {
                return acks.network.tell_no_responders(&address.inbox);
            }
            if let Some(answer) = address.answer(&route, &outcome) {
                acks.network.publish(&address.inbox, answer);
            }
        })
    }

    /// Tells the sender that its atomic batch has room for the message. The answer is empty, as in JetStream.
    pub(crate) fn confirm_held(&self, recipient: &Recipient) {
        self.network.publish(recipient.inbox(), Bytes::new());
    }

    /// Tells the sender that its message was refused before it reached a partition.
    pub(crate) fn refuse(&self, Recipient(address): &Recipient, reason: &dyn fmt::Display) {
        let answer = match &address.form {
            AckForm::Envelope { correlation_id } => {
                let error = api::ack::Error::Unknown;
                envelope::encode(EnvelopeKind::Ack, &address.nack(error, correlation_id, None))
            }
            AckForm::Json => json!({ "error": reason.to_string() }).to_string().into(),
            AckForm::Text => format!("-ERR {reason}").into(),
            // Only an atomic batch is refused in this way.
            AckForm::JetStream => jetstream_error(&ApiError::new(400, 10176, reason), ""),
        };
        self.network.publish(&address.inbox, answer);
    }

    /// The same with an error of JetStream's.
    pub(crate) fn refuse_for_jetstream(&self, recipient: &Recipient, stream: &str, error: &ApiError) {
        self.network.publish(recipient.inbox(), jetstream_error(error, stream));
    }
}

impl fmt::Debug for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acks").finish_non_exhaustive()
    }
}

impl Address {
    /// The acknowledgement of this partition; `None` = none is sent.
    fn answer(&self, route: &PartitionRoute, outcome: &PublishOutcome) -> Option<Bytes> {
        let (stream, partition) = (route.stream.as_str(), route.partition.get());
        let answer = match (&self.form, outcome) {
            (AckForm::Envelope { .. }, Ok(_)) if self.policy == AckPolicy::None => return None,
            (AckForm::Envelope { correlation_id }, Ok(acked)) => {
                envelope::encode(EnvelopeKind::Ack, &self.ack(acked, correlation_id))
            }
            (AckForm::Envelope { correlation_id }, Err(error)) => {
                envelope::encode(EnvelopeKind::Ack, &self.nack(code(error), correlation_id, Some(route)))
            }
            (AckForm::Json, Ok(acked)) => self.json_ack(acked).to_string().into(),
            (AckForm::Json, Err(error)) => {
                json!({ "stream": stream, "partition": partition, "error": error.to_string() }).to_string().into()
            }
            (AckForm::Text, Ok(acked)) if acked.duplicate == Some(Duplicate::RefusedId) => {
                format!("-ERR {}", refused_duplicate(acked)).into()
            }
            (AckForm::Text, Ok(acked)) => {
                let mark = if acked.duplicate.is_some() { " duplicate" } else { "" };
                format!("+OK {stream} {partition} {} {}{mark}", acked.offset, acked.received_at.as_nanos()).into()
            }
            (AckForm::Text, Err(error)) => format!("-ERR {error}").into(),
            (AckForm::JetStream, Ok(acked)) => self.jetstream_ack(acked),
            // An error would say that the message is not stored. Its publisher times out instead.
            (AckForm::JetStream, Err(error)) if error.may_be_stored() => return None,
            (AckForm::JetStream, Err(error)) => jetstream_error(&ApiError::of_publish(error), stream),
        };
        Some(answer)
    }

    fn jetstream_ack(&self, acked: &Acked) -> Bytes {
        #[derive(Serialize)]
        struct Ack<'a> {
            stream: &'a str,
            seq: u64,
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            duplicate: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            batch: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            count: Option<usize>,
        }
        let count = self.batch.as_ref().map(|(_, count)| *count);
        let ack = Ack {
            stream: acked.route.stream.as_str(),
            seq: acked.offset.plus(count.unwrap_or(1) as u64).get(),
            duplicate: acked.duplicate.is_some(),
            batch: self.batch.as_ref().map(|(id, _)| id.as_str()),
            count,
        };
        serde_json::to_vec(&ack).expect("texts and numbers can be JSON").into()
    }

    fn json_ack(&self, acked: &Acked) -> Value {
        let (stream, partition, offset) =
            (acked.route.stream.as_str(), acked.route.partition.get(), acked.offset.get());
        let mut ack = json!({ "stream": stream, "partition": partition, "offset": offset });
        match acked.duplicate {
            Some(Duplicate::RefusedId) => ack["error"] = refused_duplicate(acked).into(),
            _ => ack["timestamp"] = acked.received_at.as_nanos().into(),
        }
        if acked.duplicate.is_some() {
            ack["duplicate"] = true.into();
        }
        if let Some((id, count)) = &self.batch {
            (ack["batch"], ack["count"]) = (id.as_str().into(), (*count).into());
        }
        ack
    }

    fn ack(&self, acked: &Acked, correlation_id: &str) -> api::Ack {
        // The envelope has no code for a duplicate.
        let is_refused = acked.duplicate == Some(Duplicate::RefusedId);
        let error = if is_refused { api::ack::Error::Unknown } else { api::ack::Error::Ok };
        api::Ack {
            duplicate: acked.duplicate.is_some(),
            duplicate_id: acked.duplicate.is_some_and(Duplicate::is_by_id),
            offset: i64::try_from(acked.offset.get()).unwrap_or(i64::MAX),
            reception_timestamp: acked.received_at.as_nanos(),
            commit_timestamp: acked.acked_at.as_nanos(),
            ..self.nack(error, correlation_id, Some(&acked.route))
        }
    }

    fn nack(&self, error: api::ack::Error, correlation_id: &str, route: Option<&PartitionRoute>) -> api::Ack {
        api::Ack {
            stream: route.map(|route| route.stream.to_string()).unwrap_or_default(),
            partition_subject: route.map(|route| route.stream_subject.to_string()).unwrap_or_default(),
            msg_subject: self.subject.clone(),
            ack_inbox: self.inbox.clone(),
            correlation_id: correlation_id.to_owned(),
            ack_policy: ack_policy::to_wire(self.policy).into(),
            ack_error: error.into(),
            ..api::Ack::default()
        }
    }
}

fn has_found_no_leader(error: &PublishError) -> bool {
    matches!(error, PublishError::NotLeader | PublishError::NoMajority(_) | PublishError::ShuttingDown)
}

fn jetstream_error(error: &ApiError, stream: &str) -> Bytes {
    json!({ "error": error, "stream": stream, "seq": 0 }).to_string().into()
}

fn refused_duplicate(acked: &Acked) -> String {
    format!("duplicate: the message is stored at offset {}", acked.offset)
}

/// The error code for an enveloped acknowledgement.
fn code(error: &PublishError) -> api::ack::Error {
    match error.in_ack() {
        Some(AckRefusal::IncorrectOffset) => api::ack::Error::IncorrectOffset,
        Some(AckRefusal::TooLarge) => api::ack::Error::TooLarge,
        None => api::ack::Error::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_broker::Copies;
    use liftbridge_types::{Offset, PartitionId, StreamName, Subject, Timestamp};
    use prost::Message as _;

    use super::*;
    use crate::testing::Sent;

    fn route() -> Arc<PartitionRoute> {
        let (stream_subject, partition) = (Subject::new("orders").unwrap(), PartitionId::new(1).unwrap());
        let partition_subject = stream_subject.of_partition(partition);
        let stream = StreamName::new("o").unwrap();
        Arc::new(PartitionRoute { stream, partition, stream_subject, partition_subject })
    }

    fn acked() -> PublishOutcome {
        let (received_at, acked_at) = (Timestamp::from_nanos(5), Timestamp::from_nanos(6));
        Ok(Acked {
            route: route(),
            offset: Offset::new(12),
            received_at,
            acked_at,
            copies: Copies::default(),
            duplicate: None,
        })
    }

    /// What is sent to the inbox for this outcome.
    fn answer(policy: AckPolicy, form: AckForm, outcome: PublishOutcome) -> Option<Bytes> {
        let network = Arc::new(Sent::default());
        let recipient = Recipient::new("inbox".to_owned(), "orders.1", policy, form);
        Acks::for_any_leader(network.clone()).reply(Some(&recipient), &route()).answer(outcome);
        let (subject, payload) = network.take().pop()?;
        assert_eq!(subject, "inbox");
        Some(payload)
    }

    fn text(form: AckForm, outcome: PublishOutcome) -> String {
        String::from_utf8(answer(AckPolicy::All, form, outcome).unwrap().to_vec()).unwrap()
    }

    fn enveloped(policy: AckPolicy, outcome: PublishOutcome) -> Option<api::Ack> {
        let answer = answer(policy, AckForm::Envelope { correlation_id: "c".to_owned() }, outcome)?;
        Some(api::Ack::decode(envelope::open(EnvelopeKind::Ack, &answer).unwrap()).unwrap())
    }

    #[test]
    fn plain_answers_say_where_a_message_is_or_what_to_do() {
        assert_eq!(text(AckForm::Json, acked()), r#"{"offset":12,"partition":1,"stream":"o","timestamp":5}"#);
        assert_eq!(text(AckForm::Text, acked()), "+OK o 1 12 5");
        let full = "disk is full: free space or inodes on the volume of the data directory, then publish again. \
                    With tiered storage, uploads may be behind: see `archive status`";
        let refused = text(AckForm::Json, Err(PublishError::DiskFull));
        assert_eq!(refused, format!(r#"{{"error":"{full}","partition":1,"stream":"o"}}"#));
        assert_eq!(text(AckForm::Text, Err(PublishError::DiskFull)), format!("-ERR {full}"));
    }

    #[test]
    fn an_enveloped_ack_is_that_of_the_go_server() {
        let expected = api::Ack {
            stream: "o".into(),
            partition_subject: "orders".into(),
            msg_subject: "orders.1".into(),
            offset: 12,
            ack_inbox: "inbox".into(),
            correlation_id: "c".into(),
            ack_policy: api::AckPolicy::All.into(),
            reception_timestamp: 5,
            commit_timestamp: 6,
            ack_error: api::ack::Error::Ok.into(),
            ..api::Ack::default()
        };
        assert_eq!(enveloped(AckPolicy::All, acked()).unwrap(), expected);
        let nack = api::Ack { offset: 0, reception_timestamp: 0, commit_timestamp: 0, ..expected };
        let too_large = PublishError::TooLarge { bytes: 2, limit: 1 };
        for (error, code) in
            [(too_large, api::ack::Error::TooLarge), (PublishError::DiskFull, api::ack::Error::Unknown)]
        {
            let expected = api::Ack { ack_error: code.into(), ..nack.clone() };
            assert_eq!(enveloped(AckPolicy::All, Err(error)).unwrap(), expected);
        }
    }

    #[test]
    fn a_publisher_that_wants_no_ack_hears_of_refusals_only() {
        assert_eq!(enveloped(AckPolicy::None, acked()), None);
        assert!(enveloped(AckPolicy::None, Err(PublishError::DiskFull)).is_some());
    }

    #[test]
    fn a_server_that_does_not_lead_is_silent_where_the_leader_answers_itself() {
        let recipient = Recipient::new("inbox".to_owned(), "orders", AckPolicy::All, AckForm::Json);
        for (error, answers) in [(PublishError::NotLeader, 0), (PublishError::DiskFull, 1)] {
            let network = Arc::new(Sent::default());
            Acks::for_leaders(network.clone()).reply(Some(&recipient), &route()).answer(Err(error));
            assert_eq!(network.take().len(), answers);
        }
    }
}
