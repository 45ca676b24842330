//! `cluster health`: reports whether the cluster is healthy, as text and in the exit code.

use std::collections::BTreeMap;
use std::io::{IsTerminal, stderr, stdout};

use liftbridge_client::{
    CallError, Client, ClusterStatus, ClusterSurvey, Code, HealthFindings, HealthSurvey, MemberState, StorageTroubles,
    Stranger, SurveyedServer, TroubledPartition, TroubledReplica,
};
use serde::Serialize;

use super::access::AccessViews;
use super::servers::{self, ServerView};
use super::troubled::{self, TroubledArguments, TroubledView};
use crate::commands::archive::Uploads;
use crate::failure::Failure;
use crate::output::Output;

/// Begins a shortage that harms only the user who has caused it.
const WARNING_PREFIX: &str = "warning: ";

/// What the servers have found, by id. A server of an earlier release has no entry.
type Findings = BTreeMap<String, HealthFindings>;

/// The state of a cluster, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Health {
    Healthy,
    Degraded,
    Unavailable,
}

#[derive(Debug, Serialize)]
struct HealthView {
    health: Health,
    reasons: Vec<String>,
    /// Problems that do not affect the cluster yet but soon will. They do not change the exit code, so scripts that
    /// wait for a healthy cluster can continue.
    warnings: Vec<String>,
    troubled: Vec<TroubledView>,
    servers: Vec<ServerView>,
}

pub(super) async fn run(arguments: &TroubledArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let (survey, access_views) = tokio::join!(client.survey_health(arguments.page()), AccessViews::ask(client));
    let HealthSurvey { survey, findings, .. } = survey?;
    let uploads = Uploads::ask(client, &survey.status).await;
    let mut health = HealthView::of(&survey, &findings).with(access_views);
    health.degrade(uploads.troubles());
    match client.balancing_status().await {
        Ok(status) => health.degrade(status.troubles.into_iter().map(|trouble| trouble.text).collect()),
        Err(error) if error.code == Code::Unimplemented => {}
        Err(error) => health.degrade(vec![format!("racks and disks could not be checked: {error}")]),
    }
    output.result(&health, || health.text())?;
    let is_seen = stdout().is_terminal() && stderr().is_terminal();
    let reasons = if is_seen { "see above".to_owned() } else { health.reasons.join("; ") };
    match health.health {
        Health::Healthy => Ok(()),
        Health::Degraded => Err(Failure::Degraded { reasons }),
        Health::Unavailable => Err(Failure::Unavailable { reasons }),
    }
}

impl HealthView {
    fn of(survey: &ClusterSurvey, findings: &Findings) -> Self {
        let found = problems(survey, findings);
        let of_servers = shortages(&survey.servers)
            .filter_map(|(id, shortage)| Some(format!("`{id}`: {}", shortage.strip_prefix(WARNING_PREFIX)?)));
        Self {
            health: found.iter().map(|(health, _)| *health).max().unwrap_or(Health::Healthy),
            reasons: found.into_iter().map(|(_, reason)| reason).collect(),
            warnings: survey.status.warnings.iter().cloned().chain(of_servers).collect(),
            troubled: TroubledView::all(&survey.status),
            servers: ServerView::all(&survey.servers),
        }
    }

    fn with(mut self, access_views: AccessViews) -> Self {
        self.degrade(access_views.troubles());
        self.warnings.extend(access_views.warning);
        self
    }

    fn degrade(&mut self, troubles: Vec<String>) {
        for trouble in troubles {
            self.health = self.health.max(Health::Degraded);
            self.reasons.push(trouble);
        }
    }

    fn text(&self) -> String {
        let health = match self.health {
            Health::Healthy => "healthy",
            Health::Degraded => "degraded",
            Health::Unavailable => "unavailable",
        };
        let reasons: Vec<String> = self.reasons.iter().map(|reason| format!("\n  {reason}")).collect();
        let warnings: Vec<String> = self.warnings.iter().map(|warning| format!("\n  warning: {warning}")).collect();
        let (troubled, servers) = (troubled::text(&self.troubled), servers::text(&self.servers));
        format!("{health}{}{}{servers}{troubled}", reasons.concat(), warnings.concat())
    }
}

