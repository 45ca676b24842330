//! `bridge`: copies topics between clusters that speak Kafka's protocol.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use liftbridge_kafka_bridge::{BridgeOptions, ClientSettings, Cluster, Event, Until};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::{secrets, values};

/// With a shorter interval, the bridge would keep both clusters busy with questions.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub(crate) struct BridgeArguments {
    /// Kafka address of the cluster to read; repeat it, or separate several by commas. Liftbridge: its `kafka.listen`.
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',')]
    from: Vec<String>,
    /// Kafka address of the cluster to write.
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',')]
    to: Vec<String>,
    /// Topics to copy; repeat it, or separate them by commas. `orders*` also finds topics that are created later.
    #[arg(long, alias = "topic", required = true, value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Groups whose offsets are copied, written like --topics.
    #[arg(long, value_name = "GROUP", value_delimiter = ',', default_value = "*")]
    groups: Vec<String>,
    /// Copy no offsets of groups.
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,
    /// File with the properties for TLS and SASL at --from, as kcat reads them.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// The same for --to.
    #[arg(long, value_name = "FILE")]
    to_config: Option<PathBuf>,
    /// Put this before the name of each topic at --to.
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// Add the records to topics that may have other writers. They get new offsets.
    #[arg(long)]
    append: bool,
    /// Copy only records that come after the first start.
    #[arg(long)]
    skip_existing: bool,
    /// Go on with a warning if the source has removed records before they were copied.
    #[arg(long)]
    skip_lost: bool,
    /// How often topics, partitions, configs and the offsets of groups are compared.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = values::duration)]
    interval: Duration,
    /// End when everything is copied that the source has now. Another run goes on from there.
    #[arg(long)]
    once: bool,
    /// Copy the rest, then make the mirrors writable. Stop the source's producers first.
    #[arg(long, conflicts_with = "once")]
    finish: bool,
    /// How long --finish waits for an open transaction in the source. Kafka aborts one after 60s by default.
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = values::duration)]
    transaction_wait: Duration,
}

#[derive(Debug, Serialize)]
struct CopiedView {
    records: u64,
}

pub(crate) async fn run(arguments: BridgeArguments, output: &mut Output) -> Result<(), Failure> {
    let clusters = (
        cluster(&arguments.from, arguments.from_config, "--from")?,
        cluster(&arguments.to, arguments.to_config, "--to")?,
    );
    let options = BridgeOptions {
        topics: arguments.topics,
        groups: if arguments.no_groups { Vec::new() } else { arguments.groups },
        prefix: arguments.prefix,
        appends: arguments.append,
        skips_existing: arguments.skip_existing,
        skips_lost: arguments.skip_lost,
        interval: arguments.interval.max(INTERVAL_MIN),
        transaction_wait: arguments.transaction_wait,
        until: match (arguments.finish, arguments.once) {
            (true, _) => Until::Finished,
            (false, true) => Until::CaughtUp,
            (false, false) => Until::Stopped,
        },
    };
    // Each partition has its own connections. If the limit stays, an error names it.
    let _ = rlimit::increase_nofile_limit(u64::MAX);
    let records = liftbridge_kafka_bridge::run(clusters, options, tell).await?;
    output.result(&CopiedView { records }, || format!("copied: {records} records"))
}

fn cluster(addresses: &[String], file: Option<PathBuf>, option: &str) -> Result<Cluster, Failure> {
    let properties = file.map(|path| secrets::text_of(&path)).transpose()?.unwrap_or_default();
    let settings =
        ClientSettings::new(addresses, &properties).map_err(|error| Failure::usage(format!("{option}: {error}")))?;
    Ok(Cluster::new(settings))
}

fn tell(event: Event) {
    let line = match event {
        Event::Copying { source, target, partitions, is_mirror } => {
            let offsets = if is_mirror { "with the same offsets" } else { "with new offsets" };
            format!("copying `{source}` to `{target}`: {partitions} partitions, {offsets}")
        }
        Event::Warning(text) => format!("warning: {text}"),
    };
    // The copy goes on if standard error is closed.
    let _ = writeln!(std::io::stderr(), "{}", printable(&line));
}
