//! `log repair`: saves what it can of partitions that have no other replica. The log library does the steps:
//!
//! 1. It opens the log as a server would: it cuts a torn tail and creates missing files such as indexes again.
//! 2. It reads every byte and copies damaged parts to separate files. The log then counts those offsets as lost.
//! 3. It closes the log as a server would.

use std::ops::{ControlFlow, Range};
use std::path::Path;

use indicatif::ProgressBar;
use liftbridge_client::Offset;
use liftbridge_commitlog::{
    CommitLog, Damage, KeyFileError, LogOptions, LogView, OpenError, RecoveryReport, Scrubbed, SetAside,
};
use serde::Serialize;

use crate::commands::log::directory::{
    DirectoryArgument, FoundLog, PartitionArgument, is_in_use, lock, rehearse, storage,
};
use crate::commands::log::journal;
use crate::commands::log::keys::KeyArguments;
use crate::commands::log::undisturbed::undisturbed;
use crate::commands::log::unread::Unread;
use crate::confirmation::TerminalConfirmationArguments;
use crate::failure::{self, Failure};
use crate::output::{Format, Output};
use crate::progress;

#[derive(Debug, clap::Args)]
pub(crate) struct RepairArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    #[command(flatten)]
    partition: PartitionArgument,
    /// Only show the planned repair. The default.
    #[arg(long, conflicts_with = "write")]
    dry_run: bool,
    /// Do it. No server may be using the directory.
    #[arg(long)]
    write: bool,
    #[command(flatten)]
    confirmation: TerminalConfirmationArguments,
    #[command(flatten)]
    keys: KeyArguments,
}

/// What a repair would do, or has done.
#[derive(Debug, Serialize)]
struct RepairView {
    directory: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    /// Whether the repair was done, and not only shown.
    written: bool,
    /// Size of a torn tail, whose messages were never acknowledged.
    cut_bytes: u64,
    /// Files that were missing or wrong and are created again, such as indexes.
    made_anew: Vec<String>,
    /// Offsets whose messages are lost.
    set_aside: Vec<LostView>,
}

#[derive(Debug, Serialize)]
struct LostView {
    first_offset: u64,
    next_good_offset: u64,
    /// The file that now contains the damaged bytes. `None` if there are no such bytes, or if nothing was written
    /// yet.
    file: Option<String>,
}

pub(super) fn run(arguments: &RepairArguments, output: &mut Output) -> Result<(), Failure> {
    let logs = arguments.directory.partitions(Some(&arguments.partition))?;
    // The lock is held until the repair is complete.
    let _lock = if arguments.write { lock(&arguments.directory.directory)? } else { None };
    if arguments.write {
        let path = arguments.directory.directory.display();
        arguments.confirmation.confirm(&format!("give up the messages in `{path}` that cannot be read"))?;
    }
    let (mut damaged_count, mut locked) = (0, Vec::new());
    let mut unread = Unread::new(arguments.directory.is_one_log()?);
    for log in &logs {
        let directory = &log.directory;
        let done = match arguments.write {
            true => arguments.repair(log),
            false => undisturbed(directory, || arguments.rehearse(log), |view| view.set_aside.is_empty()),
        };
        let done = match done {
            // The logs that need a master key are reported at the end.
            Err(error @ (Failure::OpenLog(OpenError::Key(_)) | Failure::LogKeys(KeyFileError::Key { .. }))) => {
                locked.push((directory, error));
                continue;
            }
            done => done,
        };
        let Some(view) = unread.found(done)? else { continue };
        damaged_count += usize::from(!view.set_aside.is_empty());
        output.result(&view, || view.text())?;
    }
    if logs.len() > 1 && output.format() == Format::Table {
        let (count, left_out_count) = (logs.len(), locked.len() as u64 + unread.broken_off);
        output.line(&format!("{count} partitions, {damaged_count} with lost messages, {left_out_count} left out"))?;
        output.flush()?;
    }
    let mut failures = Vec::new();
    if damaged_count > 0 && !arguments.write {
        failures.push(Failure::Lost { path: arguments.directory.directory.clone() });
    }
    failures.extend(unread.result().err());
    if let Some((_, first)) = locked.first() {
        let names: Vec<String> = locked.iter().map(|(directory, _)| format!("`{}`", directory.display())).collect();
        failures.push(Failure::Locked { partitions: names.join(", "), reason: first.to_string() });
    }
    let Some(last) = failures.pop() else { return Ok(()) };
    failures.iter().for_each(failure::tell);
    Err(last)
}

impl RepairArguments {
    fn rehearse(&self, log: &FoundLog) -> Result<RepairView, Failure> {
        let directory: &Path = &log.directory;
        let rehearsal = rehearse(directory)?;
        if let Some(keys) = self.keys.keys(directory)? {
            rehearsal.unlock(&keys)?;
        }
        let lost = |offsets: &Range<Offset>| LostView::new(offsets, None);
        let damage = damage(&rehearsal.view(), rehearsal.report())?;
        let set_aside = damage.ranges().iter().map(lost).collect();
        Ok(RepairView::new(log, rehearsal.report(), set_aside, false, is_in_use(directory)))
    }

