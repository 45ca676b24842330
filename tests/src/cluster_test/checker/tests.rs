//! Breaks each rule once. Without this, a checker that finds nothing would prove nothing.

use std::time::Duration;

use super::*;

fn id(sequence: u32) -> MessageId {
    MessageId { publisher: 1, sequence, attempt: 0 }
}

fn record(offset: u64, id: MessageId) -> Record {
    let digest = u64::from(id.sequence) + 1000 * u64::from(id.attempt);
    Record { offset, id: Some(id), digest, kafka_digest: digest }
}

pub(super) fn log(ids: &[MessageId]) -> Vec<Record> {
    (0..).zip(ids).map(|(offset, id)| record(offset, *id)).collect()
}

fn acked(offset: u64, id: MessageId) -> Acked {
    Acked { id, offset, sent: Duration::ZERO, acked: Duration::ZERO }
}

/// The rules that are broken, and how often.
pub(super) fn broken(judgement: &Judgement) -> Vec<(&'static str, u64)> {
    let counts = judgement.rules().into_iter().map(|(rule, findings)| (rule, findings.count));
    counts.filter(|(_, count)| *count > 0).collect()
}

/// Checks which rules are broken by two copies, the acks for them, and the messages that a consumer got.
#[track_caller]
fn check(copies: [Vec<Record>; 2], acked: &[Acked], seen: &[Record], expected: &[(&str, u64)]) {
    let copies: Vec<Copy> =
        (0..).zip(copies).map(|(number, records): (u8, _)| Copy { node: format!("node-{number}"), records }).collect();
    let mut judgement = Judgement::default();
    judgement.weigh(&Evidence { partition: 0, acked, copies: &copies, seen });
    assert_eq!(broken(&judgement), expected);
    assert_eq!(judgement.is_clean(), expected.is_empty());
}

#[test]
fn equal_copies_of_what_was_acked_break_nothing() {
    let good = log(&[id(0), id(1)]);
    check([good.clone(), good.clone()], &[acked(0, id(0)), acked(1, id(1))], &good, &[]);
}

#[test]
fn an_acked_message_that_one_copy_lacks_is_lost() {
    let (good, short) = (log(&[id(0), id(1)]), log(&[id(0)]));
    check([good, short], &[acked(1, id(1))], &[], &[("lost", 1), ("diverged", 1)]);
}

#[test]
fn a_partition_without_a_copy_has_lost_everything() {
    let mut judgement = Judgement::default();
    judgement.weigh(&Evidence { partition: 0, acked: &[acked(0, id(0))], copies: &[], seen: &[] });
    assert_eq!(judgement.lost.count, 1);
}

#[test]
fn an_acked_message_elsewhere_and_one_that_no_publisher_wrote_count_as_changed() {
    let moved = log(&[id(5), id(1)]);
    check([moved.clone(), moved], &[acked(0, id(1))], &[], &[("changed", 2)]);
    let foreign = vec![Record { offset: 0, id: None, digest: 7, kafka_digest: 7 }];
    check([foreign.clone(), foreign], &[], &[], &[("changed", 2)]);
}

#[test]
fn copies_that_differ_have_diverged() {
    check([log(&[id(0), id(1)]), log(&[id(0), id(2)])], &[acked(0, id(0))], &[], &[("diverged", 1)]);
    let hole = vec![record(0, id(0)), record(2, id(1))];
    check([hole.clone(), hole], &[], &[], &[("diverged", 2)]);
}

#[test]
fn a_message_sent_once_is_there_once_and_a_repeated_one_may_be_there_twice() {
    let twice = log(&[id(0), id(0)]);
    check([twice.clone(), twice], &[acked(1, id(0))], &[], &[("duplicated", 1)]);
    let repeated = log(&[id(0), MessageId { attempt: 1, ..id(0) }]);
    check([repeated.clone(), repeated], &[acked(1, MessageId { attempt: 1, ..id(0) })], &[], &[]);
}

#[test]
fn acked_messages_of_a_publisher_keep_their_order() {
    let turned = log(&[id(1), id(0)]);
    check([turned.clone(), turned], &[acked(0, id(1)), acked(1, id(0))], &[], &[("reordered", 1)]);
}

#[test]
fn messages_that_a_consumer_missed_or_that_changed_or_vanished_count_as_forgotten() {
    let good = log(&[id(0), id(1)]);
    check([good.clone(), good.clone()], &[], &log(&[id(0), id(2)]), &[("forgotten", 1)]);
    check([good.clone(), good.clone()], &[], &log(&[id(0), id(1), id(2)]), &[("forgotten", 1)]);
    check([good.clone(), good], &[], &[record(1, id(1))], &[("forgotten", 1)]);
}

#[track_caller]
fn check_promised(there: &[u32], broken: u64) {
    let ids: Vec<MessageId> = there.iter().map(|sequence| id(*sequence)).collect();
    let mut judgement = Judgement::default();
    let copies = [Copy { node: "node-0".to_owned(), records: log(&ids) }];
    judgement.weigh_promised(0, &[(1, 3)], &copies);
    assert_eq!(judgement.incomplete.count, broken, "{there:?}: {:?}", judgement.incomplete);
}

#[test]
fn promised_messages_that_are_missing_or_first_stored_out_of_order_are_counted() {
    check_promised(&[0, 1, 2], 0);
    check_promised(&[0, 1, 1, 0, 2, 1], 0);
    check_promised(&[0, 1], 1);
    check_promised(&[0, 2, 1], 1);
    check_promised(&[], 1);
}

#[track_caller]
fn check_raw(copies: [&[&'static str]; 2], broken: u64) {
    let copy = |batches: &[&'static str]| RawCopy {
        node: "node".to_owned(),
        batches: batches.iter().map(|batch| (*batch).into()).collect(),
        damaged: Vec::new(),
    };
    let mut judgement = Judgement::default();
    judgement.weigh_raw(0, &copies.map(copy));
    assert_eq!(judgement.unlike.count, broken, "{:?}", judgement.unlike);
}

#[test]
fn disks_that_are_not_the_same_byte_for_byte_are_unlike() {
    check_raw([&["a", "b"], &["a", "b"]], 0);
    check_raw([&["a", "b"], &["a", "c"]], 1);
    check_raw([&["a", "b"], &["a"]], 1);
    check_raw([&["a", "b"], &["ab"]], 2);
}

#[test]
fn each_damaged_copy_on_a_disk_is_counted() {
    let damaged = RawCopy { damaged: vec!["offset 0 does not verify".to_owned()], ..RawCopy::default() };
    let mut judgement = Judgement::default();
    judgement.weigh_raw(0, &[damaged.clone(), damaged]);
    assert_eq!(judgement.unlike.count, 2);
}
