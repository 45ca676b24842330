//! `streams create`, with every setting of the API.

use std::time::Duration;

use liftbridge_client::{
    CheckChanges, Client, CreateStreamError, NewStream, ReplicationFactor, SettingOverrides, StreamCompression,
    SyncPolicy,
};
use serde::Serialize;

use super::checks::{CheckArguments, warn_of_refusals};
use super::name::StreamNameArguments;
use crate::failure::Failure;
use crate::output::Output;
use crate::values;

/// With three replicas, a stream works on and loses nothing when one server fails.
const REPLICAS_DEFAULT: u32 = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    /// Subject the stream is attached to; `*` stands for one token, a last `>` for one or more. Default: the name.
    #[arg(long)]
    subject: Option<String>,
    /// Load-balance group: of the streams of a group on one subject, one gets each message.
    #[arg(long, default_value = "")]
    group: String,
    /// Number of partitions.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    partitions: u32,
    /// Servers that keep each partition: a number, or `all`. Default: 3, or every server of a smaller cluster.
    #[arg(long, value_parser = replication_factor)]
    replication_factor: Option<ReplicationFactor>,
    #[command(flatten)]
    settings: SettingArguments,
    #[command(flatten)]
    checks: CheckArguments,
}

/// Settings that are not given come from the server's configuration. Limits take -1 for none as well as 0.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Settings of the stream")]
pub(super) struct SettingArguments {
    /// Most bytes a partition keeps, as in 10GiB; 0 lifts the limit.
    #[arg(long, value_parser = values::size_limit, allow_hyphen_values = true, value_name = "SIZE")]
    retention_max_bytes: Option<u64>,
    /// Most messages a partition keeps; 0 lifts the limit.
    #[arg(long, value_parser = values::count_limit::<u64>, allow_hyphen_values = true, value_name = "COUNT")]
    retention_max_messages: Option<u64>,
    /// How long messages are kept, as in 7days; 0 lifts the limit.
    #[arg(long, value_parser = values::time_limit, allow_hyphen_values = true, value_name = "TIME")]
    retention_max_age: Option<Duration>,
    /// How often retention runs, as in 5min; at least 1 s.
    #[arg(long, value_parser = values::time_limit, allow_hyphen_values = true, value_name = "TIME")]
    cleaner_interval: Option<Duration>,
    /// Size at which a new log file is begun, as in 256MiB.
    #[arg(long, value_parser = values::size_limit, allow_hyphen_values = true, value_name = "SIZE")]
    segment_max_bytes: Option<u64>,
    /// Age at which a new log file is begun, as in 1day.
    #[arg(long, value_parser = values::time_limit, allow_hyphen_values = true, value_name = "TIME")]
    segment_max_age: Option<Duration>,
    /// Keep only the newest message of each key.
    #[arg(long, value_name = "BOOL")]
    compact_enabled: Option<bool>,
    /// Workers that compaction may use; a server may go by its own configuration.
    #[arg(long, value_parser = values::count_limit::<u32>, allow_hyphen_values = true, value_name = "COUNT")]
    compact_max_goroutines: Option<u32>,
    /// Pause a partition after so long without a publish, as in 1h; 0 never does.
    #[arg(long, value_parser = values::time_limit, allow_hyphen_values = true, value_name = "TIME")]
    auto_pause_time: Option<Duration>,
    /// Do not pause a partition by itself while it is being read.
    #[arg(long, value_name = "BOOL")]
    auto_pause_disable_if_subscribers: Option<bool>,
    /// Fewest in-sync replicas that may commit a message.
    #[arg(long, value_parser = values::count_limit::<u32>, allow_hyphen_values = true, value_name = "COUNT")]
    min_isr: Option<u32>,
    /// Refuse publishes that do not name the offset they expect.
    #[arg(long, value_name = "BOOL")]
    optimistic_concurrency_control: Option<bool>,
    /// Encrypt messages at rest.
    #[arg(long, value_name = "BOOL")]
    encryption: Option<bool>,
    /// Compress messages at rest and between servers: none, snappy, lz4, gzip or zstd, the last two also with a
    /// level, as in zstd:1, or producer: as each publisher wants it.
    #[arg(long, value_name = "CODEC")]
    compression: Option<StreamCompression>,
    /// When messages are forced to disk: commit (before they count as committed), never, or a time such as 100ms.
    #[arg(long, value_name = "POLICY")]
    sync: Option<SyncPolicy>,
    /// For how long a message with the id of a stored one is not stored again, as in 10min; at most 24h. 0 never
    /// compares ids.
    #[arg(long, value_parser = values::time_limit, allow_hyphen_values = true, value_name = "TIME")]
    duplicate_window: Option<Duration>,
    /// Move older messages to the object store. This needs `storage.tiered.enabled` on the servers.
    #[arg(long, value_name = "BOOL")]
    tiered: Option<bool>,
    /// How long archived messages stay on the servers' disks, as in 24h; 0 keeps them as long as the stream does.
    #[arg(long, value_parser = values::time_limit, allow_hyphen_values = true, value_name = "TIME")]
    local_retention: Option<Duration>,
}

