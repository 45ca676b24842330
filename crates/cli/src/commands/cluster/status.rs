//! `cluster status`: shows the members, and whether every partition has a leader and all its replicas.

use liftbridge_client::{Client, ClusterStatus};
use serde::Serialize;

use super::members::{MemberView, short_table};
use super::troubled::{TroubledArguments, TroubledView, text};
use crate::commands::archive::Uploads;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Serialize)]
struct StatusView {
    cluster: String,
    feature_level: u32,
    controller: Option<String>,
    answered_by: String,
    /// Whether the server that answered has lost its connection to the other servers.
    cut_off: bool,
    /// The state of the object store, if the servers have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    archive: Option<String>,
    members: Vec<MemberView>,
    streams: u32,
    partitions: u32,
    partitions_without_leader: u32,
    partitions_at_minimum: u32,
    partitions_under_replicated: u32,
    partitions_paused: u32,
    partitions_readonly: u32,
    partitions_moving: u32,
    troubled: Vec<TroubledView>,
}

pub(super) async fn run(arguments: &TroubledArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let status = client.cluster_status(arguments.page()).await?;
    let status = StatusView { archive: Uploads::ask(client, &status).await.summary(), ..StatusView::of(&status) };
    output.result(&status, || status.text())
}

impl StatusView {
    fn of(status: &ClusterStatus) -> Self {
        let counts = status.counts;
        Self {
            cluster: status.cluster_id.clone(),
            feature_level: status.feature_level,
            controller: status.controller.clone(),
            answered_by: status.answered_by.clone(),
            cut_off: status.cut_off,
            archive: None,
            members: MemberView::all(status),
            streams: counts.streams,
            partitions: counts.partitions,
            partitions_without_leader: counts.leaderless,
            partitions_at_minimum: counts.at_minimum,
            partitions_under_replicated: counts.under_replicated,
            partitions_paused: counts.paused,
            partitions_readonly: counts.readonly,
            partitions_moving: counts.moving,
            troubled: TroubledView::all(status),
        }
    }

    fn text(&self) -> String {
        let controller = self.controller.as_deref().unwrap_or(if self.cut_off { "unknown" } else { "none" });
        let archive = self.archive.as_ref().map(|archive| format!("\narchive     {archive}")).unwrap_or_default();
        let cut_off = match self.cut_off {
            true => format!("\n`{}` answered and does not hear from the controller: this may be old", self.answered_by),
            false => String::new(),
        };
        format!(
            "cluster     {}, feature level {}\ncontroller  {controller}{archive}{cut_off}\n\n{}\n\n{} streams, {} partitions: \
             {} without a leader, {} at or below their minimum of in-sync replicas, {} under-replicated, {} paused, \
             {} read-only, {} moving{}",
            self.cluster,
            self.feature_level,
            short_table(&self.members),
            self.streams,
            self.partitions,
            self.partitions_without_leader,
            self.partitions_at_minimum,
            self.partitions_under_replicated,
            self.partitions_paused,
            self.partitions_readonly,
            self.partitions_moving,
            text(&self.troubled),
        )
    }
}
