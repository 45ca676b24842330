//! The commands, one file each.

mod acl;
mod activity;
mod archive;
mod audit;
mod backup;
mod bench;
mod bridge;
mod changed;
mod clients;
mod cluster;
mod completions;
mod config;
mod cursors;
mod debug;
mod export;
mod groups;
mod import;
mod keys;
mod links;
mod log;
mod login;
mod mqtt;
mod partitions;
mod producers;
mod publish;
mod queues;
mod quotas;
mod replica_moves;
mod restore;
mod roles;
mod schemas;
mod servers;
mod streams;
mod subscribe;
mod tables;
mod transactions;
mod users;

use clap::Subcommand;

use crate::arguments::Arguments;
use crate::failure::Failure;
use crate::output::Output;
use crate::program::Program;

/// Adapts the usage lines of these commands for a program that has them after another word, such as `liftbridge
/// admin`.
pub fn commands_behind(program: &str, commands: clap::Command) -> clap::Command {
    commands.mut_subcommand("publish", |publish| publish.override_usage(publish::usage(program)))
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create, list, describe, change and delete streams.
    #[command(subcommand, visible_aliases = ["topic", "topics"])]
    Streams(streams::StreamsCommand),
    /// Publish messages: one, or one for each line of a file or of standard input.
    #[command(visible_alias = "produce")]
    Publish(Box<publish::PublishArguments>),
    /// Read messages from a stream.
    #[command(visible_alias = "consume")]
    Subscribe(subscribe::SubscribeArguments),
    /// Write a stream as Parquet files, with a column for each field of its messages.
    Export(export::ExportArguments),
    /// Look at the cluster itself, and take servers out of it.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// List the connections of clients, or close one.
    #[command(subcommand)]
    Clients(clients::ClientsCommand),
    /// Look at single partitions.
    #[command(subcommand)]
    Partitions(partitions::PartitionsCommand),
    /// List the names of producers, give them to another user, or free them.
    #[command(subcommand)]
    Producers(producers::ProducersCommand),
    /// List transactions, abort one that holds readers back, or delete its name.
    #[command(subcommand)]
    Transactions(transactions::TransactionsCommand),
    /// List the sessions of MQTT's clients, or end one.
    #[command(subcommand)]
    Mqtt(mqtt::MqttCommand),
    /// Look at consumer groups, and move those without members.
    #[command(subcommand)]
    Groups(groups::GroupsCommand),
    /// Deliver each message to one worker, with retries and dead letters.
    #[command(subcommand)]
    Queues(queues::QueuesCommand),
    /// Keep streams as Iceberg tables, which DuckDB, PyIceberg and Spark query.
    #[command(subcommand)]
    Tables(tables::TablesCommand),
    /// Register and look at the schemas that streams check their messages against.
    #[command(subcommand)]
    Schemas(schemas::SchemasCommand),
    /// Mirror and merge the streams of other clusters, and fail over.
    #[command(subcommand)]
    Links(links::LinksCommand),
    /// Show, set and delete positions that the cluster remembers.
    #[command(subcommand)]
    Cursors(cursors::CursorsCommand),
    /// Look at the keys that files are encrypted with, and change them.
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Look at the object store of tiered storage, check it, and clean it.
    #[command(subcommand)]
    Archive(archive::ArchiveCommand),
    /// Create, list and delete backups in the object store.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Create streams from the archive or a backup of any cluster.
    Restore(restore::RestoreArguments),
    /// Take over the streams and cursors from the data directories of stopped Go servers.
    Import(import::ImportArguments),
    /// Say who may do what, and find out why a request is denied.
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// Put users into roles, which rules can name.
    #[command(subcommand)]
    Roles(roles::RolesCommand),
    /// Add and remove users, and set their passwords.
    #[command(subcommand)]
    Users(users::UsersCommand),
    /// Limit how much clients publish, read and connect.
    #[command(subcommand)]
    Quotas(quotas::QuotasCommand),
    /// Show your name, roles and quotas, as the cluster sees them.
    Whoami,
    /// Prove the password of --user, and print a token for --token-file or LIFTBRIDGE_TOKEN.
    Login,
    /// Show the cluster's activity events.
    #[command(subcommand)]
    Activity(activity::ActivityCommand),
    /// Check, show and export the audit log.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Copy topics and the offsets of groups from a Kafka cluster into streams, or back.
    Bridge(Box<bridge::BridgeArguments>),
    /// Measure how fast a cluster takes or delivers messages.
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Inspect and repair partitions' files without a server.
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Show the settings of a running server.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Change log levels for a while, and collect everything about a cluster for a report.
    #[command(subcommand)]
    Debug(debug::DebugCommand),
    /// Print a completion script for a shell.
    Completions(completions::CompletionsArguments),
}

