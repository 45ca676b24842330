//! `log verify`: checks every checksum of a log, and what a server would find when it next opens the log. `verdict`
//! combines both results, and [`rehearse`] does the server's part.
//!
//! Neither check is sufficient alone. A server that opens a log trusts the indexes of sealed segments and does not
//! read the records they cover. Checksums cannot show that records are missing, or that a tail was never
//! acknowledged.

mod summary;
#[cfg(test)]
mod tests;
mod verdict;

use std::io;
use std::path::Path;

use crate::commands::log::directory::{DirectoryArgument, FoundLog, PartitionArgument, is_in_use, rehearse};
use crate::commands::log::undisturbed::undisturbed;
use crate::failure::{self, Failure};
use crate::output::Output;
use crate::progress;
use summary::{Summary, VerifiedLog};
use verdict::Verdict;

#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    #[command(flatten)]
    partition: PartitionArgument,
}

pub(super) fn run(arguments: &VerifyArguments, output: &mut Output) -> Result<(), Failure> {
    let path = &arguments.directory.directory;
    let logs = arguments.directory.logs(Some(&arguments.partition))?;
    let ranges = match &logs[..] {
        [log] if arguments.directory.is_one_log()? => {
            let verdict = judge_undisturbed(log)?;
            output.result(&VerifiedLog::new(log, &verdict), || verdict.text())?;
            verdict.damaged_ranges()
        }
        logs => verify_all(logs, output)?,
    };
    match ranges {
        0 => Ok(()),
        ranges => Err(Failure::Damaged { path: path.clone(), ranges }),
    }
}

/// Returns the number of damaged ranges. If one log cannot be read, the others are still verified.
fn verify_all(logs: &[FoundLog], output: &mut Output) -> Result<usize, Failure> {
    let mut summary = Summary::default();
    for log in logs {
        match judge_undisturbed(log) {
            Ok(verdict) => summary.add(log, verdict, output)?,
            Err(error) => {
                failure::tell(&error);
                summary.add_unread(log);
            }
        }
    }
    summary.finish(output)
}

fn judge_undisturbed(log: &FoundLog) -> Result<Verdict, Failure> {
    let path = &log.directory;
    undisturbed(path, || judge(path), |verdict| verdict.damaged_ranges() == 0)
}

fn judge(path: &Path) -> Result<Verdict, Failure> {
    let was_in_use = is_in_use(path);
    let rehearsal = rehearse(path)?;
    // A server may have started while this command read the log.
    let in_use = was_in_use || is_in_use(path);
    let mut verdict = Verdict::new(&rehearsal, in_use);
    let files = rehearsal.files();
    let bar = progress::bytes(files.iter().map(|file| file.bytes).sum());
    for (number, file) in files.iter().enumerate() {
        let mut walk = verdict.begin(file, files.get(number + 1));
        match rehearsal.scan(file, |item| walk.take(item).map(|bytes| bar.inc(bytes)).is_some()) {
            // A server that uses the log may remove old files at any time.
            Err(error) if in_use && error.source.kind() == io::ErrorKind::NotFound => {}
            scanned => scanned?,
        }
    }
    bar.finish_and_clear();
    Ok(verdict.finish())
}
