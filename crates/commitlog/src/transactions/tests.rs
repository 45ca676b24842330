//! Transactions in a real log, against a model.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::LeaderEpoch;
use proptest::prelude::*;

use super::*;
use crate::kafka::{KafkaHead, KafkaProducer, KafkaWriter};
use crate::testing::compact;
use crate::{
    BatchBuilder, BatchError, CommitLog, CompactionOptions, EncodedBatch, KafkaRules, KeyRing, LogKeys, LogOptions,
    MasterKey, MemoryVolume, ProducerStamp, ReadError, Rehearsal, Storage, Volume, file_names, small_file,
};

const EPOCH: LeaderEpoch = LeaderEpoch::new(1);

struct Rig {
    storage: Arc<dyn Storage>,
    encryption: bool,
    log: CommitLog,
}

fn stamp(id: u64) -> ProducerStamp {
    ProducerStamp { id, epoch: 3, base_sequence: 0 }
}

impl Rig {
    fn new(encryption: bool) -> Self {
        Self::on(MemoryVolume::new().directory("log"), encryption)
    }

    fn on(storage: Arc<dyn Storage>, encryption: bool) -> Self {
        let compaction = Some(CompactionOptions { dirty_percent_min: 0, ..CompactionOptions::default() });
        let options = LogOptions { segment_bytes_max: 400, compaction, encryption, ..crate::testing::options() };
        let keys = LogKeys {
            ring: KeyRing::new(vec![MasterKey::new("first", &[1; 32]).unwrap()]).unwrap(),
            place: "here".into(),
        };
        let (log, _) = CommitLog::open_with_keys(Arc::clone(&storage), options, Some(keys)).unwrap();
        Self { storage, encryption, log }
    }

    fn reopened(self, between: impl FnOnce(&dyn Storage)) -> Self {
        drop(self.log);
        between(&*self.storage);
        Self::on(self.storage, self.encryption)
    }

    fn write(&mut self, producer: Option<u64>, key: u8) {
        let mut builder = BatchBuilder::new();
        builder.push(Some(&[key]), b"value", &[]).unwrap();
        builder.stamp_with(producer.map(stamp));
        builder.set_transactional(true);
        self.log.append(&mut builder, EPOCH, Timestamp::EPOCH).unwrap();
    }

    fn end(&mut self, producer: u64, commits: bool) {
        self.log.append_marker(stamp(producer), commits, EPOCH, Timestamp::EPOCH).unwrap();
    }

    fn commit_all(&mut self) {
        self.log.sync().unwrap();
        self.log.note_committed(self.log.log_end()).unwrap();
    }

    fn batches(&self) -> Vec<Batch> {
        let mut reader = self.log.view().reader(Offset::ZERO);
        std::iter::from_fn(|| reader.read(Offset::MAX, 1).unwrap().pop()).collect()
    }

