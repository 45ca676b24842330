//! `audit`: checks, shows and exports the audit log.

mod export;
mod source;
mod tail;
mod verify;

use clap::Subcommand;

use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum AuditCommand {
    /// Check that one server's audit files are as it wrote them. Exit code 0: intact; 1: broken; 2: cannot be checked.
    Verify(verify::VerifyArguments),
    /// Show the latest records, the newest last.
    Tail(tail::TailArguments),
    /// Print all records as lines of JSON.
    Export(export::ExportArguments),
}

pub(crate) async fn run(
    command: &AuditCommand,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        AuditCommand::Verify(arguments) => verify::run(arguments, connection, output).await,
        AuditCommand::Tail(arguments) => tail::run(arguments, connection, output).await,
        AuditCommand::Export(arguments) => export::run(arguments, connection, output).await,
    }
}
