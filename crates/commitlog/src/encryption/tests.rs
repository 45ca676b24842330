//! Tests of which data can be decrypted where, and that keys and plain text never appear in files.

use bytes::Bytes;
use liftbridge_types::{Codec, Compression, LeaderEpoch, Offset, Timestamp};

use super::*;
use crate::batch::{Batch, BatchBuilder, BatchError};
use crate::commit_log::{CommitLog, Repair};
use crate::compaction::CompactionTotals;
use crate::error::{KeyFileError, OpenError, ReadError};
use crate::file_names;
use crate::options::{CompactionOptions, LogOptions};
use crate::scrub::Scrubbed;
use crate::small_file;
use crate::storage::{FaultyVolume, MemoryVolume, Storage, Volume};
use crate::testing::{append_synced, compact, survey};

fn master(id: &str, byte: u8) -> MasterKey {
    MasterKey::new(id, &[byte; 32]).unwrap()
}

fn keys(place: &str, masters: &[(&str, u8)]) -> LogKeys {
    let masters = masters.iter().map(|(id, byte)| master(id, *byte)).collect();
    LogKeys { ring: KeyRing::new(masters).unwrap(), place: place.into() }
}

fn options() -> LogOptions {
    let compaction = Some(CompactionOptions { dirty_percent_min: 0, ..CompactionOptions::default() });
    LogOptions { encryption: true, compaction, ..crate::testing::options() }
}

fn open(storage: &Arc<dyn Storage>, keys: &LogKeys) -> Result<CommitLog, OpenError> {
    CommitLog::open_with_keys(Arc::clone(storage), options(), Some(keys.clone())).map(|(log, _)| log)
}

fn storage() -> Arc<dyn Storage> {
    MemoryVolume::new().directory("log")
}

/// The content of all files of a directory.
fn content(storage: &dyn Storage) -> Vec<u8> {
    let files = storage.list().unwrap().into_iter();
    files.flat_map(|file| small_file::read(storage, &file.name, u64::MAX).unwrap().unwrap()).collect()
}

fn holds(bytes: &[u8], text: &[u8]) -> bool {
    bytes.windows(text.len()).any(|window| window == text)
}

#[test]
fn an_encrypted_log_is_read_like_any_other_and_shows_nothing() {
    let (storage, keys) = (storage(), keys("a", &[("first", 1)]));
    let mut log = open(&storage, &keys).unwrap();
    append_synced(&mut log, 40);
    assert_eq!(survey(&log), ((0..40).collect(), vec![]));
    assert!(!holds(&content(&*storage), b"value"));
    drop(log);
    let mut log = open(&storage, &keys).unwrap();
    assert_eq!(survey(&log), ((0..40).collect(), vec![]));
    log.truncate(Offset::new(23)).unwrap();
    append_synced(&mut log, 10);
    assert_eq!(survey(&log), ((0..33).collect(), vec![]));
    let keys_left = storage.list().unwrap().iter().filter(|file| file.name.ends_with(".key")).count();
    assert_eq!(keys_left, log.view().shared.segments().len(), "a key goes with its segment");
}

