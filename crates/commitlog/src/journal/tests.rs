//! Logs that share a journal on a volume that fails. One script of appends, syncs, cuts and settlings runs with a power
//! cut and with an error at each of its operations, and random scripts run with random faults.

mod ring;

use std::io::ErrorKind;

use liftbridge_types::{LeaderEpoch, Offset, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::batch::BatchBuilder;
use crate::commit_log::CommitLog;
use crate::options::LogOptions;
use crate::reader::LogView;
use crate::rehearsal::Rehearsal;
use crate::storage::{DiskVolume, FaultyVolume};
use crate::testing::options;

const DIRECTORIES: [&str; 3] = ["logs/a", "logs/b", "logs/c"];

/// One thing that a server does. The number is that of a log.
#[derive(Clone, Copy, Debug)]
enum Step {
    Append(usize),
    /// Adds the sync that is due to the journal.
    Add(usize),
    /// Runs the sync that was added.
    Finish(usize),
    /// Syncs the log's own file.
    Sync(usize),
    /// Cuts the newest batch off, or half of it.
    Cut(usize, u64),
    Park(usize),
    Settle,
    Maintain,
    /// Makes the journal a ring, in which each file takes two rounds.
    UseRing,
    /// Ends the process and begins another one. The machine keeps running.
    Restart,
}

/// A log, and what it has promised.
#[derive(Debug, Default)]
struct Writer {
    /// `None` after a failure.
    log: Option<CommitLog>,
    added: Option<(PendingSync, Option<JournaledSync>)>,
    /// The value at each offset.
    written: Vec<String>,
    /// What was written before an opening found less. After a failed sync the log cuts its file, and that cut is
    /// durable only with the next append. Until then a crash may bring the records back.
    written_before: Vec<Vec<String>>,
    /// How many records were reported as durable.
    promised: usize,
    /// Whether `written` is certain to be all records. After a failure it is not.
    is_exact: bool,
}

struct Server {
    volume: FaultyVolume,
    journal: Option<Arc<Journal>>,
    writers: [Writer; 3],
    appends: u64,
    round_share_bytes: u64,
}

fn values(view: &LogView) -> Vec<String> {
    let mut found = Vec::new();
    let mut reader = view.reader(Offset::ZERO);
    while let Some(batches) = Some(reader.read(Offset::MAX, 4096).unwrap()).filter(|batches| !batches.is_empty()) {
        let records = batches.iter().flat_map(|batch| batch.records());
        found.extend(records.map(|record| String::from_utf8(record.unwrap().value.to_vec()).unwrap()));
    }
    found
}

impl Server {
    fn new(seed: u64) -> Self {
        Self::with_share(seed, JournalOptions::default().round_share_bytes)
    }

    fn with_share(seed: u64, round_share_bytes: u64) -> Self {
        let volume = FaultyVolume::new(seed);
        let mut server = Self { volume, journal: None, writers: Default::default(), appends: 0, round_share_bytes };
        server.start();
        server.writers.iter_mut().for_each(|writer| writer.is_exact = true);
        server
    }

    fn start(&mut self) {
        self.journal = None;
        self.writers.iter_mut().for_each(|writer| (writer.log, writer.added) = (None, None));
        let sizes =
            JournalOptions { log_sync_bytes: 500, round_share_bytes: self.round_share_bytes, ..Default::default() };
        self.journal = Journal::open(Arc::new(self.volume.clone()), sizes).ok();
        for (writer, directory) in self.writers.iter_mut().zip(DIRECTORIES) {
            // One log keeps no batches in memory, so that its entries are read back.
            let options = LogOptions { tail_bytes_max: if directory == "logs/c" { 0 } else { 1024 }, ..options() };
            let opened =
                self.journal.as_ref().and_then(|journal| CommitLog::open(journal.directory(directory), options).ok());
            writer.log = opened.map(|(log, _)| log);
            if let Some(log) = &writer.log {
                let end = usize::try_from(log.log_end().get()).unwrap();
                assert!(end >= writer.promised, "{directory} ends at {end}, and {} were durable", writer.promised);
                if writer.is_exact {
                    writer.written_before.clear();
                }
                writer.written_before.push(writer.written.clone());
                writer.written.truncate(end);
            }
        }
    }

    fn run(&mut self, steps: &[Step]) {
        steps.iter().for_each(|step| self.step(*step));
    }

    fn step(&mut self, step: Step) {
        let number = match step {
            Step::Settle => return drop(self.journal.as_ref().map(|journal| journal.settle())),
            Step::Maintain => return drop(self.journal.as_ref().map(|journal| journal.maintain())),
            Step::UseRing => return self.journal.iter().for_each(|journal| journal.use_ring(ring::RING_BYTES)),
            Step::Restart => return self.start(),
            Step::Append(n) | Step::Add(n) | Step::Finish(n) | Step::Sync(n) | Step::Cut(n, _) | Step::Park(n) => n,
        };
        let (Some(journal), Writer { log: Some(log), added, written, written_before, promised, is_exact }) =
            (&self.journal, &mut self.writers[number])
        else {
            return;
        };
        let is_well = match step {
            Step::Append(_) => {
                self.appends += 1;
                let (value, mut batch) = (format!("{:090}", self.appends), BatchBuilder::new());
                for _ in 0..2 {
                    batch.push(None, value.as_bytes(), &[]).unwrap();
                    written.push(value.clone());
                }
                log.append(&mut batch, LeaderEpoch::new(1), Timestamp::EPOCH)
                    .inspect(|_| written_before.clear())
                    .is_ok()
            }
            Step::Add(_) if added.is_none() => {
                let with_entry = |sync| (journal.add(DIRECTORIES[number], &sync), sync);
                *added = log.prepare_sync().unwrap().map(with_entry).map(|(journaled, sync)| (sync, journaled));
                true
            }
            Step::Finish(_) => added.take().is_none_or(|(sync, journaled)| {
                log.finish_sync(&sync, journaled.map_or_else(|| sync.run(), |journaled| journaled.run())).is_ok()
            }),
            Step::Sync(_) => log.sync().is_ok(),
            Step::Cut(_, count) => {
                let end = log.log_end().get().saturating_sub(count);
                *promised = (*promised).min(usize::try_from(end).unwrap());
                log.truncate(Offset::new(end)).inspect(|()| written.truncate(usize::try_from(end).unwrap())).is_ok()
            }
            Step::Park(_) => log.park(Offset::ZERO).inspect(|()| journal.release(DIRECTORIES[number])).is_ok(),
            Step::Add(_) | Step::Settle | Step::Maintain | Step::UseRing | Step::Restart => true,
        };
        if is_well {
            *promised = (*promised).max(usize::try_from(log.durable_end().get()).unwrap());
        } else {
            *is_exact = false;
            self.writers[number].log = None;
        }
    }

    /// Cuts the power, starts again, and checks that each log has what it promised and nothing that was cut off.
    fn crash_and_check(&mut self, case: &str) {
        self.volume.crash();
        let content = JournalContent::read(&self.volume).unwrap();
        let rehearse = |path| Rehearsal::of(&content.applied_to(path, self.volume.directory(path))).unwrap();
        let rehearsed = DIRECTORIES.map(|path| values(&rehearse(path).view()));
        self.start();
        for (writer, rehearsed) in self.writers.iter().zip(rehearsed) {
            let found = values(&writer.log.as_ref().expect(case).view());
            let written = &writer.written_before;
            assert!(written.iter().any(|one| one.starts_with(&found)), "{case}: {found:?} begins none of {written:?}");
            assert_eq!(found, rehearsed, "{case}: offline tools see what the start finds");
        }
        // A log that was cut to nothing may have no file left.
        let journal = self.journal.as_ref().expect(case);
        if journal.give_up_missing(|_| false) {
            journal.settle().unwrap();
        }
        assert_eq!(self.journal_files(), 0, "{case}: the start empties the journal");
    }

    fn journal_files(&self) -> usize {
        let files = stored::list(&*self.volume.directory(JOURNAL_DIRECTORY)).unwrap();
        files.in_use.len() + files.spares.len()
    }
}

/// So many small rounds that the last ones overwrite zeros.
fn over_zeros() -> Vec<Step> {
    [Step::Append(0), Step::Add(0), Step::Finish(0)].repeat(10)
}

/// Rounds with one and with several logs, new segments, cuts of bytes that have entries, parking and settling.
fn script() -> Vec<Step> {
    use Step::{Add, Append, Cut, Finish, Maintain, Park, Restart, Settle, Sync, UseRing};
    let round = [Append(0), Add(0), Append(1), Add(1), Append(0), Append(2), Add(2), Finish(1), Finish(0), Finish(2)];
    let rare = [
        &over_zeros()[..],
        &[Cut(0, 2), Append(1), Add(1), Cut(1, 1), Finish(1)],
        &[Park(2), Append(2), Settle, Sync(2)],
        &[Restart],
        &[Append(0), Add(0), Settle, Sync(0), Finish(0)],
        &[Cut(2, 100)],
        &[UseRing, Maintain],
        &[Cut(0, 2)],
        &[Park(1), Maintain],
        &[Maintain],
        &[Maintain],
        &[Cut(1, 1)],
        &[],
        &[],
        &[],
    ];
    rare.iter().flat_map(|rare| round.iter().chain(*rare).copied()).collect()
}

/// The numbers of the script's operations, counted from the end of the first start.
fn operations() -> std::ops::Range<u64> {
    let mut server = Server::new(0);
    let before = server.volume.operation_count();
    server.run(&script());
    assert!(server.writers.iter().all(|writer| writer.is_exact && writer.promised > 0));
    0..server.volume.operation_count() - before
}

#[test]
fn a_power_cut_at_any_operation_loses_nothing_durable() {
    for after in operations() {
        let mut server = Server::new(after);
        server.volume.cut_power(Some(after));
        server.run(&script());
        server.crash_and_check(&format!("power cut after {after}"));
    }
}

#[test]
fn an_error_at_any_operation_loses_nothing_durable() {
    for after in operations() {
        let mut server = Server::new(after);
        server.volume.fail_operation(after, if after % 3 == 0 { ErrorKind::StorageFull } else { ErrorKind::Other });
        server.run(&script());
        server.crash_and_check(&format!("error after {after}"));
    }
}

#[test]
fn a_power_cut_at_any_operation_of_the_start_loses_nothing_either() {
    for after in 0..60 {
        let mut server = Server::new(after);
        server.run(&script());
        server.volume.crash();
        server.volume.cut_power(Some(after));
        server.start();
        server.crash_and_check(&format!("second power cut after {after}"));
    }
}

fn step() -> impl Strategy<Value = Step> {
    (0..25, 0..3_usize, 1..4_u64).prop_map(|(kind, log, count)| match kind {
        0..6 => Step::Append(log),
        6..11 => Step::Add(log),
        11..15 => Step::Finish(log),
        15 => Step::Sync(log),
        16 => Step::Cut(log, count),
        17 => Step::Park(log),
        18 => Step::Settle,
        19..22 => Step::Maintain,
        22..24 => Step::UseRing,
        _ => Step::Restart,
    })
}

proptest! {
    #[test]
    fn no_order_of_steps_and_failed_syncs_loses_anything_durable(
        seed: u64,
        round_share_bytes in prop::sample::select(vec![1, u64::MAX]),
        phases in prop::collection::vec((prop::collection::vec(step(), 0..25), prop::bool::weighted(0.25)), 1..6),
    ) {
        let mut server = Server::with_share(seed, round_share_bytes);
        for (steps, syncs_fail) in phases {
            server.volume.fail_syncs(syncs_fail.then_some(ErrorKind::Other));
            server.run(&steps);
        }
        server.volume.fail_syncs(None);
        server.crash_and_check("random steps");
    }
}

/// One record pair in each log, made durable by one round.
fn server_with_one_round() -> Server {
    let mut server = Server::new(1);
    server.run(&[0, 1, 2].map(Step::Append));
    server.run(&[0, 1, 2].map(Step::Add));
    server.run(&[0, 1, 2].map(Step::Finish));
    server
}

#[test]
fn one_write_and_one_sync_make_a_round_durable() {
    let mut server = server_with_one_round();
    // A log that keeps no batches in memory has to read them back.
    for writer in &mut server.writers {
        writer.log.as_mut().unwrap().set_options(LogOptions { tail_bytes_max: 1024, ..options() });
    }
    server.run(&[0, 1, 2].map(Step::Append));
    let before = server.volume.operation_count();
    server.run(&[0, 1, 2].map(Step::Add));
    server.run(&[0, 1, 2].map(Step::Finish));
    assert_eq!(server.volume.operation_count() - before, 2);
    assert_eq!(server.writers.each_ref().map(|writer| writer.promised), [4; 3]);
    let own_bytes = |path| server.volume.synced(path).directory(path).list().unwrap()[0].bytes;
    assert_eq!(DIRECTORIES.map(own_bytes), [0; 3], "no log has synced its own file");
}

#[test]
fn a_log_whose_entries_cannot_be_written_back_stays_closed_and_the_others_open() {
    let data = tempfile::tempdir().unwrap();
    let volume = Arc::new(DiskVolume::new(data.path()));
    let journal = Journal::open(volume.clone(), JournalOptions::default()).unwrap();
    for directory in ["a", "b"] {
        let (mut log, _) = CommitLog::open(journal.directory(directory), options()).unwrap();
        crate::testing::append(&mut log, 1);
        journal.add(directory, &log.prepare_sync().unwrap().unwrap()).unwrap().run().unwrap();
        // What a power cut may leave of a file that was never synced.
        std::fs::write(data.path().join(directory).join("00000000000000000000.log"), b"").unwrap();
    }
    drop(journal);
    // The directory is a link to another disk, which is not mounted.
    let (link, disk, away) = (data.path().join("a"), data.path().join("disk"), data.path().join("away"));
    std::fs::rename(&link, &away).unwrap();
    std::os::unix::fs::symlink(&disk, &link).unwrap();

    let journal = Journal::open(volume, JournalOptions::default()).unwrap();
    let log_end =
        |directory| CommitLog::open(journal.directory(directory), options()).map(|(log, _)| log.log_end().get());
    assert!(log_end("a").is_err());
    assert_eq!((log_end("b").unwrap(), journal.covers("a"), journal.covers("b")), (1, true, false));
    std::fs::rename(&away, &disk).unwrap();
    assert_eq!((log_end("a").unwrap(), journal.covers("a")), (1, false));
}

#[test]
fn a_journal_that_cannot_be_written_has_logs_sync_themselves_until_it_is_settled() {
    let mut server = server_with_one_round();
    server.run(&[Step::Append(0), Step::Add(0)]);
    server.volume.fail_operation(0, ErrorKind::StorageFull);
    server.run(&[Step::Finish(0), Step::Append(1), Step::Add(1)]);
    assert_eq!(server.writers[0].promised, 4);
    assert!(matches!(server.writers[1].added, Some((_, None))));
    let journal = server.journal.clone().unwrap();
    assert!(journal.is_due() && journal.settle().unwrap_err().is_disk_full());
    assert!(!journal.is_due() && server.journal_files() == 0);
}

#[test]
fn a_large_sync_and_a_full_journal_take_no_entry() {
    let volume = Arc::new(FaultyVolume::new(1));
    let journal =
        Journal::open(volume, JournalOptions { entry_bytes_max: 150, settle_bytes: 150, ..JournalOptions::default() })
            .unwrap();
    let (mut log, _) = CommitLog::open(journal.directory("a"), options()).unwrap();
    let mut is_taken = |batch_count| {
        (0..batch_count).for_each(|_| crate::testing::append(&mut log, 1));
        let journaled = journal.add("a", &log.prepare_sync().unwrap().unwrap());
        log.sync().unwrap();
        journaled.is_some()
    };
    assert_eq!([2, 1, 1, 1, 1].map(&mut is_taken), [false, true, true, true, false]);
    assert!(journal.is_due());
    journal.settle().unwrap();
    assert!(is_taken(1));
}

#[test]
fn a_journal_of_a_newer_version_is_refused_and_stays() {
    let server = server_with_one_round();
    let name = stored::name(stored::list(&*server.volume.directory(JOURNAL_DIRECTORY)).unwrap().in_use[0]);
    // Version 3, and the checksum that belongs to it.
    [3, 4]
        .into_iter()
        .for_each(|byte| server.volume.flip_bit(&paths::path_of(JOURNAL_DIRECTORY, &name), byte, 1).unwrap());
    let refusal = Journal::open(Arc::new(server.volume.clone()), JournalOptions::default()).unwrap_err();
    assert!(refusal.to_string().contains("it has format 3, and this version reads up to format 2"), "{refusal}");
    assert_eq!(server.journal_files(), 1);
}

#[test]
fn the_entries_of_a_missing_log_wait_until_it_is_back_or_begins_anew_or_is_given_up() {
    let mut server = server_with_one_round();
    let volume = server.volume.clone();
    volume.crash();
    // Their disk is not mounted, and the directories are empty.
    volume.rename_directory("logs", "unmounted").unwrap();
    server.writers = Default::default();
    server.start();
    server.start();
    let journal = server.journal.clone().unwrap();
    assert_eq!(DIRECTORIES.map(|directory| journal.covers(directory)), [true; 3]);

    volume.rename_directory("unmounted/a", "logs/a").unwrap();
    let (back, _) = CommitLog::open(journal.directory("logs/a"), options()).unwrap();
    assert_eq!(back.log_end().get(), 2);
    server.run(&[Step::Append(1), Step::Sync(1)]);
    assert_eq!(DIRECTORIES.map(|directory| journal.covers(directory)), [false, false, true]);
    assert!(journal.give_up_missing(|directory| directory != "logs/c"));
    journal.settle().unwrap();
    assert_eq!(server.journal_files(), 0);
    volume.crash();
    server.start();
    assert_eq!(values(&server.writers[1].log.as_ref().unwrap().view()), server.writers[1].written);
}

#[test]
fn a_sync_that_succeeded_counts_for_nothing_after_a_later_one_has_cut_its_records_off() {
    let mut server = Server::new(1);
    server.run(&[Step::Append(0), Step::Add(0)]);
    let (sync, journaled) = server.writers[0].added.take().unwrap();
    let outcome = journaled.unwrap().run();
    let log = server.writers[0].log.as_mut().unwrap();
    server.volume.fail_operation(0, ErrorKind::Other);
    assert!(outcome.is_ok() && log.sync().is_err());
    assert!(log.finish_sync(&sync, outcome).is_err());
    assert_eq!(log.durable_end(), Offset::ZERO);
}

#[test]
fn the_journal_is_due_when_it_keeps_a_removed_segment_open() {
    let mut server = server_with_one_round();
    let (journal, log) = (server.journal.as_ref().unwrap(), server.writers[0].log.as_mut().unwrap());
    assert!(!journal.is_due());
    log.trim(log.log_end(), log.log_end()).unwrap();
    assert!(journal.is_due());
    journal.settle().unwrap();
    assert!(!journal.is_due());
}

#[test]
fn small_rounds_overwrite_zeros_so_that_their_file_does_not_grow() {
    let mut server = Server::new(0);
    let bytes = |server: &Server| server.volume.directory(JOURNAL_DIRECTORY).list().unwrap()[0].bytes;
    server.run(&over_zeros());
    let before = bytes(&server);
    server.run(&over_zeros());
    assert_eq!(bytes(&server), before);
    server.crash_and_check("zeros behind the last round");
}

#[test]
fn several_threads_settle_every_file_although_one_sync_fails() {
    for seed in 0..8 {
        let (volume, directories) = (FaultyVolume::new(seed), Vec::from_iter((0..100).map(|n| format!("logs/{n}"))));
        let four: SideBySide = |_, work| std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(work))));
        let journal = Journal::open_with_threads(Arc::new(volume.clone()), JournalOptions::default(), four).unwrap();
        for directory in &directories {
            let (mut log, _) = CommitLog::open(journal.directory(directory), options()).unwrap();
            crate::testing::append(&mut log, 1);
            journal.add(directory, &log.prepare_sync().unwrap().unwrap()).unwrap().run().unwrap();
        }
        volume.fail_operation(10 * seed, ErrorKind::Other);
        journal.settle().unwrap();
        volume.crash();
        assert!(volume.directory(JOURNAL_DIRECTORY).list().unwrap().is_empty());
        for directory in &directories {
            assert_eq!(CommitLog::open(volume.directory(directory), options()).unwrap().0.log_end(), Offset::new(1));
        }
    }
}
