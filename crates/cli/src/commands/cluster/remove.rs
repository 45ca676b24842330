//! `cluster remove`: removes a server that will never return.

use liftbridge_client::Client;
use serde::Serialize;

use crate::commands::replica_moves::ThrottleArguments;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct RemoveArguments {
    /// Id of the server. It must not run.
    id: String,
    /// Remove it even if it alone has all committed messages of some partitions. Messages that only it has are lost.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    throttle: ThrottleArguments,
}

#[derive(Debug, Serialize)]
struct RemovedView<'a> {
    member: &'a str,
    change: &'static str,
}

pub(super) async fn run(arguments: &RemoveArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    arguments.throttle.limit(client, client.remove_member(&arguments.id, arguments.force)).await?;
    let removed = RemovedView { member: &arguments.id, change: "removed" };
    output.result(&removed, || format!("removed: member `{}`", arguments.id))
}