#[test]
fn compaction_keeps_what_is_encrypted_encrypted() {
    let (storage, keys) = (storage(), keys("a", &[("first", 1)]));
    let mut log = open(&storage, &keys).unwrap();
    for number in 0..60_u64 {
        let mut builder = BatchBuilder::new();
        let value = format!("value {:020}", log.log_end());
        builder.push(Some(&[b'a' + u8::try_from(number % 7).unwrap()]), value.as_bytes(), &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
    }
    log.sync().unwrap();
    let totals: CompactionTotals = compact(&mut log, 60).unwrap();
    assert!(totals.records > 20 && totals.damaged_segments == 0, "{totals:?}");
    let (left, damaged) = survey(&log);
    assert_eq!((left.iter().rev().take(7).rev().copied().collect::<Vec<_>>(), damaged), ((53..60).collect(), vec![]));
    drop(log);
    assert_eq!(survey(&open(&storage, &keys).unwrap()).0, left);
    assert!(!holds(&content(&*storage), b"value"));
}

#[test]
fn without_the_right_key_a_log_does_not_open_and_says_which_one_it_takes() {
    let storage = storage();
    let mut log = open(&storage, &keys("a", &[("first", 1)])).unwrap();
    append_synced(&mut log, 3);
    drop(log);
    let refusal = |keys: &LogKeys| match open(&storage, keys) {
        Err(OpenError::Key(KeyFileError::Key { source, .. })) => source,
        other => panic!("{other:?}"),
    };
    let id = || "first".to_owned();
    assert_eq!(refusal(&keys("a", &[])), KeyError::NoMasterKey);
    assert_eq!(refusal(&keys("a", &[("second", 1)])), KeyError::UnknownMasterKey { id: id() });
    assert_eq!(refusal(&keys("a", &[("first", 2)])), KeyError::Refused { id: id() });
    assert_eq!(refusal(&keys("b", &[("first", 1)])), KeyError::Refused { id: id() }, "it was moved");
    assert!(CommitLog::open(Arc::clone(&storage), LogOptions::default()).is_err());
    assert!(open(&storage, &keys("a", &[("first", 1)])).is_ok(), "nothing was changed by trying");
}

#[test]
fn keys_are_wrapped_anew_and_the_old_master_key_can_go() {
    let (storage, keys) = (storage(), keys("a", &[("first", 1)]));
    let mut log = open(&storage, &keys).unwrap();
    append_synced(&mut log, 20);
    keys.ring.replace(vec![master("first", 1), master("second", 2)]).unwrap();
    append_synced(&mut log, 20);
    let in_use = |storage| master_keys_in_use(storage).unwrap().into_keys().collect::<Vec<_>>();
    assert_eq!(in_use(&*storage), ["first", "second"]);
    assert!(keys.rewrap(&*storage).unwrap() > 0);
    assert_eq!(keys.rewrap(&*storage).unwrap(), 0);
    assert_eq!(in_use(&*storage), ["second"]);
    append_synced(&mut log, 1);
    drop(log);
    keys.ring.replace(vec![master("second", 2)]).unwrap();
    assert_eq!(survey(&open(&storage, &keys).unwrap()), ((0..41).collect(), vec![]));
}

#[test]
fn a_name_means_one_key_for_as_long_as_it_is_there() {
    let id = || "first".to_owned();
    let twice = vec![master("first", 1), master("second", 2), master("first", 3)];
    assert_eq!(KeyRing::new(twice.clone()).unwrap_err(), KeyNameTaken::Twice { id: id() });
    let again = vec![master("first", 1), master("second", 2), master("first", 1)];
    let ring = KeyRing::new(again).unwrap();
    assert_eq!(ring.ids(), ["second", "first"], "the same key twice is one key");

    assert_eq!(ring.replace(twice), Err(KeyNameTaken::Twice { id: id() }));
    let changed = vec![master("first", 3), master("third", 3)];
    assert_eq!(ring.replace(changed.clone()), Err(KeyNameTaken::InUse { id: id() }));
    assert_eq!(ring.ids(), ["second", "first"], "the former keys stay");
    ring.replace(vec![master("second", 2)]).unwrap();
    ring.replace(changed).unwrap();
}

#[test]
fn k1_a_key_file_survives_the_loss_of_one_copy() {
    let volume = FaultyVolume::new(1);
    let (storage, keys) = (volume.directory("log"), keys("a", &[("first", 1)]));
    let mut log = open(&storage, &keys).unwrap();
    append_synced(&mut log, 1);
    drop(log);
    let path = format!("log/{}", file_names::key(Offset::ZERO));
    for copy in [0, 4096] {
        volume.flip_bit(&path, copy + 20, 1).unwrap();
        let (log, report) = CommitLog::open_with_keys(Arc::clone(&storage), options(), Some(keys.clone())).unwrap();
        assert_eq!((survey(&log), &report.damaged), ((vec![0], vec![]), &vec![]), "the other copy is as good");
        assert!(report.rebuilt.contains(&file_names::key(Offset::ZERO)), "and makes it anew: {report:?}");
    }
}

/// A power cut or a mistake of the operator can leave a key file empty or short, or remove it.
#[test]
fn k2_a_lost_key_costs_its_segment_and_nothing_else_and_another_replica_has_what_was_there() {
    for bytes in [Some(0), Some(50), None] {
        let (storage, keys) = (storage(), keys("a", &[("first", 1)]));
        let mut log = open(&storage, &keys).unwrap();
        append_synced(&mut log, 40);
        let mut reader = log.view().reader(Offset::ZERO);
        let mut good: Vec<Bytes> = Vec::new();
        while good.len() < 40 {
            good.extend(reader.read(Offset::MAX, 100_000).unwrap().iter().map(|batch| batch.bytes().clone()));
        }
        let lost = log.view().shared.segments()[1].clone();
        log.park(log.log_end()).unwrap();
        drop(log);
        let name = file_names::key(lost.base());
        match bytes {
            Some(bytes) => storage.open(&name).unwrap().truncate(bytes).unwrap(),
            None => storage.remove(&name).unwrap(),
        }
        let (mut log, report) = CommitLog::open_with_keys(Arc::clone(&storage), options(), Some(keys.clone())).unwrap();
        let offsets = lost.base()..lost.end();
        // A missing key file is noticed only when the records that need it are read.
        assert_eq!(report.damaged, bytes.map(|_| offsets.clone()).into_iter().collect::<Vec<_>>());
        let (left, damaged) = survey(&log);
        assert_eq!(left, (0..40).filter(|offset| !offsets.contains(&Offset::new(*offset))).collect::<Vec<_>>());
        assert!(!damaged.is_empty());
        assert!(keys.rewrap(&*storage).is_ok() && master_keys_in_use(&*storage).is_ok());

        let mut next = offsets.start;
        while next < offsets.end {
            let from = usize::try_from(next.get()).unwrap();
            let repaired = log.repair(next..offsets.end, &good[from..]).unwrap();
            let Repair::Whole(whole) = repaired else { panic!("{repaired:?}") };
            assert!(whole.end > next);
            next = whole.end;
        }
        append_synced(&mut log, 1);
        drop(log);
        assert_eq!(survey(&open(&storage, &keys).unwrap()), ((0..41).collect(), vec![]));
        assert!(!holds(&content(&*storage), b"value"), "what came back is encrypted again");
    }
}

#[test]
fn a_lost_key_does_not_hide_that_the_next_file_is_gone() {
    let storage = storage();
    let keys = keys("a", &[("first", 1)]);
    let mut log = open(&storage, &keys).unwrap();
    append_synced(&mut log, 40);
    log.park(log.log_end()).unwrap();
    let segments = log.view().shared.segments();
    drop(log);
    storage.open(&file_names::key(segments[0].base())).unwrap().truncate(0).unwrap();
    storage.remove(segments[1].log_name()).unwrap();

    let first_left = segments[2].base().get();
    assert_eq!(survey(&open(&storage, &keys).unwrap()), ((first_left..40).collect(), (0..first_left).collect()));
}

#[test]
fn a_key_that_rots_while_it_is_in_use_is_found_and_made_anew() {
    let volume = FaultyVolume::new(1);
    let (storage, keys) = (volume.directory("log"), keys("a", &[("first", 1)]));
    let mut log = open(&storage, &keys).unwrap();
    append_synced(&mut log, 40);
    let found = |log: &CommitLog| {
        let mut found = Vec::new();
        let scrubbed = log.view().scrub(log.log_end(), |scrubbed| {
            found.extend(match scrubbed {
                Scrubbed::DamagedKey { file } => Some(file),
                Scrubbed::Damaged { .. } => panic!("{scrubbed:?}"),
                Scrubbed::File | Scrubbed::Bytes(_) => None,
            });
            std::ops::ControlFlow::Continue(())
        });
        scrubbed.unwrap();
        found
    };
    assert_eq!(found(&log), Vec::<String>::new());
    let names: Vec<String> = log.view().shared.segments().iter().map(|one| file_names::key(one.base())).collect();
    volume.flip_bit(&format!("log/{}", names[0]), 20, 1).unwrap();
    storage.open(&names[2]).unwrap().truncate(0).unwrap();
    assert_eq!(found(&log), [names[0].clone(), names[2].clone()]);
    assert_eq!(log.mend_keys().unwrap(), 2);
    assert_eq!((found(&log), log.mend_keys().unwrap()), (vec![], 0));
    drop(log);
    assert_eq!(survey(&open(&storage, &keys).unwrap()), ((0..40).collect(), vec![]));
}

/// A batch that was written at another offset, or without the key, has matching checksums but cannot be decrypted.
#[test]
fn a_batch_that_was_moved_or_changed_with_good_checksums_is_damage() {
    let mut builder = BatchBuilder::new();
    builder.push(Some(b"key"), b"some value", &[]).unwrap();
    let key = data_key::DataKey::new(&[7; 32]);
    let mut seal = |offset: u64| {
        let (header, bytes) = builder.seal(
            Offset::new(offset),
            LeaderEpoch::new(1),
            Timestamp::EPOCH,
            crate::batch::Watermarks::default(),
        );
        let mut sealed = Vec::new();
        key.seal(&header, bytes, &mut sealed).unwrap();
        (Bytes::copy_from_slice(bytes), Batch::verify(&sealed.into()).unwrap())
    };
    let ((plain, sealed), (_, other)) = (seal(5), seal(6));
    assert_eq!(key.open(&sealed).unwrap().bytes(), &plain);
    assert_eq!(Batch::parse(sealed.bytes()), Err(BatchError::Encrypted));
    assert_eq!(sealed.records().collect::<Vec<_>>(), [Err(BatchError::Encrypted)]);
    let moved = crate::batch::BatchHeader { base_offset: Offset::new(6), ..*sealed.header() };
    let mut bytes = sealed.bytes().to_vec();
    moved.encode_into(&mut bytes, crate::BatchRole::Plain);
    let moved = Batch::verify(&bytes.into()).unwrap();
    assert_eq!(moved.header(), other.header());
    assert_eq!(key.open(&moved), Err(BatchError::Forged));
    assert_eq!(data_key::DataKey::new(&[8; 32]).open(&sealed), Err(BatchError::Forged));
}

#[test]
fn a_batch_that_does_not_open_is_damage_that_is_repaired() {
    let (storage, keys) = (storage(), keys("a", &[("first", 1)]));
    let mut log = open(&storage, &keys).unwrap();
    append_synced(&mut log, 5);
    let good = log.view().reader(Offset::ZERO).read(Offset::MAX, 10_000).unwrap();
    let file = storage.open(&file_names::log(Offset::ZERO)).unwrap();
    let mut stored = vec![0; usize::try_from(file.bytes().unwrap()).unwrap()];
    file.read_at(&mut stored, 0).unwrap();
    let first = Batch::verify(&Bytes::copy_from_slice(&stored)).unwrap();
    let last = crate::batch::HEADER_BYTES + 20;
    stored[last] ^= 1;
    first.header().encode_into(&mut stored[..first.bytes().len()], crate::BatchRole::Plain);
    file.truncate(0).unwrap();
    file.append(0, &mut [std::io::IoSlice::new(&stored)]).unwrap();
    let found = log.view().reader(Offset::ZERO).read(Offset::MAX, 10_000);
    let Err(ReadError::Damaged { offsets, .. }) = found else { panic!("{found:?}") };
    assert_eq!(offsets, Offset::ZERO..Offset::new(1));
    let bytes: Vec<Bytes> = good.iter().map(|batch| batch.bytes().clone()).collect();
    log.repair(offsets, &bytes[..1]).unwrap();
    assert_eq!(survey(&log), ((0..5).collect(), vec![]));
}

#[test]
fn a_power_cut_at_any_operation_loses_no_key_of_what_is_durable() {
    let keys = keys("a", &[("first", 1)]);
    for after in 0..80 {
        let volume = FaultyVolume::new(after);
        let storage = volume.directory("log");
        volume.cut_power(Some(after));
        let mut durable = 0;
        if let Ok(mut log) = open(&storage, &keys) {
            for _ in 0..12 {
                crate::testing::append(&mut log, 1);
                durable = log.sync().map_or(durable, Offset::get);
            }
        }
        volume.crash();
        let log = open(&volume.directory("log"), &keys).unwrap();
        let (found, damaged) = survey(&log);
        assert!(found.len() as u64 >= durable && damaged.is_empty(), "after {after}: {found:?}, {damaged:?}");
    }
}

#[test]
fn a_whole_file_opens_only_in_its_place() {
    let ring = keys("", &[("first", 1)]).ring;
    let sealed = ring.seal_file("raft/1", b"state").unwrap();
    assert!(!holds(&sealed, b"state"));
    assert_eq!(ring.open_file("raft/1", &sealed).unwrap(), b"state");
    assert!(matches!(ring.open_file("raft/2", &sealed), Err(KeyError::Refused { .. })));
    for at in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[at] ^= 1;
        assert!(ring.open_file("raft/1", &changed).is_err(), "byte {at}");
    }
}

