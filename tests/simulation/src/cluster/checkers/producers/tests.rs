//! Each rule accepts a right log, and notices a fault that is planted in it.

use std::time::Duration;

use liftbridge_broker::{Duplicate, ProducerLimits, ProducerSummary, ProducersReport, PublishError};
use liftbridge_replication::Run;
use liftbridge_types::{PartitionId, Stamp, StreamId};

use super::*;
use crate::cluster::parcel::Parcel;
use crate::read_back::Seen;

const PRODUCER: ProducerId = ProducerId::wrapping(7);
const WINDOW: IdWindow = IdWindow { time: Duration::from_secs(2), start: Offset::ZERO };

fn key() -> PartitionKey {
    PartitionKey { stream: StreamId::new(3), partition: PartitionId::default() }
}

fn parcel(numbers: &[u64], stamp: Option<(u32, u32)>, id: Option<u64>) -> Parcel {
    let stamp =
        stamp.map(|(epoch, sequence)| Stamp::from_wire((PRODUCER.get(), epoch, sequence), None, false).unwrap());
    let messages = numbers.iter().map(|number| (number.to_be_bytes().to_vec(), id)).collect();
    Parcel { stamp, ..Parcel::new(messages) }
}

/// Messages 1 to 3 are of epoch 0, and 2 and 3 are a batch. 4 is of epoch 1. 5 and 6 have one id.
fn parcels() -> [Parcel; 5] {
    [
        parcel(&[1], Some((0, 0)), None),
        parcel(&[2, 3], Some((0, 1)), None),
        parcel(&[4], Some((1, 0)), None),
        parcel(&[5], None, Some(9)),
        parcel(&[6], None, Some(9)),
    ]
}

fn sent() -> SentMessages {
    let mut sent = SentMessages::default();
    parcels().iter().for_each(|parcel| sent.on_sent(parcel));
    sent
}

fn second(count: u64) -> Timestamp {
    Timestamp::EPOCH.plus(Duration::from_secs(count))
}

/// A log with the messages of these numbers, one each second.
fn log(numbers: &[u64]) -> Records {
    let record = |(number, at): (&u64, u64)| {
        let (offset, value) = (Offset::new(at), number.to_be_bytes().to_vec());
        (
            offset,
            sent().record(&Seen {
                offset,
                epoch: Default::default(),
                time: second(at),
                key: bytes::Bytes::new(),
                value,
                batch: offset..offset.next(),
            }),
        )
    };
    numbers.iter().zip(0..).map(record).collect()
}

/// A committed table with one run of epoch 0.
fn table(offset: u64, count: u16) -> ProducersReport {
    let run = Run { offset: Offset::new(offset), first: Sequence::ZERO, count, epoch: ProducerEpoch::default() };
    ProducersReport {
        is_authoritative: true,
        high_watermark: run.end(),
        producers: vec![ProducerSummary { id: PRODUCER, last_time: Timestamp::EPOCH, runs: vec![run] }],
        producer_count: 1,
        id_count: 1,
        window: WINDOW.time,
        kept_window: WINDOW.time,
    }
}

#[test]
fn a_second_copy_is_noticed() {
    assert_eq!(check_once(&log(&[1, 2, 3])), Ok(()));
    assert!(check_once(&log(&[1, 2, 3, 1])).is_err());
}

#[test]
fn a_message_behind_a_later_one_is_noticed() {
    assert_eq!(check_order(&log(&[1, 5, 2, 3, 4]), true), Ok(()));
    assert!(check_order(&log(&[2, 3, 1]), false).is_err());
}

#[test]
fn a_message_of_a_fenced_process_is_noticed() {
    assert_eq!(check_order(&log(&[1, 4, 2, 3]), false), Ok(()));
    assert!(check_order(&log(&[1, 4, 2, 3]), true).is_err());
}

#[test]
fn a_torn_or_interrupted_batch_is_noticed() {
    let check = |numbers: &[u64]| check_atomic(&log(numbers), Offset::new(numbers.len() as u64));
    assert_eq!(check(&[1, 2, 3, 5]), Ok(()));
    for torn in [&[1, 2][..], &[3], &[1, 3], &[2, 5, 3]] {
        assert!(check(torn).is_err(), "{torn:?}");
    }
}