    fn read(&self) -> Vec<u64> {
        self.log.view().records(Offset::ZERO).map(|record| record.unwrap().offset.get()).collect()
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Write(Option<u64>, u8),
    End(u64, bool),
    /// Commits all of the log.
    Commit,
    /// Cuts off what is not committed.
    Cut,
    Checkpoint,
    Compact,
    Reopen {
        spoils_file: bool,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => (proptest::option::weighted(0.8, 0..3_u64), 0..4_u8).prop_map(|(producer, key)| Step::Write(producer, key)),
        5 => (0..3_u64, any::<bool>()).prop_map(|(producer, commits)| Step::End(producer, commits)),
        4 => Just(Step::Commit),
        1 => Just(Step::Cut),
        1 => Just(Step::Checkpoint),
        1 => Just(Step::Compact),
        1 => any::<bool>().prop_map(|spoils_file| Step::Reopen { spoils_file }),
    ];
    proptest::collection::vec(step, 0..80)
}

/// The decided end of these committed entries, and the keys of the visible ones by offset.
fn expected(entries: &[Step]) -> (u64, BTreeMap<u64, u8>) {
    let mut visible = BTreeMap::new();
    for (offset, entry) in entries.iter().enumerate() {
        let Step::Write(producer, key) = *entry else { continue };
        let marker = |later: &Step| match *later {
            Step::End(id, commits) if Some(id) == producer => Some(commits),
            _ => None,
        };
        match producer.map_or(Some(true), |_| entries[offset..].iter().find_map(marker)) {
            Some(commits) => visible.extend(commits.then_some((offset as u64, key))),
            None => return (offset as u64, visible),
        }
    }
    (entries.len() as u64, visible)
}

fn check(rig: &mut Rig, committed: &[Step]) {
    let (decided_end, visible) = expected(committed);
    let ends = rig.log.decided_ends(Offset::new(committed.len() as u64));
    let visible_end = visible.last_key_value().map_or(0, |(last, _)| last + 1);
    assert_eq!((ends.decided_end.get(), ends.visible_end.get()), (decided_end, visible_end));
    let read = Vec::from_iter(rig.read().into_iter().filter(|offset| *offset < committed.len() as u64));
    assert!(read.iter().all(|offset| visible.contains_key(offset)), "{read:?} of {visible:?}");
    let newest = BTreeMap::from_iter(visible.iter().map(|(offset, key)| (key, offset)));
    assert!(newest.values().all(|offset| read.contains(offset)), "{read:?} lacks one of {newest:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn readers_get_what_the_markers_say_from_the_file_from_headers_and_from_a_copy(steps in steps(), encryption: bool) {
        let (mut rig, mut entries, mut committed) = (Rig::new(encryption), Vec::new(), 0);
        for step in steps {
            let high_watermark = Offset::new(committed as u64);
            match step {
                Step::Write(producer, key) => rig.write(producer, key),
                Step::End(producer, commits) => rig.end(producer, commits),
                Step::Commit => {
                    rig.commit_all();
                    committed = entries.len();
                }
                Step::Cut => {
                    rig.log.truncate(high_watermark).unwrap();
                    entries.truncate(committed);
                }
                Step::Checkpoint => rig.log.checkpoint(high_watermark).unwrap(),
                Step::Compact => _ = compact(&mut rig.log, high_watermark.get()),
                Step::Reopen { spoils_file: false } => rig = rig.reopened(|_| {}),
                Step::Reopen { spoils_file: true } => rig = rig.reopened(spoil_file),
            }
            entries.extend(Some(step).filter(|step| matches!(step, Step::Write(..) | Step::End(..))));
            check(&mut rig, &entries[..committed]);
        }
        let mut copy = Rig::new(false);
        for batch in rig.batches() { copy.log.append_batches(batch.bytes()).unwrap(); }
        copy.commit_all();
        rig.commit_all();
        assert_eq!(copy.read(), rig.read());
    }
}

#[test]
fn the_offset_of_a_removed_marker_does_not_become_that_of_a_message() {
    let mut rig = Rig::new(false);
    let ends = [Step::End(1, true), Step::End(1, false), Step::End(0, false)];
    let steps = [[Step::Write(None, 0); 3], ends].concat();
    (0..3).for_each(|_| rig.write(None, 0));
    [(1, true), (1, false), (0, false)].into_iter().for_each(|(producer, commits)| rig.end(producer, commits));
    rig.commit_all();
    rig.write(None, 0);
    compact(&mut rig.log, 6).unwrap();
    check(&mut rig.reopened(spoil_file), &steps);
}

fn spoil_file(storage: &dyn Storage) {
    small_file::replace(storage, file_names::TRANSACTIONS, b"no state").unwrap();
}

#[test]
fn compaction_removes_aborted_records_and_all_commit_markers_but_the_newest() {
    let mut rig = Rig::new(false);
    for commits in [true, false, true, true] {
        rig.write(Some(7), 0);
        rig.end(7, commits);
    }
    (1..9).for_each(|key| rig.write(None, key));
    rig.commit_all();
    assert_eq!(compact(&mut rig.log, 16).unwrap().records, 3);
    let markers = rig.batches().into_iter().filter(|batch| batch.role().is_marker());
    assert_eq!(Vec::from_iter(markers.map(|marker| marker.header().base_offset.get())), [3, 7]);
}

#[test]
fn messages_whose_marker_is_damaged_count_as_damaged_until_it_is_repaired() {
    let mut rig = Rig::new(false);
    for commits in [false, true] {
        rig.write(Some(7), 0);
        rig.end(7, commits);
    }
    rig.log.park(Offset::new(4)).unwrap();
    let batches = rig.batches();
    let mut rig = rig.reopened(|storage| {
        spoil_file(storage);
        let name = file_names::log(Offset::ZERO);
        let mut bytes = small_file::read(storage, &name, 1 << 20).unwrap().unwrap();
        bytes[batches[0].bytes().len() + 58] ^= 1;
        small_file::replace(storage, &name, &bytes).unwrap();
    });
    let read = Vec::from_iter(rig.log.view().records(Offset::ZERO));
    assert!(matches!(read[..], [Err(ReadError::Damaged { .. }), Err(ReadError::Damaged { .. }), Ok(_)]), "{read:?}");
    rig.log.set_aside(Offset::new(1)).unwrap().unwrap();
    let mut copy = Rig::new(false);
    for batch in rig.batches() {
        copy.log.append_batches(batch.bytes()).unwrap();
    }
    copy.commit_all();
    assert_eq!(copy.log.view().outcome_of(&batches[0]), BatchOutcome::Unknown, "on a replica that is added now");
    rig.log.miss_set_aside();
    rig.log.repair(Offset::new(1)..Offset::new(2), &[batches[1].bytes().clone()]).unwrap();
    assert_eq!(rig.read(), [2]);
}

#[test]
fn an_abort_behind_damage_holds_when_that_heals_and_takes_no_earlier_transaction() {
    let mut rig = Rig::new(false);
    rig.write(Some(7), 0);
    rig.end(7, true);
    rig.write(Some(7), 1);
    rig.write(None, 2);
    rig.log.park(Offset::new(4)).unwrap();
    let position = rig.batches()[..3].iter().map(|batch| batch.bytes().len()).sum::<usize>() + 58;
    let flip = |storage: &dyn Storage| {
        spoil_file(storage);
        let name = file_names::log(Offset::ZERO);
        let mut bytes = small_file::read(storage, &name, 1 << 20).unwrap().unwrap();
        bytes[position] ^= 1;
        small_file::replace(storage, &name, &bytes).unwrap();
    };
    let mut rig = rig.reopened(flip);
    assert_eq!(rig.log.transaction_of(7), None);
    rig.end(7, false);
    rig.log.park(Offset::new(5)).unwrap();
    let mut rig = rig.reopened(flip);
    assert_eq!(rig.read(), [0, 3]);

    (3..12).for_each(|key| rig.write(None, key));
    rig.commit_all();
    compact(&mut rig.log, 14).unwrap();
    assert_eq!(rig.reopened(spoil_file).read()[..2], [0, 3]);
}

#[test]
fn plain_batches_that_are_not_committed_take_no_memory_each() {
    let mut rig = Rig::new(false);
    rig.write(Some(7), 0);
    rig.end(7, true);
    (0..50).for_each(|key| rig.write(None, key));
    assert_eq!(rig.log.view().shared.transactions.read().as_ref().unwrap().waiting.len(), 3);
    assert_eq!(rig.log.decided_ends(Offset::new(20)), DecidedEnds::at(Offset::new(20)));
    rig.log.truncate(Offset::new(30)).unwrap();
    assert_eq!(rig.log.decided_ends(Offset::new(30)), DecidedEnds::at(Offset::new(30)));
}

#[test]
fn outcomes_need_no_key() {
    let mut rig = Rig::new(true);
    rig.write(Some(7), 0);
    rig.end(7, false);
    rig.commit_all();
    let aborted = &rig.batches()[0];
    assert_eq!(Rehearsal::of(&rig.storage).unwrap().view().outcome_of(aborted), BatchOutcome::Aborted);
}

#[test]
fn a_transaction_is_aborted_whole_after_its_file_is_lost() {
    for (has_checkpoint, later) in [(false, 0), (true, 0), (false, 20)] {
        let mut rig = Rig::new(false);
        rig.write(Some(7), 0);
        (0..later).for_each(|key| rig.write(None, key));
        rig.commit_all();
        if has_checkpoint {
            rig.log.checkpoint(rig.log.log_end()).unwrap();
        }
        let mut rig = rig.reopened(|storage| _ = small_file::remove(storage, file_names::TRANSACTIONS));
        rig.end(7, false);
        rig.commit_all();
        assert_eq!(rig.read(), Vec::from_iter(1..=u64::from(later)));
    }
}

#[test]
fn a_batch_of_kafka_keeps_its_role_until_it_is_made_plain() {
    let mut writer = KafkaWriter::default();
    (0..3).for_each(|delta| writer.push((delta, 5), (None, Some(b"value")), std::iter::empty()));
    let producer = Some(KafkaProducer { id: 7, epoch: 3, base_sequence: 0 });
    let sent = writer.finish(
        0,
        0,
        KafkaHead { is_transactional: true, producer, last_offset_delta: 2, ..KafkaHead::default() },
    );
    let rules =
        KafkaRules { message_bytes_max: 99, needs_keys: false, times: 0..=9, append_time: None, is_copy: false };
    let mut rig = Rig::new(true);
    let checked = EncodedBatch::of_kafka_and_inspect(&sent, &rules, &mut |_, _| {}).unwrap();
    rig.log.append_encoded(checked, EPOCH, Timestamp::EPOCH).unwrap();
    let stored = rig.batches().remove(0);
    for batch in [stored.clone().into_native().unwrap(), stored] {
        let part = batch.part(&(Offset::new(1)..Offset::MAX)).unwrap().unwrap();
        for changed in [part, batch.without(&[Offset::ZERO]).unwrap(), batch.emptied()] {
            assert_eq!(Batch::parse(changed.bytes()).unwrap().role(), BatchRole::Transactional);
            let plain = Batch::parse(changed.into_plain().unwrap().bytes()).unwrap();
            assert!(plain.role() == BatchRole::Plain && !plain.to_kafka().unwrap()[0].head().is_transactional);
        }
    }
}

#[test]
fn markers_and_the_file_keep_their_bytes() {
    let mut rig = Rig::new(false);
    (7..9).for_each(|producer| rig.write(Some(producer), 0));
    rig.end(7, false);
    rig.end(9, true);
    rig.log.park(Offset::new(4)).unwrap();
    let batches = rig.batches();
    assert_eq!(batches[2].bytes()[48..], [0x30, 0, 3, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0]);
    assert_eq!(batches[3].bytes()[48..], [0x30, 2, 3, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    let file = small_file::read(&*rig.storage, file_names::TRANSACTIONS, 1 << 20).unwrap().unwrap();
    let numbers = [0_u64, 4, 0, 1, 8, 3, 1, 1, 0, 0, 1, 2, 1, 7, 2, 0, 0, 0];
    assert_eq!((&file[..4], &file[8..]), (&b"LBT\x01"[..], numbers.map(u64::to_le_bytes).as_flattened()));
    (0..file.len()).for_each(|length| assert_eq!(Transactions::decode(&file[..length]), None));
}

#[test]
fn a_marker_with_records_and_a_transaction_without_a_producer_are_refused() {
    let mut rig = Rig::new(false);
    rig.write(None, 0);
    rig.write(Some(7), 0);
    for (batch, role) in rig.batches().iter().zip([BatchRole::Transactional, BatchRole::Commit]) {
        let mut bytes = batch.bytes().to_vec();
        batch.header().encode_into(&mut bytes, role);
        assert!(matches!(Batch::parse(&bytes.into()), Err(BatchError::Field { field: "flags", .. })));
    }
}