#[test]
fn no_key_shows_in_what_is_printed() {
    let master = master("first", 0xab);
    let printed = format!(
        "{master:?} {:?} {:?}",
        KeyRing::new(vec![master.clone()]).unwrap(),
        data_key::DataKey::new(&[0xab; 32])
    );
    assert_eq!(printed.matches("***").count(), 3);
    assert!(!printed.contains("ab") && !printed.contains("171"), "{printed}");
    assert_eq!(MasterKey::new("a", &[1; 24]).unwrap_err().to_string(), "invalid AES key size; want 16 or 32, got 24");
    assert_eq!(MasterKey::new("a b", &[1; 16]).unwrap_err(), InvalidMasterKey::Id);
}

#[test]
fn compressed_batches_are_encrypted_too() {
    let (storage, keys) = (storage(), keys("a", &[("first", 1)]));
    let options = LogOptions { compression: Compression::of(Codec::Zstd).into(), ..options() };
    let (mut log, _) = CommitLog::open_with_keys(Arc::clone(&storage), options, Some(keys.clone())).unwrap();
    let mut builder = BatchBuilder::new();
    (0..50).for_each(|_| builder.push(None, b"the same again", &[]).unwrap());
    log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
    let batches = log.view().reader(Offset::ZERO).read(Offset::MAX, 10_000).unwrap();
    assert_eq!((batches[0].header().codec, batches[0].records().filter(Result::is_ok).count()), (Codec::Zstd, 50));
    assert!(log.size_bytes() < 500, "{} bytes", log.size_bytes());
}
