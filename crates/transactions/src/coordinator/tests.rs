//! The coordinator alone. The simulator has it among real brokers.

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_partition::Outcome::{Abort, Commit};
use liftbridge_partition::Producer;
use liftbridge_types::{Message, Offset, PartitionId, ProducerEpoch, StreamId, Timestamp};

use super::*;
use crate::{
    Change, ChangeName, Dialect, EndTransaction, Ended, Grants, JoinTransaction, NamePattern, OpenName, Participant,
};

type Answer<T> = Result<T, TransactionError>;

/// A coordinator with its compacted log.
struct Rig {
    machine: Coordinator,
    log: BTreeMap<Bytes, Bytes>,
    client: Option<Owner>,
    grants: Grants,
    last_id: u64,
}

fn participant(stream: u64) -> Participant {
    Participant { stream: StreamId::new(stream), partition: PartitionId::default() }
}

impl Rig {
    fn new(rules: Rules) -> Self {
        Self {
            machine: Coordinator::new(rules, 0),
            log: BTreeMap::new(),
            client: Some(Owner::user("ada")),
            grants: Grants::default(),
            last_id: 0,
        }
    }

    /// With the name `job`, whose transaction is open in stream 1.
    fn begun() -> (Self, Producer) {
        let mut rig = Self::new(Rules::default());
        let producer = rig.open("job", None).unwrap();
        assert_eq!(rig.join(producer, 1), Ok(1));
        (rig, producer)
    }

    fn spare(&mut self) -> ProducerId {
        self.last_id += 1;
        ProducerId::wrapping(self.last_id)
    }

    fn open(&mut self, name: &str, present: Option<Producer>) -> Answer<Producer> {
        let (name, client, spare) = (name.to_owned(), self.client.clone(), self.spare());
        self.machine.open(&OpenName { name, client, timeout: 60_000, present, grants: self.grants.clone() }, spare)
    }

    fn join(&mut self, producer: Producer, stream: u64) -> Answer<u64> {
        let (client, participants) = (self.client.clone(), vec![participant(stream)]);
        self.machine.join(&JoinTransaction {
            producer,
            client,
            grants: Some(self.grants.clone()),
            participants,
            only_checks: false,
        })
    }

    fn end(&mut self, producer: Producer, outcome: Outcome, dialect: Dialect, is_whole: bool) -> Answer<Ended> {
        let (name, client, spare) = ("job".to_owned(), self.client.clone(), self.spare());
        self.machine.end(
            &EndTransaction {
                name,
                client,
                grants: self.grants.clone(),
                producer,
                outcome,
                dialect,
                last_messages: Vec::new(),
            },
            is_whole,
            spare,
        )
    }

    /// Writes the markers of the one decided transaction.
    fn complete(&mut self) -> Marker {
        self.machine.next_endings(1);
        let Some((1, Woken::Endings(endings))) = self.machine.effects.answers.pop() else { panic!("none is decided") };
        assert!(endings.len() == 1 && self.machine.complete(&endings[0].marker));
        endings[0].marker
    }

    fn write(&mut self) -> usize {
        let records = std::mem::take(&mut self.machine.effects.records);
        self.log.extend(records.iter().cloned().map(|Message { key, value, .. }| (key.unwrap(), value)));
        self.machine.on_committed();
        records.len()
    }

    fn fail_over(&mut self) {
        self.write();
        self.machine = Coordinator::new(self.machine.rules, self.machine.now);
        for (key, value) in self.log.clone() {
            let record =
                Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key: Some(key), value, headers: Vec::new() };
            self.machine.replay(&record).unwrap();
        }
        self.machine.repeat_endings();
    }
}

#[test]
fn a_decision_outlasts_its_coordinator_and_no_later_request_changes_it() {
    for dialect in [Dialect::Native, Dialect::Kafka1, Dialect::Kafka2] {
        let (mut rig, producer) = Rig::begun();
        let ended = rig.end(producer, Commit, dialect, true).unwrap();
        assert_eq!((ended.outcome, ended.next == producer), (Commit, dialect == Dialect::Kafka1));
        rig.fail_over();
        rig.machine.pass_time(100_000);
        assert_eq!(rig.end(producer, Abort, dialect, false), Ok(ended));
        assert_eq!(rig.join(ended.next, 1), Err(TransactionError::Ending));
        assert_eq!((rig.complete().outcome, rig.write()), (Commit, 0));
        assert_eq!((rig.join(ended.next, 1), rig.join(ended.next, 2), rig.write()), (Ok(2), Ok(2), 1));
    }
}

