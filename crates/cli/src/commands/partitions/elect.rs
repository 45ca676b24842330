//! `partitions elect`: chooses a leader if no replica is left that has every committed message.

use liftbridge_client::{Client, PartitionId};
use serde::Serialize;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct ElectArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
    /// Id of the server, which must keep a replica of it. `liftbridge-admin log stats`, run on each server, shows
    /// which has most messages.
    #[arg(required_unless_present = "from_archive")]
    server: Option<String>,
    /// All replicas have lost their disks: continue after the archived messages, on any replica.
    #[arg(long)]
    from_archive: bool,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, Serialize)]
struct ElectedView<'a> {
    stream: &'a str,
    partition: u32,
    leader: Option<String>,
}

pub(super) async fn run(arguments: &ElectArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let ElectArguments { stream, partition, server, from_archive, confirmation } = arguments;
    let chosen = server.as_ref().map_or_else(|| "a replica".to_owned(), |server| format!("`{server}`"));
    let mut deed = format!(
        "have {chosen} lead partition {partition} of stream `{stream}` and lose every committed message that it"
    );
    if *from_archive {
        let archived = client.archive().describe_archived(stream, *partition).await?;
        let archived =
            archived.ok_or_else(|| Failure::Usage("the archive has no messages of this partition".to_owned()))?;
        deed += &format!(" and the archive ({}) lack", printable(&archived));
    } else {
        deed += " lacks";
    }
    confirmation.confirm(&deed)?;
    let leader = client.elect_leader(stream, *partition, server.as_deref()).await?;
    let elected = ElectedView { stream, partition: partition.get(), leader };
    output.result(&elected, || match &elected.leader {
        Some(leader) => format!("elected: `{leader}` leads partition {partition} of stream `{stream}`"),
        None => format!("elected, and gone again: partition {partition} of stream `{stream}` has no leader"),
    })
}