    fn repair(&self, found: &FoundLog) -> Result<RepairView, Failure> {
        let directory: &Path = &found.directory;
        // Refuses logs in which opening would destroy data.
        rehearse(directory)?;
        journal::settle(directory)?;
        let options = LogOptions::default();
        let (mut log, report) = CommitLog::open_with_keys(storage(directory)?, options, self.keys.keys(directory)?)?;
        let mut set_aside = Vec::new();
        for offsets in damage(&log.view(), &report)?.ranges() {
            let mut next = offsets.start;
            while next < offsets.end
                && let Some(SetAside { offsets, file }) = log.set_aside(next)?
            {
                next = offsets.end;
                set_aside.push(LostView::new(&offsets, file));
            }
        }
        log.park(log.high_watermark())?;
        Ok(RepairView::new(found, &report, set_aside, true, false))
    }
}

/// The records of a log that cannot be read. Reads the whole log to find them.
fn damage(view: &LogView, report: &RecoveryReport) -> Result<Damage, Failure> {
    let mut damage: Damage = report.damaged.iter().cloned().collect();
    // Records before the start of the log were removed by retention, or were in files that are lost.
    damage.trim(view.log_start());
    let bar: ProgressBar = progress::bytes(view.size_bytes());
    view.scrub(Offset::MAX, |scrubbed| {
        match scrubbed {
            Scrubbed::File | Scrubbed::DamagedKey { .. } => {}
            Scrubbed::Bytes(bytes) => bar.inc(bytes),
            Scrubbed::Damaged { offsets, .. } => drop(damage.add(offsets)),
        }
        ControlFlow::Continue(())
    })?;
    bar.finish_and_clear();
    Ok(damage)
}

impl LostView {
    fn new(offsets: &Range<Offset>, file: Option<String>) -> Self {
        Self { first_offset: offsets.start.get(), next_good_offset: offsets.end.get(), file }
    }
}

impl RepairView {
    fn new(log: &FoundLog, report: &RecoveryReport, set_aside: Vec<LostView>, written: bool, in_use: bool) -> Self {
        Self {
            directory: log.directory.display().to_string(),
            stream: log.name.stream().map(str::to_owned),
            partition: log.name.partition(),
            written,
            // If a server is using the log, it has not written these yet.
            cut_bytes: if in_use { 0 } else { report.bytes_cut },
            made_anew: if in_use { Vec::new() } else { report.rebuilt.clone() },
            set_aside,
        }
    }

    fn text(&self) -> String {
        let Self { directory, written, cut_bytes, made_anew, set_aside, .. } = self;
        let mut lines = Vec::new();
        if *cut_bytes > 0 {
            let verb = if *written { "cut off" } else { "to cut off" };
            lines.push(format!("{verb}: {cut_bytes} bytes at the end that were never acknowledged"));
        }
        if !made_anew.is_empty() {
            let verb = if *written { "made anew" } else { "to make anew" };
            lines.push(format!("{verb}: {}", made_anew.join(", ")));
        }
        for LostView { first_offset, next_good_offset, file } in set_aside {
            let offsets = format!("offsets {first_offset} to {}", next_good_offset - 1);
            lines.push(match (written, file) {
                (false, _) => format!("to set aside: {offsets}, which cannot be read"),
                (true, Some(file)) => format!("set aside: {offsets}, which could not be read and are in `{file}` now"),
                (true, None) => format!("given up: {offsets}, which were in no file"),
            });
        }
        if lines.is_empty() {
            lines.push("nothing to do".to_owned());
        }
        let name = match (&self.stream, self.partition) {
            (Some(stream), Some(partition)) => format!("partition {partition} of stream `{stream}`, in {directory}"),
            _ => directory.clone(),
        };
        lines.iter().map(|line| format!("{name}: {line}\n")).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser;
    use liftbridge_commitlog::{BatchBuilder, KeyRing, LogKeys, MasterKey};
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::output::Format;

    #[derive(Debug, Parser)]
    struct CommandLine {
        #[command(flatten)]
        arguments: RepairArguments,
    }

    /// Creates a partition with two messages, of which the first is damaged.
    fn make_rotten(directory: &Path, keys: Option<LogKeys>) {
        fs::create_dir_all(directory).unwrap();
        let options = LogOptions { encryption: keys.is_some(), ..LogOptions::default() };
        let (mut log, _) = CommitLog::open_with_keys(storage(directory).unwrap(), options, keys).unwrap();
        for _ in 0..2 {
            let mut builder = BatchBuilder::new();
            builder.push(None, b"value", &[]).unwrap();
            log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
        }
        log.park(log.log_end()).unwrap();
        let path = directory.join("00000000000000000000.log");
        let mut bytes = fs::read(&path).unwrap();
        bytes[50] ^= 1;
        fs::write(&path, bytes).unwrap();
    }

    #[test]
    fn partitions_without_their_key_are_named_and_keep_no_other_from_being_repaired() {
        let data = tempfile::tempdir().unwrap();
        let [locked, plain] = ["streams/1-a/0", "streams/2-b/0"].map(|place| data.path().join(place));
        let ring = KeyRing::new(vec![MasterKey::new("ours", &[7; 32]).unwrap()]).unwrap();
        make_rotten(&locked, Some(LogKeys { ring, place: "streams/1-a/0".into() }));
        make_rotten(&plain, None);
        let line =
            CommandLine::try_parse_from([Path::new("repair"), data.path(), Path::new("--write"), Path::new("--yes")])
                .unwrap();
        match run(&line.arguments, &mut Output::new(Format::Json)) {
            Err(Failure::Locked { partitions, .. }) => assert_eq!(partitions, format!("`{}`", locked.display())),
            other => panic!("{other:?}"),
        }
        let is_repaired = |directory: &Path| {
            let mut files = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
            files.any(|path| path.extension().is_some_and(|extension| extension == "damaged"))
        };
        assert!(is_repaired(&plain) && !is_repaired(&locked));
    }
}