#[test]
fn a_vote_against_a_time_out_and_an_operator_abort_and_the_producer_hears_why() {
    for cause in [AbortCause::Incomplete, AbortCause::TimedOut, AbortCause::Operator] {
        let (mut rig, producer) = Rig::begun();
        assert_eq!(rig.machine.deadline(), Some(60_000));
        match cause {
            AbortCause::TimedOut => rig.machine.pass_time(60_000),
            AbortCause::Operator => {
                rig.machine
                    .change(&ChangeName {
                        name: "job".into(),
                        of_client: None,
                        grants: Grants::default(),
                        change: Change::Abort,
                    })
                    .unwrap();
            }
            _ => {}
        }
        let ended = rig.end(producer, Commit, Dialect::Native, cause != AbortCause::Incomplete).unwrap();
        assert_eq!((ended.outcome, ended.cause, rig.complete().outcome), (Abort, cause, Abort));
        assert_eq!((rig.join(producer, 1), rig.join(ended.next, 1)), (Err(TransactionError::Over), Ok(2)));
    }
}

#[test]
fn a_new_process_aborts_and_fences_the_one_before_and_another_user_can_do_neither() {
    let (mut rig, old) = Rig::begun();
    let ada = rig.client.replace(Owner::user("eve"));
    assert_eq!(rig.open("job", None), Err(TransactionError::OfAnother));
    assert_eq!(rig.join(old, 2), Err(TransactionError::OfAnother));
    assert_eq!(rig.end(old, Abort, Dialect::Native, true), Err(TransactionError::OfAnother));
    rig.client = ada;
    assert_eq!((rig.open("job", None), rig.complete().outcome), (Err(TransactionError::Ending), Abort));
    let new = rig.open("job", None).unwrap();
    assert_eq!(rig.join(old, 1), Err(TransactionError::Fenced));
    assert_eq!(rig.end(old, Commit, Dialect::Native, true), Err(TransactionError::Fenced));
    assert_eq!(rig.open("job", Some(old)), Err(TransactionError::Fenced));
    let next = rig.open("job", Some(new)).unwrap();
    assert_eq!((new.epoch.next(), rig.open("job", Some(new))), (Some(next.epoch), Ok(next)));
}

#[test]
fn a_superuser_and_a_user_with_an_acl_may_do_everything_and_the_name_stays_with_its_job() {
    let by_acl = Grants { allowed: vec![NamePattern::Prefix("jo".to_owned())], ..Grants::default() };
    for grants in [Grants { is_superuser: true, ..Grants::default() }, by_acl] {
        let (mut rig, old) = Rig::begun();
        let ada = rig.client.replace(Owner::user("bob"));
        rig.grants = grants;
        assert_eq!(rig.join(old, 2), Ok(1));
        assert!(rig.end(old, Commit, Dialect::Native, true).is_ok());
        assert_eq!(rig.complete().outcome, Commit);
        let fencing = rig.open("job", None).unwrap();
        rig.fail_over();

        rig.client = ada;
        rig.grants = Grants::default();
        assert_eq!(rig.join(old, 1), Err(TransactionError::Fenced));
        let again = rig.open("job", None).unwrap();
        assert_eq!(again.id, fencing.id);
        assert_eq!(rig.join(again, 1), Ok(2));
    }
}

#[test]
fn a_superuser_that_fences_a_job_before_its_first_start_does_not_keep_the_name() {
    let mut rig = Rig::new(Rules::default());
    let ada = rig.client.replace(Owner::user("root"));
    rig.grants.is_superuser = true;
    rig.open("job", None).unwrap();
    rig.fail_over();
    rig.client = ada;
    rig.grants = Grants::default();
    assert!(rig.open("job", None).is_ok());
    rig.client = Some(Owner::user("eve"));
    assert_eq!(rig.open("job", None), Err(TransactionError::OfAnother));
}

#[test]
fn a_user_that_has_fenced_a_job_cannot_write_under_its_name_once_the_acl_is_gone() {
    let mut rig = Rig::new(Rules::default());
    rig.open("job", None).unwrap();
    rig.client = Some(Owner::user("bob"));
    rig.grants.allowed.push(NamePattern::Name("job".to_owned()));
    let fencing = rig.open("job", None).unwrap();
    rig.grants = Grants::default();
    assert_eq!(rig.join(fencing, 1), Err(TransactionError::OfAnother));
}

