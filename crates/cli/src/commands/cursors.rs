//! `cursors`: positions in streams that the cluster stores for readers.

use clap::Subcommand;
use liftbridge_client::{Client, Offset, PartitionId, PartitionName, group_of_cursor};
use serde::Serialize;

use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::{Format, Output};
use crate::values;

#[derive(Debug, Subcommand)]
pub(crate) enum CursorsCommand {
    /// Show where a cursor is.
    Get(CursorArguments),
    /// Set a cursor, by custom to the offset of the last message that was processed.
    #[command(arg = optional_yes())]
    Set {
        #[command(flatten)]
        cursor: CursorArguments,
        /// Where it is from now on.
        #[arg(value_parser = values::offset)]
        offset: Offset,
    },
    /// Forget a cursor.
    #[command(arg = optional_yes())]
    Delete(CursorArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CursorArguments {
    /// Name of the cursor.
    cursor: String,
    /// Stream it is a position in.
    stream: String,
    /// Partition it is a position in.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER", default_value = "0")]
    partition: PartitionId,
}

#[derive(Debug, Serialize)]
struct CursorView<'a> {
    cursor: &'a str,
    stream: &'a str,
    partition: u32,
    offset: Option<u64>,
}

pub(crate) async fn run(command: &CursorsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let (arguments, offset) = match command {
        CursorsCommand::Get(arguments) => {
            let CursorArguments { cursor, stream, partition } = arguments;
            (arguments, client.fetch_cursor(cursor, stream, *partition).await?)
        }
        CursorsCommand::Set { cursor: arguments, offset } => {
            arguments.refuse_groups()?;
            let CursorArguments { cursor, stream, partition } = arguments;
            client.move_cursor(cursor, stream, *partition, Some(*offset)).await?;
            (arguments, Some(*offset))
        }
        CursorsCommand::Delete(arguments) => {
            arguments.refuse_groups()?;
            let CursorArguments { cursor, stream, partition } = arguments;
            client.move_cursor(cursor, stream, *partition, None).await?;
            (arguments, None)
        }
    };
    let CursorArguments { cursor, stream, partition } = arguments;
    let offset = offset.map(Offset::get);
    let view = CursorView { cursor, stream, partition: partition.get(), offset };
    let partition = PartitionName { stream: stream.clone(), partition: *partition };
    let is_missing = offset.is_none() && matches!(command, CursorsCommand::Get(_));
    // The JSON object is the same whether or not the cursor has a position.
    if !is_missing || output.format() == Format::Json {
        output.result(&view, || {
            offset.map_or_else(|| format!("deleted: cursor `{cursor}` in {partition}"), |offset| offset.to_string())
        })?;
    }
    if is_missing { Err(Failure::NoSuchCursor { cursor: cursor.clone(), partition }) } else { Ok(()) }
}

impl CursorArguments {
    /// Refuses the cursors of consumer groups. A position set here could have no effect, because the cluster treats
    /// it like one that a member of the group commits.
    fn refuse_groups(&self) -> Result<(), Failure> {
        match group_of_cursor(&self.cursor) {
            Some(group) => Err(Failure::Usage(format!(
                "`{}` is where consumer group `{group}` is: move it with `groups seek` or `groups delete`",
                self.cursor
            ))),
            None => Ok(()),
        }
    }
}
