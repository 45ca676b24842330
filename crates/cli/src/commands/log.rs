//! `log`: commands that read the files of partitions without a server. Only `repair` changes files. The other
//! commands also work while a server is running, but their output then only describes one moment.

mod arguments;
mod dump;
mod export;
mod journal_damage;
mod repair;
mod shown;
mod stats;
#[cfg(test)]
mod tests;
mod unread;
mod verify;

use clap::Subcommand;

use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::Output;
pub(super) use arguments::key_in_environment;

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Print the batches and records of a partition's log.
    Dump(dump::DumpArguments),
    /// Check every checksum of a partition's log, and what the server would find at its next start; exit code 1 when
    /// anything is damaged or gone.
    Verify(verify::VerifyArguments),
    /// Show what partitions hold: messages, keys, sizes, codecs, times.
    Stats(stats::StatsArguments),
    /// Write a partition's messages to standard output, or publish them again.
    Export(export::ExportArguments),
    /// Salvage the readable messages of partitions that no other server has. Shows the planned repair; with --write it
    /// is done.
    Repair(repair::RepairArguments),
}

pub(crate) async fn run(
    command: &LogCommand,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        LogCommand::Dump(arguments) => dump::run(arguments, output),
        LogCommand::Verify(arguments) => verify::run(arguments, output),
        LogCommand::Stats(arguments) => stats::run(arguments, output),
        LogCommand::Export(arguments) => export::run(arguments, connection, output).await,
        LogCommand::Repair(arguments) => repair::run(arguments, output),
    }
}
