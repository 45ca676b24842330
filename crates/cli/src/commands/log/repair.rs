//! `log repair`: saves what it can of partitions that have no other replica, or shows what that would do.

use liftbridge_log_tools::{FoundLog, LogName, LostRange, Repair, lock, plan_repair, repair};

use crate::commands::log::arguments::{DirectoryArgument, KeyArguments, PartitionArgument};
use crate::commands::log::journal_damage;
use crate::commands::log::shown::{OfLog, with_bar};
use crate::commands::log::unread::Unread;
use crate::confirmation::TerminalConfirmationArguments;
use crate::failure::{self, Failure};
use crate::output::{Format, Output};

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

pub(super) fn run(arguments: &RepairArguments, output: &mut Output) -> Result<(), Failure> {
    let (search, keys) = (arguments.directory.search(arguments.partition.partition), arguments.keys.sources());
    let logs = search.partitions()?;
    journal_damage::check(&logs)?;
    // The lock is held until the repair is complete.
    let _lock = if arguments.write { lock(&search.directory)? } else { None };
    if arguments.write {
        let path = search.directory.display();
        arguments.confirmation.confirm(&format!("give up the messages in `{path}` that cannot be read"))?;
    }
    let (mut damaged_count, mut locked) = (0, Vec::new());
    let mut unread = Unread::new(search.is_one_log()?);
    let tool = if arguments.write { repair } else { plan_repair };
    for log in &logs {
        let directory = &log.directory;
        let done = match with_bar(|progress| tool(directory, &keys, progress)) {
            // The logs that need a master key are reported at the end.
            Err(error) if error.lacks_key() => {
                locked.push((directory, error));
                continue;
            }
            done => done,
        };
        let Some(done) = unread.found(done)? else { continue };
        damaged_count += usize::from(!done.set_aside.is_empty());
        output.result(&OfLog::new(log, &done), || text(log, &done))?;
    }
    if logs.len() > 1 && output.format() == Format::Table {
        let (count, left_out_count) = (logs.len(), locked.len() as u64 + unread.broken_off);
        output.line(&format!("{count} partitions, {damaged_count} with lost messages, {left_out_count} left out"))?;
        output.flush()?;
    }
    let mut failures = Vec::new();
    if damaged_count > 0 && !arguments.write {
        failures.push(Failure::Lost { path: search.directory.clone() });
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

fn text(log: &FoundLog, repair: &Repair) -> String {
    let Repair { written, cut_bytes, made_anew, set_aside } = repair;
    let mut lines = Vec::new();
    if *cut_bytes > 0 {
        let verb = if *written { "cut off" } else { "to cut off" };
        lines.push(format!("{verb}: {cut_bytes} bytes at the end that were never acknowledged"));
    }
    if !made_anew.is_empty() {
        let verb = if *written { "made anew" } else { "to make anew" };
        lines.push(format!("{verb}: {}", made_anew.join(", ")));
    }
    for LostRange { first_offset, next_good_offset, file } in set_aside {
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
    let name = match log.name {
        LogName::Partition { .. } => format!("{}, in {}", log.title(), log.directory.display()),
        _ => log.directory.display().to_string(),
    };
    lines.iter().map(|line| format!("{name}: {line}\n")).collect()
}
