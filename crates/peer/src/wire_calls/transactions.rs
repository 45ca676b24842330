//! The wire form of each call about transactions.

use liftbridge_broker::calls::{Prepare, WriteMarkers};
use liftbridge_proto::v1;
use liftbridge_transactions::{
    AskOutcome, Change, ChangeName, EndTransaction, JoinTransaction, ListNames, Name, NamePattern, OpenName,
    TransactionError,
};
use liftbridge_types::{BrokerId, PartitionId, ProducerId, Sequence, StreamId};

use super::{Queue, Share, WireCall, wire};
use crate::convert::Malformed;
use crate::convert::transactions::{
    PARTITION, PRODUCER, client, end, ended, grants, marker, participant, participants, producer, refusal, wire_client,
    wire_end, wire_ended, wire_grants, wire_marker, wire_participant, wire_participants, wire_producer, wire_refusal,
};

impl WireCall for OpenName {
    wire! { OpenNameRequest -> OpenNameAnswer;
        |Self { name, client, grants, timeout, present }| v1::OpenNameRequest {
            name,
            client: wire_client(client.as_ref()),
            timeout_ms: timeout,
            present: present.map(wire_producer),
            takes_over: !grants.allowed.is_empty(),
            grants: wire_grants(grants),
        };
        |answer| v1::OpenNameAnswer { refusal: refusal_in(&answer), producer: answer.ok().map(wire_producer) };
        |_, wire| {
            let mut grants = grants(wire.grants);
            if wire.takes_over && grants.allowed.is_empty() {
                grants.allowed.push(NamePattern::Name(wire.name.clone()));
            }
            Ok(Self {
                name: wire.name,
                client: client(&wire.client)?,
                grants,
                timeout: wire.timeout_ms,
                present: wire.present.map(Some).map(producer).transpose()?,
            })
        };
        |wire| unless_refused(&wire.refusal, producer(wire.producer));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for JoinTransaction {
    wire! { JoinTransactionRequest -> JoinTransactionAnswer;
        |Self { producer, client, grants, participants, only_checks }| v1::JoinTransactionRequest {
            grants: grants.and_then(wire_grants),
            producer: Some(wire_producer(producer)),
            client: wire_client(client.as_ref()),
            participants: wire_participants(participants),
            only_checks,
        };
        |answer| v1::JoinTransactionAnswer { refusal: refusal_in(&answer), serial: answer.unwrap_or_default() };
        |_, wire| Ok(Self {
            producer: producer(wire.producer)?,
            client: client(&wire.client)?,
            participants: participants(wire.participants)?,
            only_checks: wire.only_checks,
            grants: wire.grants.is_some().then(|| grants(wire.grants)),
        });
        |wire| unless_refused(&wire.refusal, Ok(wire.serial));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Transactions)
    }
}

impl WireCall for EndTransaction {
    wire! { ForwardedEndTransaction -> EndTransactionAnswer;
        |call| wire_end(call);
        |answer| v1::EndTransactionAnswer { refusal: refusal_in(&answer), ended: answer.ok().map(wire_ended) };
        |_, wire| end(wire);
        |wire| unless_refused(&wire.refusal, ended(wire.ended.unwrap_or_default()));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Transactions)
    }
}

impl WireCall for AskOutcome {
    wire! { TransactionStandingRequest -> TransactionStandingAnswer;
        |Self { producer, participant }| v1::TransactionStandingRequest {
            producer: Some(wire_producer(producer)),
            participant: Some(wire_participant(participant)),
        };
        |answer| v1::TransactionStandingAnswer {
            refusal: refusal_in(&answer),
            marker: answer.ok().flatten().map(wire_marker),
        };
        |_, wire| Ok(Self { producer: producer(wire.producer)?, participant: participant(wire.participant)? });
        |wire| unless_refused(&wire.refusal, wire.marker.map(marker).transpose());
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Decisions)
    }
}