#[derive(Debug, Serialize)]
struct CreatedView<'a> {
    created: &'a str,
    partitions: u32,
    /// `None` = one on every server.
    replicas: Option<u32>,
}

pub(super) async fn run(arguments: CreateArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let CreateArguments { name, subject, group, partitions, replication_factor, settings, checks } = arguments;
    let (name, checks) = (name.get(), checks.changes());
    let is_checked = checks.is_some();
    let mut stream = NewStream::new(name).group(group).partitions(partitions).settings(settings.into());
    if let Some(subject) = subject {
        stream = stream.subject(subject);
    }
    let factor = match replication_factor {
        Some(factor) => create(client, stream.replication_factor(factor), checks).await.map(|()| factor)?,
        None => ReplicationFactor::Count(create_with_default_replicas(client, name, stream, checks).await?),
    };
    if is_checked {
        warn_of_refusals(client, name).await;
    }
    let (replicas, replicas_text) = match factor {
        ReplicationFactor::Count(..=1) => (Some(1), String::new()),
        ReplicationFactor::Count(count) => (Some(count), format!(", replicas: {count}")),
        ReplicationFactor::EveryServer => (None, ", replicas: one on every server".to_owned()),
    };
    output.result(&CreatedView { created: name, partitions, replicas }, || {
        format!("created stream `{name}`, partitions: {partitions}{replicas_text}")
    })
}

async fn create(client: &Client, stream: NewStream, checks: Option<CheckChanges>) -> Result<(), CreateStreamError> {
    match checks {
        Some(checks) => client.create_checked_stream(stream, checks).await,
        None => client.create_stream(stream).await,
    }
}

/// Returns the number of replicas. The metadata lists only the servers that are up, so two of them may be a cluster of
/// three. One server has a majority only if it is the whole cluster.
async fn create_with_default_replicas(
    client: &Client,
    name: &str,
    stream: NewStream,
    checks: Option<CheckChanges>,
) -> Result<u32, Failure> {
    // A user may have the right to create a stream, and not the right to ask for it.
    let is_alone = client.fetch_metadata(&[name]).await.is_ok_and(|metadata| metadata.brokers.len() == 1);
    let mut count = if is_alone { 1 } else { REPLICAS_DEFAULT };
    loop {
        match create(client, stream.clone().replication_factor(ReplicationFactor::Count(count)), checks.clone()).await {
            Err(CreateStreamError::Call(error))
                if count > 1 && error.reason() == Some(liftbridge_client::Reason::TooManyReplicas) =>
            {
                count -= 1
            }
            created => return Ok(created.map(|()| count)?),
        }
    }
}

fn replication_factor(text: &str) -> Result<ReplicationFactor, String> {
    match text {
        "all" => Ok(ReplicationFactor::EveryServer),
        _ => text.parse().map(ReplicationFactor::Count).map_err(|_| "it is a number, or `all`".to_owned()),
    }
}

impl From<SettingArguments> for SettingOverrides {
    fn from(given: SettingArguments) -> Self {
        Self {
            retention_max_bytes: given.retention_max_bytes,
            retention_max_messages: given.retention_max_messages,
            retention_max_age: given.retention_max_age,
            cleaner_interval: given.cleaner_interval,
            segment_max_bytes: given.segment_max_bytes,
            segment_max_age: given.segment_max_age,
            compact_max_goroutines: given.compact_max_goroutines,
            compact_enabled: given.compact_enabled,
            auto_pause_time: given.auto_pause_time,
            auto_pause_disable_if_subscribers: given.auto_pause_disable_if_subscribers,
            min_isr: given.min_isr,
            optimistic_concurrency_control: given.optimistic_concurrency_control,
            encryption: given.encryption,
            compression: given.compression,
            sync: given.sync,
            duplicate_window: given.duplicate_window,
            tiered: given.tiered,
            local_retention: given.local_retention,
            topic_configs: Default::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct CommandLine {
        #[command(flatten)]
        settings: SettingArguments,
    }

    #[test]
    fn minus_one_is_no_limit() {
        let limits = [
            "--retention-max-bytes",
            "--retention-max-messages",
            "--retention-max-age",
            "--cleaner-interval",
            "--segment-max-bytes",
            "--segment-max-age",
            "--compact-max-goroutines",
            "--auto-pause-time",
            "--min-isr",
        ];
        let settings = |value: &str| {
            let line = limits.iter().flat_map(|limit| [*limit, value]);
            SettingOverrides::from(CommandLine::try_parse_from(["create"].into_iter().chain(line)).unwrap().settings)
        };
        assert_eq!(settings("-1"), settings("0"));
        assert_eq!(settings("0").retention_max_messages, Some(0));
        let forgotten = ["create", "--retention-max-age", "--sync", "never"];
        assert!(CommandLine::try_parse_from(forgotten).is_err());
    }
}