#[test]
fn an_id_that_is_stored_again_or_forgotten_within_its_window_is_noticed() {
    assert_eq!(check_ids(&log(&[5, 1, 6]), WINDOW), Ok(()));
    assert_eq!(check_ids(&log(&[5, 6]), IdWindow { start: Offset::new(1), ..WINDOW }), Ok(()));
    assert!(check_ids(&log(&[5, 6]), WINDOW).is_err());
    assert_eq!(check_id_count(0, &log(&[5]), WINDOW, second(2)), Ok(()));
    assert!(check_id_count(0, &log(&[5]), WINDOW, second(1)).is_err());
}

#[test]
fn a_duplicate_with_a_wrong_or_uncommitted_offset_is_noticed() {
    let check = |parcel: usize, offset, duplicate| {
        let mut duplicates = Duplicates::default();
        duplicates.on_answer(key(), &parcels()[parcel], Offset::new(offset), duplicate);
        duplicates.check(key(), &log(&[1, 2, 3, 5]))
    };
    assert_eq!((check(1, 1, Duplicate::Stamp), check(4, 3, Duplicate::Id)), (Ok(()), Ok(())));
    assert!(check(1, 2, Duplicate::Stamp).is_err());
    assert!(check(4, 3, Duplicate::Stamp).is_err());
    assert!(check(4, 0, Duplicate::Id).is_err());
    let offsets = Offset::new(1)..Offset::new(3);
    assert_eq!(check_committed_first(&offsets, Offset::new(3)), Ok(()));
    assert!(check_committed_first(&offsets, Offset::new(2)).is_err());
}

#[test]
fn a_stored_message_that_was_always_refused_is_noticed() {
    let check = |errors: [PublishError; 2]| {
        let (mut sent, batch) = (sent(), &parcels()[1]);
        sent.on_sent(batch);
        errors.into_iter().for_each(|error| sent.on_answer(batch, &Err(error)));
        sent.check_refused(&log(&[1, 2, 3]))
    };
    assert_eq!(check([PublishError::LeadershipMoved, PublishError::NotLeader]), Ok(()));
    assert!(check([PublishError::DiskFull, PublishError::NotLeader]).is_err());
    assert_eq!(check_denial(1, &PublishError::NotLeader), Ok(()));
    assert!(check_denial(1, &PublishError::OutOfSequence { last: Sequence::ZERO }).is_err());
}

#[test]
fn a_table_that_differs_from_its_log_or_from_another_table_is_noticed() {
    let (whole, end) = (table(0, 3).producers, Offset::new(3));
    assert_eq!(check_table_is_true(&whole, &log(&[1, 2, 3]), end), Ok(()));
    assert!(check_table_is_true(&whole, &log(&[1]), Offset::new(1)).is_err(), "it was not cut with its log");
    assert!(check_table_is_true(&whole, &log(&[1, 5, 6]), end).is_err(), "and the log has grown again");
    assert_eq!(check_table_is_complete(&whole, &log(&[1, 2, 3, 5])), Ok(()));
    assert!(check_table_is_complete(&table(0, 1).producers, &log(&[1, 2, 3])).is_err());
    let mut tables = Tables::default();
    assert_eq!((tables.on_report(key(), 1, &table(0, 3)), tables.on_report(key(), 2, &table(0, 1))), (Ok(()), Ok(())));
    assert!(tables.on_report(key(), 3, &table(1, 3)).is_err());
}

#[test]
fn tables_that_together_exceed_a_limit_are_noticed() {
    let reports = [table(0, 1), table(0, 1)];
    let check = |producers_bytes_max, ids_bytes_max| {
        check_memory(&reports, ProducerLimits { producers_bytes_max, ids_bytes_max, ..ProducerLimits::default() })
    };
    assert_eq!(check(400, 64), Ok(()));
    assert!(check(300, 64).is_err() && check(400, 63).is_err());
}
