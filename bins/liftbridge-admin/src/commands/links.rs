//! `links`: mirrors and merges the streams of other clusters, and changes the cluster that takes their publishers.

mod rules;
mod status;

use std::time::Duration;

use clap::Subcommand;
use liftbridge_client::{
    Client, LinkChange, LinkChanged, LinkFact, LinkOptions, LinkTarget, LinkedStream, Links, Offset,
};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::confirmation::{ConfirmationArguments, optional_yes};
use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::values;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the command waits for a takeover, or for a switch to be given up.
const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, Subcommand)]
pub(crate) enum LinksCommand {
    /// Add a link to another cluster, or give it a new address. Its certificates and login are in `links.directory`.
    Add {
        /// What this cluster calls the other one.
        link: String,
        /// Some servers of the other cluster, separated by commas.
        #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
        servers: Vec<String>,
        /// Reach this server at another address than it advertises; can be repeated.
        #[arg(long = "route", value_parser = values::header, value_name = "BROKER=HOST:PORT")]
        routes: Vec<(String, String)>,
        /// Go without TLS, also outside of loopback.
        #[arg(long)]
        plaintext: bool,
        /// The most bytes a second for each server here, as in 10MiB.
        #[arg(long, value_parser = values::size_limit, value_name = "SIZE")]
        rate: Option<u64>,
    },
    /// Remove a link, or one of its patterns. Merges end. Mirrors stay read-only until `links takeover`.
    #[command(arg = optional_yes())]
    Remove {
        /// The link.
        link: String,
        /// Only this pattern. Its mirrors go on, but it takes no new streams.
        pattern: Option<String>,
    },
    /// Keep read-only copies of streams, with their offsets, times, settings and the positions of groups.
    Mirror {
        #[command(flatten)]
        chosen: Chosen,
        /// Only the positions of these groups, cursors and queues; patterns, separated by commas.
        #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
        groups: Vec<String>,
        /// A setting that does not follow the source, as in retention-max-age; can be repeated.
        #[arg(long, value_delimiter = ',', value_name = "SETTING")]
        own: Vec<String>,
    },
    /// Add the messages that are published in the other cluster to writable streams here.
    Merge {
        #[command(flatten)]
        chosen: Chosen,
        /// What becomes of two messages with one key. Default: latest with compaction, else all.
        #[arg(long, value_parser = ["all", "latest", "report"])]
        conflicts: Option<String>,
    },
    /// Show the state and the lag of each linked stream, and what to do.
    Status,
    /// Make mirrors writable, and their sources mirrors. Nothing is lost. Needs a link in each direction.
    #[command(arg = optional_yes())]
    Switch {
        #[command(flatten)]
        named: Named,
        /// Give up after this time, and open the source again.
        #[arg(long, value_parser = values::duration, default_value = "2m", value_name = "TIME")]
        within: Duration,
    },
    /// Make mirrors writable without their source. What was not copied is missing.
    Takeover {
        #[command(flatten)]
        named: Named,
        /// The offsets to leave unused. Default: 16777216, and 0 with concurrency control.
        #[arg(long, value_name = "COUNT")]
        skip_offsets: Option<u64>,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
    /// Make streams mirrors of the linked cluster that has taken them over.
    #[command(arg = optional_yes())]
    Rejoin(Named),
    /// Go on after missed messages, a wrong clock, or a merge whose source has parted or was created again.
    #[command(arg = optional_yes())]
    Accept(Named),
    /// Delete mirrors here, and copy them anew.
    Reset {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
    /// List the messages of a former source that were not copied before a takeover.
    Strays {
        #[command(flatten)]
        named: Named,
        /// Send them to the present source.
        #[arg(long)]
        publish: bool,
    },
    /// Show the rules, roles and users for linked streams that the source has and this cluster lacks.
    Rules {
        /// The link.
        link: String,
        /// Add the rules and roles.
        #[arg(long)]
        apply: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// The name of a stream here; `*` stands for any text.
    streams: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Chosen {
    /// The link.
    link: String,
    /// The name of a stream there; `*` stands for any text. Later streams count, too.
    streams: String,
    /// The name here; `%` stands for the name there.
    #[arg(long = "as", value_name = "NAME")]
    rename: Option<String>,
    /// The replicas of the streams that the link creates. Default: up to 3.
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u32>,
    /// When the source has lost messages: go on and say so, or stop until `links accept`.
    #[arg(long, value_parser = ["go-on", "stop"], default_value = "go-on")]
    on_gap: String,
    /// Store an encrypted stream without encryption.
    #[arg(long)]
    unencrypted: bool,
    /// Copy a stream with a schema check, although its ids mean other schemas here. A merge then skips the check here.
    #[arg(long)]
    ignore_schemas: bool,
}

impl Chosen {
    fn options(&self) -> LinkOptions {
        let mut options = LinkOptions::default();
        options.pattern = self.streams.clone();
        options.rename = self.rename.clone().unwrap_or_default();
        options.replicas = self.replicas.unwrap_or_default();
        options.stops_at_gap = self.on_gap == "stop";
        options.is_unencrypted = self.unencrypted;
        options.ignores_schemas = self.ignore_schemas;
        options
    }
}

pub(super) async fn run(command: LinksCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let links = client.links();
    let changed = match command {
        LinksCommand::Status => return status::show(&links.status().await?, output),
        LinksCommand::Rules { link, apply } => {
            let mode = if apply { rules::Mode::Apply } else { rules::Mode::DryRun };
            return rules::run(client, &link, mode, output).await;
        }
        LinksCommand::Add { link, servers, routes, plaintext, rate } => {
            let mut target = LinkTarget::default();
            target.servers = servers;
            target.routes = routes.into_iter().collect();
            target.is_plaintext = plaintext;
            target.bytes_per_second = rate.unwrap_or_default();
            links.change(&link, LinkChange::Add(target)).await?
        }
        LinksCommand::Remove { link, pattern } => links.change(&link, LinkChange::Remove(pattern)).await?,
        LinksCommand::Mirror { chosen, groups, own } => {
            let mut options = chosen.options();
            options.groups = groups;
            options.own_settings = own;
            links.change(&chosen.link, LinkChange::Mirror(options)).await?
        }
        LinksCommand::Merge { chosen, conflicts } => {
            let mut options = chosen.options();
            options.conflicts = conflicts.unwrap_or_default();
            links.change(&chosen.link, LinkChange::Merge(options)).await?
        }
        LinksCommand::Switch { named, within } => {
            let begun = links.change(&named.streams, LinkChange::Switch(within)).await?;
            until_writable(&links, begun, within.saturating_add(TIMEOUT)).await?
        }
        LinksCommand::Takeover { named, skip_offsets, confirmation } => {
            confirmation
                .confirm_after(&text(&links.plan_takeover(&named.streams).await?), "take these streams over")?;
            until_writable(&links, links.change(&named.streams, LinkChange::Takeover(skip_offsets)).await?, TIMEOUT)
                .await?
        }
        LinksCommand::Rejoin(named) => links.change(&named.streams, LinkChange::Rejoin).await?,
        LinksCommand::Accept(named) => links.change(&named.streams, LinkChange::Accept).await?,
        LinksCommand::Reset { named, confirmation } => {
            confirmation.confirm_after(&text(&links.plan_reset(&named.streams).await?), "delete these mirrors")?;
            links.change(&named.streams, LinkChange::Reset).await?
        }
        LinksCommand::Strays { named, publish } => {
            links
                .change(&named.streams, if publish { LinkChange::PublishStrays } else { LinkChange::ListStrays })
                .await?
        }
    };
    let facts = Vec::from_iter(changed.facts.iter().map(fact_view));
    output.result(&json!({ "streams": changed.streams, "lines": changed.lines, "facts": facts }), || text(&changed))
}

/// A fact as JSON, without the fields that do not apply to its kind.
fn fact_view(fact: &LinkFact) -> Value {
    let mut view = json!({
        "kind": fact.kind,
        "text": fact.text,
        "link": fact.link,
        "stream": fact.stream,
        "source_stream": fact.source_stream,
        "cluster_id": fact.cluster_id,
        "state": fact.state,
        "group": fact.group,
        "partition": fact.partition,
        "first_offset": fact.first_offset.map(Offset::get),
        "last_offset": fact.last_offset.map(Offset::get),
        "next_offset": fact.next_offset.map(Offset::get),
        "count": fact.count,
        "lag_seconds": fact.lag.map(|lag| lag.as_secs_f64()),
        "time": fact.time.map(values::time_text),
        "limit_bytes": fact.limit_bytes,
    });
    if let Some(fields) = view.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    view
}

fn writable_fact(stream: &str) -> LinkFact {
    let mut fact = LinkFact::default();
    fact.kind = "writable".to_owned();
    fact.text = format!("{stream}  is writable here");
    fact.stream = Some(stream.to_owned());
    fact
}

fn text(changed: &LinkChanged) -> String {
    Vec::from_iter(changed.lines.iter().map(|line| printable(line))).join("\n")
}

/// The controller carries a switch or a takeover out, also if this command ends.
async fn until_writable(links: &Links, mut begun: LinkChanged, timeout: Duration) -> Result<LinkChanged, Failure> {
    let began = Instant::now();
    loop {
        let mut rows = links.status().await?;
        rows.retain(|row| begun.streams.contains(&row.stream));
        let is_open = |row: &&LinkedStream| row.kind == "source" && row.state != "taking-over";
        if begun.streams.iter().all(|name| rows.iter().filter(is_open).any(|row| row.stream == *name)) {
            begun.lines.clear();
            begun.facts.clear();
            for row in rows.iter().filter(is_open) {
                let writable = writable_fact(&row.stream);
                begun.lines.push(writable.text.clone());
                begun.lines.extend_from_slice(&row.notes);
                begun.facts.push(writable);
                begun.facts.extend_from_slice(&row.facts);
            }
            return Ok(begun);
        }

        // This looks at the text, because older servers send no facts.
        let given_up =
            rows.iter().find_map(|row| Some((row, row.notes.iter().find(|it| it.starts_with("the last switch"))?)));
        if let Some((row, note)) = given_up {
            return Err(Failure::Handover(printable(&format!("`{}`: {note}", row.stream))));
        }
        if began.elapsed() > timeout {
            return Err(Failure::Handover("it has not finished yet, and goes on: see `links status`".to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
