//! `streams`: commands for streams and their settings.

mod change;
mod checks;
mod create;
mod delete_key;
mod describe;
mod list;
mod name;
mod settings;
mod truncate;

use clap::Subcommand;
use liftbridge_client::Client;

use super::restore;
use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::Output;
use crate::row_limit::RowLimit;

#[derive(Debug, Subcommand)]
pub(crate) enum StreamsCommand {
    /// List all streams, with the number of their messages and their bytes on the disks of the leaders.
    ///
    /// Messages are counted by their offsets, so the count includes the markers of transactions, and aborted, expired
    /// and compacted messages. It is unknown while a partition is paused or has no leader, or if the servers do not all
    /// answer within 3 seconds.
    List(RowLimit),
    /// Create a stream.
    Create(create::CreateArguments),
    /// Show a stream's partitions and settings.
    Describe(describe::DescribeArguments),
    /// Change settings of a stream. Settings that are not given stay unchanged.
    #[command(arg = optional_yes())]
    Alter(change::AlterArguments),
    /// Remove the oldest messages of a partition for good, whatever retention would keep.
    Truncate(truncate::TruncateArguments),
    /// Delete a stream and everything in it.
    Delete(change::DeleteArguments),
    /// Delete keys of a compacted stream, whichever client has written them.
    ///
    /// The command reads the stream to find the partitions that have a key, and publishes a tombstone to each of them.
    /// It resumes paused partitions.
    DeleteKey(delete_key::DeleteKeyArguments),
    /// Pause partitions until the next publish to them.
    Pause(change::PauseArguments),
    /// Make partitions refuse publishes, or take them again.
    SetReadonly(change::SetReadonlyArguments),
    /// Make a read-only stream that follows a stream in the archive of another cluster.
    Mount(restore::MountArguments),
}

pub(crate) async fn run(command: StreamsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        StreamsCommand::List(limit) => list::run(limit, client, output).await,
        StreamsCommand::Create(arguments) => create::run(arguments, client, output).await,
        StreamsCommand::Describe(arguments) => describe::run(&arguments, client, output).await,
        StreamsCommand::Alter(arguments) => change::alter(arguments, client, output).await,
        StreamsCommand::Truncate(arguments) => truncate::run(arguments, client, output).await,
        StreamsCommand::Delete(arguments) => change::delete(arguments, client, output).await,
        StreamsCommand::DeleteKey(arguments) => delete_key::run(arguments, client, output).await,
        StreamsCommand::Pause(arguments) => change::pause(arguments, client, output).await,
        StreamsCommand::Mount(arguments) => restore::mount(arguments, client, output).await,
        StreamsCommand::SetReadonly(arguments) => change::set_readonly(arguments, client, output).await,
    }
}
