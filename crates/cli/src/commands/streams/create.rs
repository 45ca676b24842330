//! `streams create`, with every setting of the API.

use liftbridge_client::{CheckChanges, Client, Code, CreateStreamError, NewStream, ReplicationFactor};
use serde::Serialize;

use super::checks::warn_of_refusals;
use super::name::StreamNameArguments;
use super::settings::SettingArguments;
use crate::failure::Failure;
use crate::output::Output;

/// The replicas of a new stream on a server that is too old to name its default.
const REPLICAS_FALLBACK: u32 = 3;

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
    /// Succeed if the stream exists already. Its partitions and settings then stay as they are.
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    settings: SettingArguments,
}

#[derive(Debug, Serialize)]
struct CreatedView<'a> {
    created: &'a str,
    partitions: u32,
    /// `None` = one on every server.
    replicas: Option<u32>,
}

#[derive(Debug, Serialize)]
struct ExistingView<'a> {
    exists: &'a str,
}

pub(super) async fn run(arguments: CreateArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let CreateArguments { name, subject, group, partitions, replication_factor, if_not_exists, settings } = arguments;
    let mut settings = settings.check()?;
    let name = name.get();
    let is_checked = settings.has_checks();
    let checks = settings.take_configs();
    let mut stream =
        NewStream::new(name).group(group).partitions(partitions).settings(settings.changes.for_new_stream());
    if let Some(subject) = subject {
        stream = stream.subject(subject);
    }
    let created = match replication_factor {
        Some(factor) => create(client, stream.replication_factor(factor), checks).await.map(|()| factor),
        None => create_with_default_replicas(client, name, stream, checks).await.map(ReplicationFactor::Count),
    };
    if if_not_exists
        && let Err(error) = &created
        && exists(client, name, error).await
    {
        return output.result(&ExistingView { exists: name }, || format!("stream `{name}` exists already"));
    }
    let factor = created?;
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

/// The server checks the options first, so another refusal may hide that the stream exists.
async fn exists(client: &Client, name: &str, refusal: &CreateStreamError) -> bool {
    matches!(refusal, CreateStreamError::Exists { .. })
        || client.fetch_metadata(&[name]).await.is_ok_and(|found| found.streams.iter().any(|it| it.name == name))
}

async fn create(client: &Client, stream: NewStream, checks: Option<CheckChanges>) -> Result<(), CreateStreamError> {
    match checks {
        Some(checks) => client.create_checked_stream(stream, checks).await,
        None => client.create_stream(stream).await,
    }
}

/// Returns the number of replicas.
async fn create_with_default_replicas(
    client: &Client,
    name: &str,
    stream: NewStream,
    checks: Option<CheckChanges>,
) -> Result<u32, CreateStreamError> {
    let mut count = match client.default_replicas(name).await {
        // The refusals of an older server show how many replicas it can give.
        Err(error) if error.code == Code::Unimplemented => REPLICAS_FALLBACK,
        answer => answer.map_err(CreateStreamError::Call)?,
    };
    loop {
        match create(client, stream.clone().replication_factor(ReplicationFactor::Count(count)), checks.clone()).await {
            Err(CreateStreamError::Call(error))
                if count > 1 && error.reason() == Some(liftbridge_client::Reason::TooManyReplicas) =>
            {
                count -= 1
            }
            created => return created.map(|()| count),
        }
    }
}

fn replication_factor(text: &str) -> Result<ReplicationFactor, String> {
    match text {
        "all" => Ok(ReplicationFactor::EveryServer),
        _ => text.parse().map(ReplicationFactor::Count).map_err(|_| "it is a number, or `all`".to_owned()),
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
            CommandLine::try_parse_from(["create"].into_iter().chain(line))
                .unwrap()
                .settings
                .check()
                .unwrap()
                .changes
                .set
        };
        assert_eq!(settings("-1"), settings("0"));
        assert_eq!(settings("0").retention_max_messages, Some(0));
        let forgotten = ["create", "--retention-max-age", "--sync", "never"];
        assert!(CommandLine::try_parse_from(forgotten).is_err());
    }
}
