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
