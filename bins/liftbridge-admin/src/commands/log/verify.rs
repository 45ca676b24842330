//! `log verify`: checks every checksum of logs, and what a server would find when it next opens them.

mod summary;
mod verdict;

use std::path::{Path, PathBuf};

use liftbridge_log_tools::{FoundLog, LogName, ToolError, Verdict, damaged_journal_files, verify};

use crate::commands::log::arguments::{DirectoryArgument, PartitionArgument};
use crate::commands::log::shown::{OfLog, with_bar};
use crate::failure::{self, Failure};
use crate::output::Output;
use summary::Summary;

#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    #[command(flatten)]
    partition: PartitionArgument,
}

pub(super) fn run(arguments: &VerifyArguments, output: &mut Output) -> Result<(), Failure> {
    let search = arguments.directory.search(arguments.partition.partition);
    let logs = search.logs()?;
    let ranges = match &logs[..] {
        [log] if search.is_one_log()? => {
            let verdict = judge(log)?;
            output.result(&OfLog::new(log, &verdict), || verdict::text(&verdict))?;
            if !verdict.in_use
                && let Some(path) = report_journal_damage(&log.directory)?.pop()
                && verdict.damaged_ranges == 0
            {
                return Err(Failure::Damaged { path, ranges: 1 });
            }
            verdict.damaged_ranges
        }
        logs => verify_all(&search.directory, logs, output)?,
    };
    match ranges {
        0 => Ok(()),
        ranges => Err(Failure::Damaged { path: search.directory, ranges }),
    }
}

/// Returns the number of damaged ranges. If one log cannot be read, the others are still verified.
fn verify_all(directory: &Path, logs: &[FoundLog], output: &mut Output) -> Result<usize, Failure> {
    let mut summary = Summary::default();
    for log in logs {
        match judge(log) {
            Ok(verdict) => summary.add(log, verdict, output)?,
            Err(error) => {
                failure::tell(&error.into());
                summary.add_unread(log);
            }
        }
    }
    if !summary.is_in_use() {
        // The named directory may be that of a stream. A partition leads to its data directory in any case.
        let partition = logs.iter().find(|log| matches!(log.name, LogName::Partition { .. }));
        let files = report_journal_damage(partition.map_or(directory, |log| &log.directory))?;
        summary.add_damaged_journal_files(files.len());
    }
    summary.finish(output)
}

/// Returns the damaged files. No server may run, because it would overwrite them while they are read.
fn report_journal_damage(directory: &Path) -> Result<Vec<PathBuf>, ToolError> {
    let files = damaged_journal_files(directory)?;
    for file in &files {
        failure::warn(&format!(
            "`{}` is damaged: if the machine has crashed, any log may lack its newest messages. The next start removes \
             this file",
            file.display()
        ));
    }
    Ok(files)
}

fn judge(log: &FoundLog) -> Result<Verdict, ToolError> {
    with_bar(|progress| verify(&log.directory, progress))
}
