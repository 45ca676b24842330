//! `cluster`: shows the members and the health of a cluster, and moves partitions when servers join or leave it.

mod access;
mod attention;
mod balancing;
mod drain;
mod health;
mod maintenance;
mod members;
mod moves;
mod remove;
mod server_version;
mod servers;
mod status;
mod troubled;
mod upgrade;

use clap::Subcommand;
use liftbridge_client::{Client, ReplicaChange};

use crate::commands::replica_moves::{self, MoveArguments};
use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the members, and the partitions that are not as they should be.
    Status(troubled::TroubledArguments),
    /// Show everything about the members.
    Members,
    /// Say whether all is well, in the exit code too.
    ///
    /// Every member is asked about its own files, because only it knows their state.
    ///
    /// Exit codes:
    ///   0 all is well, perhaps with warnings
    ///   1 something is degraded: partitions lack in-sync replicas, stored messages are known to be
    ///     damaged, a member is not heard of, cut off or could not be asked, a link between servers
    ///     is broken, a peer certificate has expired, servers have different policy files, an audit
    ///     log loses records, replicas or votes are not spread over racks, or a disk is slow or
    ///     nearly full
    ///   2 some client cannot work: partitions have no leader, are offline at their leader, or have
    ///     too few replicas to commit, a certificate for clients has expired, a metadata log failed,
    ///     or no server that answers has a controller
    ///   3 no broker could be reached
    #[command(verbatim_doc_comment)]
    Health(troubled::TroubledArguments),
    /// List what needs attention: groups and queues that are behind, dead letters, links, disks and more.
    ///
    /// This is the list of the console's first page. It has only what you may see.
    Attention,
    /// Move all replicas off a server and assign it no new ones. Use this before removing it.
    #[command(arg = optional_yes())]
    Drain(drain::DrainArguments),
    /// Spread replicas over racks, and even out bytes, replicas and leaderships.
    #[command(arg = optional_yes())]
    Rebalance(MoveArguments),
    /// Watch, limit and cancel the moves of replicas.
    #[command(subcommand)]
    Moves(moves::MovesCommand),
    /// Let the cluster heal and balance itself, or pause that.
    #[command(subcommand)]
    Balancing(balancing::BalancingCommand),
    /// Remove a server that will never come back. Other servers take over its replicas.
    #[command(arg = optional_yes())]
    Remove(remove::RemoveArguments),
    /// Move the leaderships off a server, while its replicas stay and keep up.
    #[command(subcommand)]
    Maintenance(maintenance::MaintenanceCommand),
    /// See how far an upgrade has come, and make it final.
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
}

pub(crate) async fn run(command: &ClusterCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        ClusterCommand::Status(arguments) => status::run(arguments, client, output).await,
        ClusterCommand::Members => members::run(client, output).await,
        ClusterCommand::Health(arguments) => health::run(arguments, client, output).await,
        ClusterCommand::Attention => attention::run(client, output).await,
        ClusterCommand::Drain(arguments) => drain::run(arguments, client, output).await,
        ClusterCommand::Rebalance(arguments) => {
            replica_moves::run(ReplicaChange::Rebalance, arguments, client, output).await
        }
        ClusterCommand::Moves(command) => moves::run(command, client, output).await,
        ClusterCommand::Balancing(command) => balancing::run(*command, client, output).await,
        ClusterCommand::Remove(arguments) => remove::run(arguments, client, output).await,
        ClusterCommand::Maintenance(command) => maintenance::run(command, client, output).await,
        ClusterCommand::Upgrade(command) => upgrade::run(*command, client, output).await,
    }
}

/// `cluster status` with as many partitions as a server lists.
pub(super) async fn show_status(client: &Client, output: &mut Output) -> Result<(), Failure> {
    status::run(&troubled::TroubledArguments::MOST, client, output).await
}

/// The same for `cluster health`.
pub(super) async fn show_health(client: &Client, output: &mut Output) -> Result<(), Failure> {
    health::run(&troubled::TroubledArguments::MOST, client, output).await
}

/// `cluster upgrade status`.
pub(super) async fn show_upgrade(client: &Client, output: &mut Output) -> Result<(), Failure> {
    upgrade::run(upgrade::UpgradeCommand::Status, client, output).await
}