#[test]
fn an_acl_that_denies_a_name_holds_for_its_owner_too() {
    let (mut rig, producer) = Rig::begun();
    rig.grants.denied.push(NamePattern::Name("job".to_owned()));
    assert_eq!(rig.join(producer, 2), Err(TransactionError::OfAnother));
    assert_eq!(rig.end(producer, Commit, Dialect::Native, true), Err(TransactionError::OfAnother));
}

#[test]
fn after_the_last_epoch_a_name_gets_a_new_id_and_the_marker_keeps_the_old_one() {
    let (mut rig, first) = Rig::begun();
    let last = Producer { epoch: ProducerEpoch::new(32_765).unwrap(), ..first };
    rig.machine.store(Name { producer: last, writer: last, ..rig.machine.named("job").unwrap().clone() });
    let ended = rig.end(last, Commit, Dialect::Kafka2, true).unwrap();
    rig.fail_over();
    assert!(ended.next.id != last.id && rig.end(last, Commit, Dialect::Kafka2, true) == Ok(ended));
    assert_eq!(rig.complete().producer, Producer { epoch: ProducerEpoch::MAX, ..last });
    assert_eq!(rig.join(ended.next, 1), Ok(2));
}

#[test]
fn a_leader_that_asks_hears_the_decision_and_an_unknown_transaction_is_aborted_with_a_record_as_proof() {
    let (mut rig, producer) = Rig::begun();
    let ask = |rig: &mut Rig, producer, stream| {
        rig.write();
        let marker = rig.machine.outcome_of(AskOutcome { producer, participant: participant(stream) });
        assert_eq!(rig.write(), usize::from(marker.is_some()));
        marker.map(|marker| (marker.serial, marker.outcome))
    };
    assert_eq!((ask(&mut rig, producer, 1), ask(&mut rig, producer, 2)), (None, Some((0, Abort))));
    assert_eq!(ask(&mut rig, Producer::default(), 1), Some((u64::MAX, Abort)));
    rig.end(producer, Commit, Dialect::Native, true).unwrap();
    assert_eq!(ask(&mut rig, producer, 1), Some((1, Commit)));
}

#[test]
fn ever_new_names_keep_memory_and_keys_bounded_and_take_no_name_of_another_user() {
    let mut rig = Rig::new(Rules { bytes_max: 256 * 1024, ..Rules::default() });
    rig.open("job", None).unwrap();
    rig.client = Some(Owner::user("flink"));
    for number in 0..20_000 {
        rig.machine.pass_time(number * 20_000);
        rig.open(&format!("checkpoint-{number}"), None).unwrap();
        rig.write();
    }
    assert!((0..256).any(|number| rig.open(&format!("burst-{number}"), None) == Err(TransactionError::Full)));
    rig.fail_over();
    assert!(rig.log.len() <= 256 && rig.machine.named("job").is_some(), "{} keys", rig.log.len());
    rig.machine.pass_time(Millis::MAX / 2);
    assert_eq!((rig.machine.table_use().share.used, rig.machine.deadline()), (0, None));
}

#[test]
fn a_record_keeps_its_bytes() {
    let (mut rig, _) = Rig::begun();
    rig.write();
    let producer = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0];
    let [zero, one, timeout] = [0, 1, 60_000].map(u64::to_be_bytes);
    let head = b"\x04job\x09user:ada\x03";
    let value = [&head[..], &producer, &producer, &timeout, &zero, &one, &[1, 0], &zero, &[2], &one, &[0; 6]].concat();
    assert_eq!(Vec::from_iter(rig.log), [(Bytes::from_static(&[0, 0, 0, 1]), value.into())]);
}

#[test]
fn the_partitions_of_the_last_transaction_join_with_one_record_that_outlasts_its_coordinator() {
    for (fails_over, marked) in [(false, vec![1, 2]), (true, vec![1, 2, 3])] {
        let (mut rig, first) = Rig::begun();
        assert_eq!((rig.join(first, 2), rig.write(), rig.join(first, 3), rig.write()), (Ok(1), 1, Ok(1), 1));
        let next = rig.end(first, Commit, Dialect::Native, true).unwrap().next;
        rig.complete();
        rig.write();
        assert_eq!((rig.join(next, 1), rig.machine.is_stored(next.id), rig.write()), (Ok(2), false, 1));
        rig.open("other", None).unwrap();
        assert_eq!((rig.join(next, 2), rig.machine.is_stored(next.id)), (Ok(2), true));
        if fails_over {
            rig.fail_over();
        }
        rig.end(next, Commit, Dialect::Native, true).unwrap();
        rig.fail_over();
        assert_eq!(rig.machine.named("job").unwrap().participants, marked.into_iter().map(participant).collect());
    }
}
