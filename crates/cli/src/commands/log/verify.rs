//! `log verify`: checks every checksum of logs, and what a server would find when it next opens them.

mod summary;
mod verdict;

use liftbridge_log_tools::{FoundLog, ToolError, Verdict, verify};

use crate::commands::log::arguments::{DirectoryArgument, PartitionArgument};
use crate::commands::log::journal_damage;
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
            journal_damage::check(&logs)?;
            verdict.damaged_ranges
        }
        logs => verify_all(logs, output)?,
    };
    match ranges {
        0 => Ok(()),
        ranges => Err(Failure::Damaged { path: search.directory, ranges }),
    }
}

/// Returns the number of damaged ranges. If one log cannot be read, the others are still verified.
fn verify_all(logs: &[FoundLog], output: &mut Output) -> Result<usize, Failure> {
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
    summary.add_damaged_journal_files(journal_damage::report(logs)?.len());
    summary.finish(output)
}

fn judge(log: &FoundLog) -> Result<Verdict, ToolError> {
    with_bar(|progress| verify(&log.directory, progress))
}
