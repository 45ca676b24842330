//! `links`: mirrors and merges the streams of other clusters, and changes the cluster that takes their publishers.

mod check;
mod chosen;
mod failover;
mod rules;
mod status;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use liftbridge_client::{Client, FailoverKind, LinkChange, LinkChanged, LinkFact, LinkTarget, Offset};
use serde_json::{Value, json};

use self::chosen::Chosen;
use crate::confirmation::{ConfirmationArguments, optional_yes};
use crate::failure::Failure;
use crate::jobs_at_stake::JobsAtStake;
use crate::output::{Output, printable};
use crate::values;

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
        /// Also remove the messages that clients delete in the source: by truncate, empty or Kafka's `DeleteRecords`.
        #[arg(long)]
        follow_deletes: bool,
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
    /// Move streams here with their groups, queues and schemas. Nothing is lost. Needs a link in each direction.
    #[command(arg = optional_yes())]
    Switch {
        #[command(flatten)]
        scope: failover::Scope,
        /// Switch although a position, the registry, or a stream without a mirror stays behind.
        #[arg(long)]
        force: bool,
        /// Give up after this time, and open the source again.
        #[arg(long, value_parser = values::duration, default_value = "2m", value_name = "TIME")]
        within: Duration,
    },
    /// Move streams here with their groups, queues and schemas when their source is gone. What was not copied is
    /// missing.
    Takeover {
        #[command(flatten)]
        scope: failover::Scope,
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
    Accept {
        #[command(flatten)]
        named: Named,
        /// Instead, let the queues that a failover has moved away deliver here too. Each job then runs in both
        /// clusters.
        #[arg(long)]
        resume_queues: bool,
    },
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
        /// Send them to the present source, and hide them at their old offsets.
        #[arg(long)]
        publish: bool,
        /// Hide them for good, without publishing them.
        #[arg(long, conflicts_with = "publish")]
        discard: bool,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
    /// Say whether a switch and a takeover would work now, and what is missing. Exits with 1 unless both would.
    Check(check::Arguments),
    /// Show the rules, roles, users and quotas for linked streams that the source has and this cluster lacks.
    Rules {
        /// The link.
        link: String,
        /// Add the rules, the roles and the quotas of users.
        #[arg(long)]
        apply: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// The name of a stream here; `*` stands for any text.
    streams: String,
}

pub(super) async fn run(command: LinksCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let links = client.links();
    let changed = match command {
        LinksCommand::Status => return status::show(&links.status().await?, output),
        LinksCommand::Check(arguments) => return check::run(&links, arguments, output).await,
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
        LinksCommand::Mirror { chosen, groups, own, follow_deletes } => {
            let mut options = chosen.options();
            options.groups = groups;
            options.own_settings = own;
            options.follows_deletes = follow_deletes;
            links.change(&chosen.link, LinkChange::Mirror(options)).await?
        }
        LinksCommand::Merge { chosen, conflicts } => {
            let mut options = chosen.options();
            options.conflicts = conflicts.unwrap_or_default();
            links.change(&chosen.link, LinkChange::Merge(options)).await?
        }
        LinksCommand::Switch { scope, within, force } => {
            let mut switch = scope.failover(FailoverKind::Switch(within));
            switch.is_forced = force;
            failover::switch(&links, &scope, switch, within).await?
        }
        LinksCommand::Takeover { scope, skip_offsets, confirmation } => {
            failover::take_over(&links, &scope, skip_offsets, confirmation).await?
        }
        LinksCommand::Rejoin(named) => links.change(&named.streams, LinkChange::Rejoin).await?,
        LinksCommand::Accept { named, resume_queues: true } => {
            links.change(&named.streams, LinkChange::ResumeQueues).await?
        }
        LinksCommand::Accept { named, .. } => links.change(&named.streams, LinkChange::Accept).await?,
        LinksCommand::Reset { named, confirmation } => {
            let plan = links.plan_reset(&named.streams).await?;
            for stream in BTreeSet::from_iter(plan.facts.iter().filter_map(|fact| fact.stream.as_deref())) {
                JobsAtStake::new(client).of_reset(stream).await;
            }
            confirmation.confirm_after(&text(&plan), "delete these mirrors")?;
            links.change(&named.streams, LinkChange::Reset).await?
        }
        LinksCommand::Strays { named, discard: true, confirmation, .. } => {
            let listed = links.change(&named.streams, LinkChange::ListStrays).await?;
            confirmation.confirm_after(&text(&listed), "discard these strays")?;
            links.change(&named.streams, LinkChange::DiscardStrays).await?
        }
        LinksCommand::Strays { named, publish, .. } => {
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

fn text(changed: &LinkChanged) -> String {
    Vec::from_iter(changed.lines.iter().map(|line| printable(line))).join("\n")
}