/// The problems and how serious they are, the worst first.
fn problems(survey: &ClusterSurvey, findings: &Findings) -> Vec<(Health, String)> {
    let status = &survey.status;
    let of_servers = survey.servers.iter().flat_map(|server| of_server(server, status, findings.get(&server.id)));
    let strangers = survey.strangers.iter().map(|Stranger { address, cluster_id }| {
        (Health::Unavailable, format!("`{address}` is of another cluster, `{cluster_id}`"))
    });
    let shortages = shortages(&survey.servers).filter(|(_, shortage)| !shortage.starts_with(WARNING_PREFIX));
    let mut problems: Vec<(Health, String)> = agreed(status, findings.get(&status.answered_by))
        .into_iter()
        .chain(findings.iter().flat_map(|(id, found)| found_by(id, found, status)))
        .chain(full_disks(&survey.servers))
        .chain(shortages.map(|(id, shortage)| (Health::Degraded, format!("`{id}`: {shortage}"))))
        .chain(of_servers)
        .chain(strangers)
        .collect();
    // The sort is stable, so problems of the whole cluster come first among equally serious ones.
    problems.sort_by_key(|(health, _)| std::cmp::Reverse(*health));
    problems
}

/// The problems that the server `id` has found. For the whole cluster, only the server that gave the status counts.
fn found_by(id: &str, found: &HealthFindings, status: &ClusterStatus) -> Vec<(Health, String)> {
    let mut problems = Vec::new();
    if id == status.answered_by {
        problems.extend(found.cluster_outages.iter().map(|outage| (Health::Unavailable, outage.clone())));
        problems.extend(found.broken_links.iter().map(|link| (Health::Degraded, link.clone())));
    } else if found.is_cut_off {
        let reason = format!("`{id}` runs, but is cut off from the controller{}", unreachable_text(found));
        problems.push((Health::Degraded, reason));
    }
    problems.extend(found.server_outages.iter().map(|outage| (Health::Unavailable, format!("`{id}`: {outage}"))));
    problems
}

/// The end of a sentence about a server that is cut off.
fn unreachable_text(found: &HealthFindings) -> String {
    if found.unreachable.is_empty() {
        return String::new();
    }
    format!(", and cannot reach `{}`", found.unreachable.join("`, `"))
}

/// The problems that show in the agreed state of the cluster.
fn agreed(status: &ClusterStatus, found: Option<&HealthFindings>) -> Vec<(Health, String)> {
    let counts = status.counts;
    let silent = status.members.iter().filter(|member| member.state == MemberState::Fenced);
    let silent: Vec<&str> = silent.map(|member| member.id.as_str()).collect();
    // The server cannot know whether those that it misses have a controller.
    let unreachable = found.map(unreachable_text).unwrap_or_default();
    let no_contact = format!("`{}` has no contact with a controller{unreachable}", status.answered_by);
    only_true([
        (status.cut_off || status.controller.is_none(), Health::Unavailable, no_contact),
        (counts.leaderless > 0, Health::Unavailable, format!("{} partitions without a leader", counts.leaderless)),
        (
            counts.at_minimum > 0,
            Health::Degraded,
            format!("{} partitions at or below their minimum of in-sync replicas", counts.at_minimum),
        ),
        (
            counts.under_replicated > 0,
            Health::Degraded,
            format!("{} partitions under-replicated", counts.under_replicated),
        ),
        (!silent.is_empty(), Health::Degraded, format!("not heard of: `{}`", silent.join("`, `"))),
    ])
}