impl WireCall for ListNames {
    wire! { ListNamesRequest -> ListNamesAnswer;
        |Self { partition, of_client, grants, name, id, after, older_than }| v1::ListNamesRequest {
            grants: wire_grants(grants),
            partition: partition.get(),
            of_client: wire_client(of_client.as_ref()),
            name,
            producer_id: id.map(ProducerId::get),
            after,
            older_than_ms: older_than,
        };
        |answer| v1::ListNamesAnswer {
            refusal: refusal_in(&answer),
            names: answer.iter().flatten().map(Name::encode).collect(),
        };
        |_, wire| Ok(Self {
            partition: PartitionId::new(wire.partition).ok_or(PARTITION)?,
            of_client: client(&wire.of_client)?,
            grants: grants(wire.grants),
            name: wire.name,
            id: wire.producer_id.map(ProducerId::new).transpose().or(Err(PRODUCER))?,
            after: wire.after,
            older_than: wire.older_than_ms,
        });
        |wire| {
            let names = wire.names.into_iter().map(|name| Name::decode(name).ok_or(Malformed { field: "names" }));
            unless_refused(&wire.refusal, names.collect())
        };
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for ChangeName {
    wire! { ChangeNameRequest -> ChangeNameAnswer;
        |Self { name, of_client, grants, change }| {
            let (of_client, deletes) = (wire_client(of_client.as_ref()), change == Change::Delete);
            v1::ChangeNameRequest { name, of_client, deletes, grants: wire_grants(grants) }
        };
        |answer| v1::ChangeNameAnswer { refusal: refusal_in(&answer) };
        |_, wire| {
            let change = if wire.deletes { Change::Delete } else { Change::Abort };
            Ok(Self { name: wire.name, of_client: client(&wire.of_client)?, grants: grants(wire.grants), change })
        };
        |wire| unless_refused(&wire.refusal, Ok(()));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for Prepare {
    wire! { PrepareRequest -> PrepareAnswer;
        |Self { producer, last_messages }| {
            let partitions = last_messages.into_iter().map(|(participant, last)| {
                v1::PreparedPartition { participant: Some(wire_participant(participant)), last_sequence: last.get() }
            });
            v1::PrepareRequest { producer: Some(wire_producer(producer)), partitions: partitions.collect() }
        };
        |answer| v1::PrepareAnswer { refusal: refusal_in(&answer), has_all: answer == Ok(true) };
        |_, wire| {
            let all = wire.partitions.into_iter();
            let all = all.map(|it| Ok((participant(it.participant)?, Sequence::wrapping(it.last_sequence.into()))));
            Ok(Self { producer: producer(wire.producer)?, last_messages: all.collect::<Result<_, _>>()? })
        };
        |wire| unless_refused(&wire.refusal, Ok(wire.has_all));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Decisions)
    }
}

impl WireCall for WriteMarkers {
    wire! { WriteMarkersRequest -> WriteMarkersAnswer;
        |Self { marker, participants, streams }| v1::WriteMarkersRequest {
            marker: Some(wire_marker(marker)),
            participants: wire_participants(participants),
            stream_ids: streams.into_iter().map(StreamId::get).collect(),
        };
        |missing| v1::WriteMarkersAnswer { missing: wire_participants(missing) };
        |_, wire| Ok(Self {
            marker: marker(wire.marker.unwrap_or_default())?,
            streams: wire.stream_ids.into_iter().map(StreamId::new).collect(),
            participants: participants(wire.participants)?,
        });
        |wire| participants(wire.missing);
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Decisions)
    }
}

fn refusal_in<T>(answer: &Result<T, TransactionError>) -> String {
    answer.as_ref().err().copied().map(wire_refusal).unwrap_or_default()
}

fn unless_refused<T>(reason: &str, answer: Result<T, Malformed>) -> Result<Result<T, TransactionError>, Malformed> {
    if reason.is_empty() { answer.map(Ok) } else { Ok(Err(refusal(reason))) }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use liftbridge_auth::Owner;
    use liftbridge_transactions::{AbortCause, Dialect, Ended, LastMessage, Marker, Outcome, Participant, Producer};
    use liftbridge_types::ProducerEpoch;

    use super::*;

    #[track_caller]
    fn check<C: WireCall<Answer: Clone + Debug + PartialEq> + Clone + Debug + PartialEq>(
        call: C,
        answers: Vec<C::Answer>,
    ) {
        assert_eq!(C::from_wire(&BrokerId::new("a").unwrap(), call.clone().to_wire()), Ok(call));
        for answer in answers {
            assert_eq!(C::answer(C::wire_answer(answer.clone())), Ok(answer));
        }
    }

    fn or_refused<T>(answers: impl IntoIterator<Item = T>) -> Vec<Result<T, TransactionError>> {
        answers.into_iter().map(Ok).chain(TransactionError::ALL.map(Err)).collect()
    }

    #[test]
    fn calls_answers_and_refusals_arrive_as_they_were_sent() {
        let producer = Producer { id: ProducerId::new(7).unwrap(), epoch: ProducerEpoch::MAX };
        let (partition, sequence) = (PartitionId::new(3).unwrap(), Sequence::wrapping(9));
        let participant = Participant { stream: StreamId::new(5), partition };
        for (is_set, outcome, change) in
            [(true, Outcome::Commit, Change::Delete), (false, Outcome::Abort, Change::Abort)]
        {
            let (name, client) = (|| "n".to_owned(), || is_set.then(|| Owner::user("ada")));
            let (marker, present) = (Marker { producer, serial: 4, outcome }, is_set.then_some(producer));
            let grants = || liftbridge_transactions::Grants {
                is_superuser: is_set,
                allowed: Vec::from_iter(is_set.then(|| NamePattern::Prefix(name()))),
                denied: Vec::from_iter(is_set.then(|| NamePattern::Name(name()))),
            };
            let open = OpenName { name: name(), client: client(), grants: grants(), timeout: 6, present };
            check(open, or_refused([producer]));
            let participants = vec![participant];
            check(
                JoinTransaction {
                    producer,
                    client: client(),
                    grants: Some(grants()),
                    participants,
                    only_checks: is_set,
                },
                or_refused([4]),
            );
            for dialect in [Dialect::Native, Dialect::Kafka1, Dialect::Kafka2] {
                let last_messages = vec![LastMessage { stream: "s".to_owned(), partition, sequence }];
                let end = EndTransaction {
                    name: name(),
                    client: client(),
                    grants: grants(),
                    producer,
                    outcome,
                    dialect,
                    last_messages,
                };
                let ended = |cause| Ended { outcome, cause, next: producer, is_complete: !is_set };
                check(end, or_refused(AbortCause::ALL.map(ended)));
            }
            check(AskOutcome { producer, participant }, or_refused([None, Some(marker)]));
            let (id, older_than, after) = (present.map(|it| it.id), is_set.then_some(0), "a".to_owned());
            let list = ListNames {
                partition,
                of_client: client(),
                grants: grants(),
                name: is_set.then(name),
                id,
                after,
                older_than,
            };
            check(list, or_refused([Vec::new(), vec![Name { name: name(), producer, ..Name::default() }]]));
            check(ChangeName { name: name(), of_client: client(), grants: grants(), change }, or_refused([()]));
            check(Prepare { producer, last_messages: vec![(participant, sequence)] }, or_refused([is_set]));
            let markers = WriteMarkers { marker, participants: vec![participant], streams: [StreamId::new(8)].into() };
            check(markers, vec![Vec::new(), vec![participant]]);
        }
    }

    #[test]
    fn an_answer_that_is_not_understood_is_no_decision() {
        assert_eq!(EndTransaction::answer(v1::EndTransactionAnswer::default()), Err(PRODUCER));
        let later = v1::PrepareAnswer { refusal: "of-a-later-release".to_owned(), has_all: false };
        assert_eq!(Prepare::answer(later), Ok(Err(TransactionError::Unavailable)));
    }
}
