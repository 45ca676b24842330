//! Offsets in transactions.

use liftbridge_partition::Outcome::{self, Abort, Commit};
use liftbridge_partition::{Marker, Producer};
use liftbridge_types::{ProducerId, StreamId, TIME_TO_LIVE_HEADER};

use super::*;
use crate::kafka::{KafkaOffsetChange, KeptOffset};
use crate::{KeepsPositions, Transaction};

fn producer(id: u64) -> Producer {
    Producer { id: ProducerId::wrapping(id), ..Producer::default() }
}

impl Groups {
    /// In the first transaction of the producer.
    fn send(&mut self, id: u64, offset: i64) -> ErrorCode {
        self.send_as("", -1, id, offset)
    }

    fn send_as(&mut self, member_id: &str, generation: i32, id: u64, offset: i64) -> ErrorCode {
        let transaction = Some(Transaction { producer: producer(id), serial: 1 });
        let committer = Committer { generation, member_id, transaction, ..Committer::default() };
        let offsets = vec![(("t".to_owned(), 0), Committed { offset, ..Committed::default() })];
        self.commit(GROUP, committer, offsets).map_or_else(|code| code, |codes| codes[0])
    }

    /// Each producer has written to the stream with its own number.
    fn mark(&mut self, id: u64, serial: u64, outcome: Outcome) {
        self.end_transaction(&Marker { producer: producer(id), serial, outcome }, &outputs([id]), |_| false);
    }

    fn kept_after_restart(&self) -> KeptOffset {
        let next = replayed(rules(), &self.effects.records, 0);
        next.get(GROUP).unwrap().offsets.values().next().unwrap().clone()
    }
}

#[test]
fn an_offset_counts_only_after_the_commit_of_its_own_transaction_also_at_the_next_coordinator() {
    for (id, serial, outcome, offset, open) in
        [(1, 1, Commit, 7, 0), (1, 1, Abort, 5, 0), (1, 2, Commit, 5, 0), (1, 0, Commit, 5, 1), (2, 1, Commit, 5, 1)]
    {
        let mut groups = Groups::new(rules(), 0);
        groups.commit_as("", -1, 5);
        groups.send(1, 6);
        groups.send(1, 7);
        let mut next = replayed(rules(), &groups.effects.records[2..], 0);
        groups.mark(id, serial, outcome);
        next.mark(id, serial, outcome);
        for groups in [replayed(rules(), &groups.effects.records, 0), groups, next] {
            assert_eq!((groups.offset(), groups.open_transactions().len()), (Some(offset), open));
        }
    }
}

#[test]
fn an_offset_that_its_marker_has_overtaken_is_refused_even_when_the_marker_is_forgotten() {
    for (id, serial, minutes, passes) in
        [(1, 2, 0, false), (1, 3, 0, false), (1, 2, 2, false), (1, 1, 0, true), (2, 2, 0, true), (2, 2, 1, true)]
    {
        let mut groups = Groups::new(rules(), 0);
        let ticket = groups.join_ticket();
        groups.mark(id, serial, Commit);
        (1..=minutes).for_each(|minute| groups.pass_time(minute * 60_000));
        assert_eq!(groups.check_not_ended(ticket, Transaction { producer: producer(1), serial: 2 }).is_ok(), passes);
    }
}

#[test]
fn the_later_offset_wins_whichever_commits_first() {
    for order in [[1, 2], [2, 1]] {
        let mut groups = Groups::new(rules(), 0);
        groups.send(1, 10);
        groups.send(2, 20);
        order.into_iter().for_each(|id| groups.mark(id, 1, Commit));
        assert_eq!(groups.offset(), Some(20));
        groups.send(3, 30);
        groups.commit_as("", -1, 4);
        groups.mark(3, 1, Commit);
        assert_eq!(groups.offset(), Some(4));
    }
}

#[test]
fn pending_offsets_are_bounded_and_keep_their_group_and_its_memory_until_they_end() {
    let mut groups = Groups::new(rules(), 0);
    assert!((0..100).any(|id| groups.send(id, 1) == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
    groups.pass_time(2 * rules().offsets_retention_ms);
    assert!(groups.table_use().share.used > 16_000);
    (0..100).for_each(|id| groups.mark(id, 1, Abort));
    assert_eq!(groups.table_use().share.used, 0);
    assert_eq!(groups.effects.records.pop().unwrap().headers[0].name, TIME_TO_LIVE_HEADER);
}

#[test]
fn a_producer_is_checked_only_if_it_names_a_member() {
    let codes = [("", -1), ("-1", 2), ("-1", 1), ("x", 2)].map(|(id, it)| stable().send_as(id, it, 1, 1));
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::NONE, ErrorCode::ILLEGAL_GENERATION, ErrorCode::UNKNOWN_MEMBER_ID]);
}

#[test]
fn a_pending_offset_is_a_header_that_does_not_expire_and_is_not_restored() {
    let mut groups = Groups::new(rules(), 9);
    groups.send(3, 7);
    let Message { key, value, headers } = groups.effects.records.pop().unwrap();
    assert_eq!(KafkaOffsetChange::decode(&key.unwrap(), &value), None);
    let [header] = &headers[..] else { panic!("one header") };
    let transaction = b"\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\0\0\x01\x01";
    let offset = b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07\0\0\0\0\x01\0\0\0\0\0\0\0\x09\0\0";
    assert_eq!(header.name, "pending");
    assert_eq!(header.value, [&transaction[..], offset].concat());
}

#[test]
fn outputs_add_up_over_commits_and_copies_and_end_with_the_stream() {
    let mut groups = Groups::new(rules(), 0);
    groups.commit_as("", -1, 1);
    let plain_bytes = groups.table_use().share.used;
    for (id, outcome) in [(1, Commit), (2, Abort), (3, Commit)] {
        groups.send(id, 4);
        groups.mark(id, 1, outcome);
    }
    groups.commit_as("", -1, 5);
    assert_eq!(groups.kept_after_restart().outputs, outputs([1, 3]));
    assert_eq!(groups.table_use().share.used, plain_bytes + 16);

    let copy = CopiedPosition { terms: PositionCopy { replaces_own: true }, outputs: outputs([9]) };
    groups.move_offsets(vec![offset_change("t", Some(5))], None, Some(&copy), |_, _| true).unwrap();
    assert!(groups.kept_after_restart().is_copy);
    assert_eq!(groups.kept_after_restart().outputs, outputs([1, 3, 9]));

    let mut in_new_stream = offset_change("t", Some(0));
    in_new_stream.committed.as_mut().unwrap().stream_id = 77;
    groups.move_offsets(vec![in_new_stream], None, None, |_, _| true).unwrap();
    assert_eq!(groups.kept_after_restart().outputs, outputs([]));
    assert_eq!(groups.table_use().share.used, plain_bytes);
}

#[test]
fn a_link_sees_the_open_transactions_of_the_present_stream() {
    let mut groups = Groups::new(rules(), 0);
    groups.send(1, 4);
    groups.send(2, 5);
    let group = groups.get(GROUP).unwrap();
    assert_eq!(group.transactions_in(|_| Some(StreamId::new(0)))["t"].len(), 2);
    assert!(group.transactions_in(|_| Some(StreamId::new(77))).is_empty());
}