/// The servers whose disks are full. If other servers still have room, these lead the partitions, and the ones with
/// full disks only count as missing replicas.
fn full_disks(servers: &[SurveyedServer]) -> Vec<(Health, String)> {
    let directory_of = |server: &SurveyedServer| server.storage.as_ref().ok()?.full_disk.clone();
    let full = servers.iter().filter_map(|server| directory_of(server).map(|directory| (&server.id, directory)));
    let full: Vec<_> = full.collect();
    let health = if full.len() == servers.len() { Health::Unavailable } else { Health::Degraded };
    let reason =
        |(id, directory)| (health, format!("the disk of `{id}` is full: nothing more is stored in `{directory}`"));
    full.into_iter().map(reason).collect()
}

/// The resources other than disk space that servers have run out of, each after the id of its server.
fn shortages(servers: &[SurveyedServer]) -> impl Iterator<Item = (&String, &String)> {
    let heard = servers.iter().filter_map(|server| Some((&server.id, server.storage.as_ref().ok()?)));
    heard.flat_map(|(id, storage)| storage.shortages.iter().map(move |shortage| (id, shortage)))
}

/// The problems with the files of one server. Other servers do not know about them.
fn of_server(server: &SurveyedServer, status: &ClusterStatus, found: Option<&HealthFindings>) -> Vec<(Health, String)> {
    let id = &server.id;
    let storage = match &server.storage {
        Ok(storage) => storage,
        Err(error) => {
            // If the whole cluster hears nothing from the server, another line already says so.
            let member = status.members.iter().find(|member| member.id == *id);
            let is_silent = member.is_some_and(|member| member.state == MemberState::Fenced);
            let health = if is_about_expired_certificate(error) { Health::Unavailable } else { Health::Degraded };
            return only_true([(!is_silent, health, format!("`{id}` could not be asked: {error}"))]);
        }
    };
    let failure = storage.metadata_failure.as_deref();
    let cut_off = storage.cut_off_from_nats.as_deref();
    only_true([
        (
            failure.is_some(),
            Health::Unavailable,
            format!("the metadata log of `{id}` failed: {}", failure.unwrap_or_default()),
        ),
        (
            storage.offline > 0,
            // A server with findings reports an outage itself if it leads one of them.
            if found.is_some() { Health::Degraded } else { offline_at(id, storage, status) },
            format!("{} partitions offline at `{id}`", storage.offline),
        ),
        (
            !storage.damaged_metadata.is_empty(),
            Health::Degraded,
            format!(
                "metadata of `{id}` is damaged and not written anew yet: `{}`",
                storage.damaged_metadata.join("`, `")
            ),
        ),
        (storage.damaged > 0, Health::Degraded, format!("{} partitions damaged at `{id}`", storage.damaged)),
        (
            cut_off.is_some(),
            Health::Degraded,
            format!("`{id}` misses messages from NATS: {}", cut_off.unwrap_or_default()),
        ),
    ])
}

/// Such a server cannot report its certificate here, and other clients refuse it too. Only the text has the cause.
fn is_about_expired_certificate(error: &CallError) -> bool {
    ["certificate expired", "certificate has expired"].iter().any(|text| error.message.contains(text))
}

/// How serious it is that partitions are offline at a server of an earlier release. If another server leads each of
/// them, they only lack a replica.
fn offline_at(id: &str, storage: &StorageTroubles, status: &ClusterStatus) -> Health {
    let is_led_elsewhere = |replica: &&TroubledReplica| {
        let is_it = |known: &&TroubledPartition| known.stream == replica.stream && known.partition == replica.partition;
        let known = status.troubled.iter().find(is_it);
        known.is_some_and(|known| known.leader.as_deref().is_some_and(|leader| leader != id))
    };
    let offline = storage.replicas.iter().filter(|replica| replica.storage.offline.is_some());
    // A partition that is not in the list may be led by this server.
    let elsewhere_count = offline.filter(is_led_elsewhere).count();
    if u32::try_from(elsewhere_count) == Ok(storage.offline) { Health::Degraded } else { Health::Unavailable }
}

fn only_true<const N: usize>(findings: [(bool, Health, String); N]) -> Vec<(Health, String)> {
    findings.into_iter().filter(|(is_so, ..)| *is_so).map(|(_, health, reason)| (health, reason)).collect()
}

#[cfg(test)]
mod tests;
