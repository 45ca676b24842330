//! `audit verify`: checks the chain of one server's files.

use std::path::PathBuf;

use liftbridge_audit::{Summary, Verifier, VerifyError};
use serde_json::json;

use super::source::{StreamLines, audit_files};
use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::{Output, printable};

#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArguments {
    /// The audit directory of one server, or files from it.
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,
    /// Also compare with the copies in the stream `__audit`. That finds records cut off the end, and rewritten chains.
    #[arg(long)]
    heads: bool,
}

pub(super) async fn run(
    arguments: &VerifyArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    // Scripts take exit code 1 for tampering. So every other failure gets the 2 of `Usage`.
    let unchecked = |reason: String| Failure::Usage(format!("the audit log cannot be checked: {reason}"));
    match check(arguments, connection).await.map_err(|failure| unchecked(failure.to_string()))? {
        Ok(summary) if arguments.heads && summary.confirmed_seq.is_none() => Err(unchecked(format!(
            "the chain is intact, but `__audit` has none of its records; set `audit.stream: true` on server `{}`",
            summary.server
        ))),
        Ok(summary) => {
            let Summary { server, first_seq, last_seq, confirmed_seq, torn_count, lost_count } = &summary;
            let view = json!({
                "intact": true, "server": server, "first_seq": first_seq, "last_seq": last_seq,
                "confirmed_seq": confirmed_seq, "torn_count": torn_count, "lost_count": lost_count,
            });
            output.result(&view, || text(&summary))
        }
        Err(VerifyError::Broken(broken)) => {
            let file = broken.path.display().to_string();
            let view = json!({
                "intact": false, "seq": broken.seq, "reason": broken.what, "file": file, "line": broken.line_number,
            });
            // A closed output must not turn the verdict into a success.
            let _ = output.result(&view, || format!("broken at seq {}", broken.seq));
            Err(Failure::BadInput { place: "the audit log".to_owned(), reason: broken.to_string() })
        }
        Err(error) => Err(unchecked(error.to_string())),
    }
}

async fn check(
    VerifyArguments { paths, heads }: &VerifyArguments,
    connection: &ConnectionArguments,
) -> Result<Result<Summary, VerifyError>, Failure> {
    // The stream's end is fixed before the files are listed. So a running server cannot put it ahead of them.
    let mut copies = if *heads { Some(StreamLines::open(connection).await?) } else { None };
    let mut files = Vec::new();
    for path in paths {
        files.extend(if path.is_dir() { audit_files(path)? } else { vec![path.clone()] });
    }
    let mut verifier = match Verifier::open(&files) {
        Ok(verifier) => verifier,
        Err(error) => return Ok(Err(error)),
    };
    while let Some(stream) = &mut copies
        && let Some(copy) = stream.next().await?
    {
        if let Err(error) = verifier.compare(&copy) {
            return Ok(Err(error));
        }
    }
    Ok(verifier.finish(*heads || paths.iter().any(|path| path.is_dir())))
}

fn text(summary: &Summary) -> String {
    let Summary { server, first_seq, last_seq, confirmed_seq, torn_count, lost_count } = summary;
    let mut text = format!("intact: records {first_seq} to {last_seq} of server `{}`\n", printable(server));
    text += &match confirmed_seq {
        Some(seq) => format!("`__audit` confirms them up to {seq}\n"),
        None => "records cut off the end are only found with --heads\n".to_owned(),
    };
    if *torn_count > 0 {
        text += &format!("files that end in an unfinished line, as after a crash: {torn_count}\n");
    }
    if *lost_count > 0 {
        text += &format!("records that the server reports as lost: {lost_count}; see `audit tail --class system`\n");
    }
    text
}
