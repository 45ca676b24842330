//! A journal whose files are used again.

use super::Step::{Add, Append, Cut, Finish, Maintain, Park, Settle, Sync, UseRing};
use super::*;

pub(super) const RING_BYTES: u64 = 48 * 1024;
const ROUND: [Step; 4] = [Append(0), Add(0), Finish(0), Maintain];

fn ring(seed: u64) -> Server {
    let mut server = Server::new(seed);
    server.step(UseRing);
    server
}

#[test]
fn the_ring_stays_small_and_settling_leaves_no_old_message() {
    let mut server = ring(1);
    server.run(&ROUND.repeat(30));
    let files = stored::list(&*server.volume.directory(JOURNAL_DIRECTORY)).unwrap();
    assert!(files.spares.iter().any(|number| *number > 10) && server.journal_files() <= 3);
    server.step(Settle);
    assert_eq!(server.journal_files(), 0);
}

#[test]
fn a_reused_file_does_not_bring_back_records_that_were_cut_off() {
    for seed in 0..100 {
        let mut server = ring(seed);
        server.run(&ROUND.repeat(2));
        server.run(&[Cut(0, 2), Append(0), Sync(0), Append(1), Add(1)]);
        assert_eq!(stored::list(&*server.volume.directory(JOURNAL_DIRECTORY)).unwrap().spares.len(), 1);
        server.volume.cut_power(Some(seed % 10));
        server.step(Finish(1));
        server.crash_and_check("the second round of the file is old");
    }
}

#[test]
fn a_full_ring_takes_no_entry_and_all_its_files_are_replayed() {
    let mut server = ring(1);
    server.run(&ROUND[..3].repeat(12));
    server.run(&[Append(1), Add(1)]);
    assert!(matches!(server.writers[1].added, Some((_, None))));
    assert_eq!(server.journal_files(), 6);
    server.crash_and_check("a full ring");
}

#[test]
fn a_parked_log_costs_one_sync_and_the_other_logs_none() {
    let mut server = server_with_one_round();
    server.step(Park(0));
    let before = server.volume.operation_count();
    server.step(Maintain);
    assert_eq!(server.volume.operation_count() - before, 1);
    assert!(server.journal.as_ref().unwrap().has_unsynced_logs());
    server.run(&[Park(1), Park(2), Maintain]);
    assert!(!server.journal.as_ref().unwrap().has_unsynced_logs());
}

/// Takes one file at a time, and notes for each step whether it was urgent.
#[derive(Default)]
struct Urgencies(Vec<bool>);

impl Pacing for Urgencies {
    fn next_step(&mut self, is_urgent: &dyn Fn() -> bool) -> StepSize {
        self.0.push(is_urgent());
        StepSize::OneFile
    }
}

#[test]
fn a_paced_settling_takes_a_step_for_each_file_and_is_urgent_in_a_full_ring() {
    for (round_count, is_urgent) in [(1, false), (8, true)] {
        let mut server = ring(1);
        server.run(&[Append(1), Add(1), Finish(1)]);
        server.run(&ROUND[..3].repeat(round_count));
        let log_files = |directory| server.volume.directory(directory).list().unwrap().into_iter();
        let log_count = DIRECTORIES.into_iter().flat_map(log_files).filter(|file| file.name.contains(".log")).count();
        let file_count = log_count + server.journal_files();
        let mut steps = Urgencies::default();
        server.journal.as_ref().unwrap().settle_paced(&mut steps).unwrap();
        assert_eq!(steps.0, vec![is_urgent; file_count]);
        assert_eq!(server.journal_files(), 0);
        server.crash_and_check("a paced settling");
    }
}

#[test]
fn a_paced_settling_is_urgent_while_another_thread_waits_for_it() {
    struct RestingUntilUrgent(std::sync::mpsc::Sender<()>);
    impl Pacing for RestingUntilUrgent {
        fn next_step(&mut self, is_urgent: &dyn Fn() -> bool) -> StepSize {
            self.0.send(()).unwrap();
            while !is_urgent() {
                std::thread::yield_now();
            }
            StepSize::OneFile
        }
    }

    let server = server_with_one_round();
    let journal = server.journal.as_ref().unwrap();
    let (resting, is_resting) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| journal.settle_paced(&mut RestingUntilUrgent(resting)).unwrap());
        is_resting.recv().unwrap();
        journal.settle().unwrap();
    });
    assert_eq!(server.journal_files(), 0);
}
