//! Rotation, retention, restarts, and the copies that read the files.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tempfile::tempdir;

use super::*;
use crate::stdout::StdoutSink;
use crate::writer::Writer;
use crate::{AuditConfig, AuditLog, Reader};

#[test]
fn a_new_day_begins_a_new_private_file() {
    let directory = tempdir().unwrap();
    let mut sink = sink(directory.path());
    write(&mut sink, 2);
    sink.append(&[Entry::system("Test", None)], SystemTime::now() + Duration::from_hours(24)).unwrap();
    assert_eq!(Vec::from_iter(files_in(directory.path()).unwrap().iter().map(|file| file.0)), [1, 3]);
    assert_eq!(fs::metadata(&paths(directory.path())[1]).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(verify(directory.path(), &[]).unwrap().last_seq, 3);
}

#[test]
fn a_torn_line_is_no_tampering_before_or_after_the_restart() {
    for torn in [&br#"{"seq":3,"pr"#[..], &[0; 20_000]] {
        let directory = tempdir().unwrap();
        write(&mut sink(directory.path()), 2);
        fs::OpenOptions::new().append(true).open(&paths(directory.path())[0]).unwrap().write_all(torn).unwrap();
        assert_eq!(verify(directory.path(), &[]).unwrap().torn_count, 1);
        write(&mut sink(directory.path()), 1);
        assert_eq!(calls(directory.path()), ["Test", "Test", "Repair", "Test"]);
        assert_eq!(verify(directory.path(), &[]).unwrap().torn_count, 0);
    }
}

#[test]
fn a_moved_file_is_replaced_without_waiting_for_a_record() {
    let directory = tempdir().unwrap();
    let (mut sink, moved) = (sink(directory.path()), directory.path().join("moved"));
    write(&mut sink, 2);
    fs::rename(&paths(directory.path())[0], &moved).unwrap();
    write(&mut sink, 0);
    assert_eq!(calls(directory.path()), ["Reopen"]);
    assert_eq!(broken_at(directory.path(), &[]), 1);
    let together = Verifier::open(&[paths(directory.path()).remove(0), moved]).unwrap();
    assert_eq!(together.finish(true).unwrap().last_seq, 3);
}

#[test]
fn a_second_server_cannot_write_to_the_directory() {
    let directory = tempdir().unwrap();
    let mut first = sink(directory.path());
    write(&mut first, 1);
    let refused = sink(directory.path()).append(&[Entry::system("Test", None)], SystemTime::now()).unwrap_err();
    assert!(refused.to_string().contains("another server"), "{refused}");
}

#[test]
fn retention_by_size_and_by_age_is_no_tampering() {
    let directory = tempdir().unwrap();
    let mut writer = Writer::new(AuditLog::start(AuditConfig::new(directory.path()), "a").0);
    writer.file = rotating_sink(directory.path());
    (0..3).for_each(|_| write(&mut writer.file, 10));
    let copies = lines(directory.path());
    writer.expire(SystemTime::now()).unwrap();
    assert_eq!(paths(directory.path()).len(), 3);
    writer.file.limits.total_bytes = fs::metadata(&paths(directory.path())[2]).unwrap().len() * 2;
    writer.expire(SystemTime::now()).unwrap();
    assert_eq!(verify(directory.path(), &copies).unwrap().first_seq, 11);
    writer.file.limits.total_bytes = u64::MAX;
    writer.expire(SystemTime::now() + Duration::from_hours(31 * 24)).unwrap();
    assert_eq!(verify(directory.path(), &copies).unwrap().first_seq, 31);
}

#[test]
fn a_clock_that_is_ahead_of_the_cluster_removes_no_file() {
    #[derive(Debug)]
    struct Cluster(Option<SystemTime>);

    impl crate::ConfirmedTime for Cluster {
        fn confirmed_time(&self) -> Option<SystemTime> {
            self.0
        }
    }

    let next_month = SystemTime::now() + Duration::from_hours(31 * 24);
    for (confirmed, is_kept) in [(None, true), (Some(SystemTime::now()), true), (Some(next_month), false)] {
        let directory = tempdir().unwrap();
        let log = AuditLog::start(AuditConfig::new(directory.path()), "a");
        log.expire_by(Cluster(confirmed));
        let mut writer = Writer::new(log.0);
        writer.file = rotating_sink(directory.path());
        (0..3).for_each(|_| write(&mut writer.file, 10));
        let oldest = paths(directory.path()).remove(0);
        writer.expire(next_month).unwrap();
        assert_eq!(oldest.exists(), is_kept);
    }
}

#[test]
fn a_reader_keeps_its_limit_and_finishes_a_deleted_file() {
    let directory = tempdir().unwrap();
    let mut sink = rotating_sink(directory.path());
    [1000, 2].into_iter().for_each(|count| write(&mut sink, count));
    let (all, mut reader) = (lines(directory.path()), Reader::new(directory.path().to_owned(), 900));
    let mut read = |last_seq| Vec::from_iter(reader.read(last_seq).unwrap().into_iter().flat_map(String::from_utf8));
    assert_eq!(read(902), all[899..902]);
    assert!(read(902).is_empty());
    fs::remove_file(&paths(directory.path())[0]).unwrap();
    assert_eq!(
        [read(1001), read(1001), read(u64::MAX), read(u64::MAX)],
        [&all[902..1000], &all[1000..1001], &all[1001..], &[]]
    );
}

#[test]
fn an_output_that_is_not_read_delays_no_write_and_loses_nothing() {
    let directory = tempdir().unwrap();
    let (mut sink, (pipe, output)) = (sink(directory.path()), std::io::pipe().unwrap());
    let stdout = StdoutSink::start(directory.path().to_owned(), 1, output);
    for _ in 0..10 {
        write(&mut sink, 200);
        stdout.copy_up_to(sink.sync().unwrap());
    }
    let copied: Vec<String> = BufReader::new(pipe).lines().take(2000).map(Result::unwrap).collect();
    assert_eq!(copied, lines(directory.path()));
    stdout.finish();
}
