use std::path::Path;
use std::time::Duration;

use clap::Parser;
use liftbridge_commitlog::scan::log_files;
use liftbridge_commitlog::{BatchBuilder, CommitLog, LogOptions};
use liftbridge_types::LeaderEpoch;

use super::*;
use crate::commands::log::directory::storage;
use crate::commands::log::testing::Busy;

#[derive(Debug, Parser)]
struct CommandLine {
    #[command(flatten)]
    arguments: ExportArguments,
}

#[test]
fn an_export_goes_on_in_the_files_that_a_server_puts_in_the_place_of_others() {
    for compacted_after in 0..40 {
        let mut busy = Busy::new();
        let line = CommandLine::try_parse_from([Path::new("export"), busy.path()]).unwrap();
        let directory = busy.path().to_owned();
        let mut messages = Messages::of(&line.arguments, &directory).unwrap();
        let mut seen = Vec::new();
        loop {
            if seen.len() == compacted_after {
                busy.compact();
            }
            let Some(record) = messages.next().unwrap() else { break };
            seen.push(record.offset.get());
        }
        assert_eq!(messages.damaged, 0, "compacted after {compacted_after}");
        Busy::check(&seen);
    }
}

#[test]
fn an_export_tells_that_the_oldest_file_is_gone() {
    let busy = Busy::new();
    let files = log_files(&*storage(busy.path()).unwrap()).unwrap();
    std::fs::remove_file(busy.path().join(&files[0].name)).unwrap();
    let line = CommandLine::try_parse_from([Path::new("export"), busy.path()]).unwrap();
    let mut messages = Messages::of(&line.arguments, busy.path()).unwrap();
    assert_eq!(messages.next().unwrap().unwrap().offset, files[1].base);
    assert_eq!(messages.finish(), 1);
}

#[test]
fn a_time_means_what_it_does_to_a_subscription_after_a_clock_was_wrong() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = CommitLog::open(storage(directory.path()).unwrap(), LogOptions::default()).unwrap();
    let (now, hour) = (values::now(), Duration::from_secs(3600));
    // The clock was ten years ahead when the second message was stored, three hours ago.
    let times = [now.minus(hour * 4), now.plus(hour * 24 * 3650), now.minus(hour * 2), now.minus(hour)];
    for time in times {
        let mut builder = BatchBuilder::new();
        builder.push(None, b"value", &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), time).unwrap();
    }
    log.sync().unwrap();
    let exported = |more: &[&str]| {
        let line = ["export", directory.path().to_str().unwrap()].into_iter().chain(more.iter().copied());
        let arguments = CommandLine::try_parse_from(line).unwrap().arguments;
        let mut messages = Messages::of(&arguments, directory.path()).unwrap();
        std::iter::from_fn(|| messages.next().unwrap()).map(|record| record.offset.get()).collect::<Vec<u64>>()
    };
    assert_eq!(exported(&["--from", "-90m"]), [3]);
    assert_eq!(exported(&["--to", "-90m"]), [0, 1, 2]);
    assert_eq!(exported(&["--to", "-5h"]), [0; 0]);
    assert_eq!(exported(&["--from", "-30m", "--to", "-90m"]), [0; 0]);
}
