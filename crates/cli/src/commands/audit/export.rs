//! `audit export`: all records, for another system.

use liftbridge_audit::to_ocsf;

use super::source::{Selection, Source};
use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct ExportArguments {
    #[command(flatten)]
    selection: Selection,
    /// Convert the records to events of the Open Cybersecurity Schema Framework.
    #[arg(long)]
    ocsf: bool,
}

pub(super) async fn run(
    arguments: &ExportArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut source = Source::open(&arguments.selection, connection).await?;
    while let Some((record, line)) = source.next().await? {
        if arguments.ocsf { output.json(&to_ocsf(&record)) } else { output.line(&line) }?;
    }
    output.flush()
}