pub(crate) async fn run(arguments: Arguments, program: Program) -> Result<(), Failure> {
    let Arguments { connection, format, command } = arguments;
    let mut output = Output::new(format);
    match command {
        Command::Streams(command) => streams::run(command, &connection.connect().await?, &mut output).await,
        Command::Publish(command) => publish::run(*command, &connection, &mut output).await,
        Command::Subscribe(command) => subscribe::run(command, &connection, &mut output).await,
        Command::Export(command) => export::run(&command, &connection.connect().await?, &mut output).await,
        Command::Cluster(command) => cluster::run(&command, &connection.connect().await?, &mut output).await,
        Command::Clients(command) => clients::run(&command, &connection.connect().await?, &mut output).await,
        Command::Partitions(command) => partitions::run(&command, &connection.connect().await?, &mut output).await,
        Command::Producers(command) => producers::run(&command, &connection.connect().await?, &mut output).await,
        Command::Mqtt(command) => mqtt::run(&command, &connection.connect().await?, &mut output).await,
        Command::Transactions(command) => transactions::run(&command, &connection.connect().await?, &mut output).await,
        Command::Groups(command) => groups::run(&command, &connection.connect().await?, &mut output).await,
        Command::Queues(command) => queues::run(command, &connection.connect().await?, &mut output).await,
        Command::Tables(command) => tables::run(command, &connection.connect().await?, &mut output).await,
        Command::Links(command) => links::run(command, &connection.connect().await?, &mut output).await,
        Command::Schemas(command) => schemas::run(&command, &connection, &mut output).await,
        Command::Cursors(command) => cursors::run(&command, &connection.connect().await?, &mut output).await,
        Command::Keys(command) => keys::run(command, &connection.connect().await?, &mut output).await,
        Command::Archive(command) => archive::run(&command, &connection.connect().await?, &mut output).await,
        Command::Backup(command) => backup::run(&command, &connection.connect().await?, &mut output).await,
        Command::Restore(command) => restore::run(command, &connection.connect().await?, &mut output).await,
        Command::Import(command) => import::run(&command, &connection, &mut output).await,
        Command::Acl(command) => acl::run(&command, &connection, program, &mut output).await,
        Command::Roles(command) => roles::run(&command, &connection.connect().await?.access(), &mut output).await,
        Command::Users(command) => users::run(&command, &connection, &mut output).await,
        Command::Quotas(command) => quotas::run(&command, &connection, &mut output).await,
        Command::Whoami => login::who_am_i(&connection, &mut output).await,
        Command::Login => login::log_in(&connection, &mut output).await,
        Command::Activity(command) => activity::run(&command, &connection.connect().await?, &mut output).await,
        Command::Audit(command) => audit::run(&command, &connection, &mut output).await,
        Command::Bridge(command) => bridge::run(*command, &mut output).await,
        Command::Bench(command) => bench::run(command, &connection, &mut output).await,
        Command::Log(command) => log::run(&command, &connection, &mut output).await,
        Command::Config(command) => config::run(&command, &connection.connect().await?, &mut output).await,
        Command::Debug(command) => debug::run(&command, &connection.connect().await?, &mut output).await,
        Command::Completions(command) => completions::run(&command, program, &mut output).await,
    }
}
