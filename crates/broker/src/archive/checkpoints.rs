//! A checkpoint is a round of uploads on all servers, and then a catalogue. The controller makes one in every interval,
//! and sweeps once a day.

use std::sync::Weak;
use std::time::Duration;

use liftbridge_metadata_raft::{ArchiveCommand, Catalogue, ClusterState, Command, LogIndex, Part};
use liftbridge_tiered_storage::Swept;
use liftbridge_tiered_storage::metrics::LAST_CATALOGUE;
use liftbridge_types::{ObjectId, Timestamp};
use tokio::time::Instant;

use crate::archive_access::Task;
use crate::errors::ArchiveCallError;
use crate::node::Node;
use crate::streams::Inflow;

const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// A regular catalogue waits so long for the slowest server.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_mins(10);
/// A server that has just started announces itself within this time.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
/// A deleted stream can be restored for this long.
const HISTORY: Duration = Duration::from_hours(48);
/// A sweep reads every catalogue.
const CATALOGUES_MAX: u64 = 576;
const SWEEP_INTERVAL: Duration = Duration::from_hours(24);

/// The state after a round on all servers.
pub(super) struct Checkpoint {
    pub(super) catalogue: Catalogue,
    /// Why it may lack messages that were committed before its time.
    pub(super) gap: Option<String>,
    /// Whether the only reason is that leaders changed during the round.
    pub(super) has_moved: bool,
}

impl Node {
    /// Requests a round, and waits for all servers for `timeout` at most.
    pub(super) async fn run_round(
        &self,
        is_backup: bool,
        damaged: Vec<ObjectId>,
        timeout: Duration,
    ) -> Result<Checkpoint, ArchiveCallError> {
        let (time, began) = (self.replicas.clock.now(), Instant::now());
        let command = Command::Archive(ArchiveCommand::RequestRound { is_backup, damaged });
        let request = self.member.agreement.reach_by(command, began + ANNOUNCE_TIMEOUT).await?;
        loop {
            if let Some(checkpoint) = self.checkpoint(request, time, began.elapsed(), timeout) {
                return Ok(checkpoint);
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// `None` while it is worth waiting for a server.
    fn checkpoint(
        &self,
        request: LogIndex,
        time: Timestamp,
        waited: Duration,
        timeout: Duration,
    ) -> Option<Checkpoint> {
        let (index, state) = (self.member.agreement.carried_out(), self.member.metadata.state());
        let (mut gap, is_running) = (None, self.member.lifecycle.is_running());
        for (id, broker) in state.brokers().iter().filter(|(_, broker)| !broker.fenced) {
            let trouble = match state.archive().uploaders.get(id) {
                Some(uploader) if uploader.answer.request >= request => uploader.answer.trouble.clone(),
                Some(uploader) if uploader.writer.incarnation == broker.incarnation => {
                    Some((waited > timeout || !is_running).then_some("its uploads have not ended")?.to_owned())
                }
                _ => {
                    Some((waited > ANNOUNCE_TIMEOUT).then_some("it does not upload, see `archive status`")?.to_owned())
                }
            };
            gap = gap.or(trouble.map(|trouble| format!("server `{id}`: {trouble}")));
        }
        let leader_gap = leader_gap(&state, request);
        let has_moved = gap.is_none() && leader_gap.is_some();
        let gap = gap.or(leader_gap);
        Some(Checkpoint { catalogue: catalogue(&state, index, time), gap, has_moved })
    }

    /// The catalogue of the present state, with this time.
    pub(super) fn present(&self, time: Timestamp) -> Catalogue {
        // The index comes first, because the state must have applied it.
        let index = self.member.agreement.carried_out();
        catalogue(&self.member.metadata.state(), index, time)
    }

    /// Keeps the present state under a name. It has everything that was committed before `time`.
    pub(super) async fn write_backup(&self, name: &str, time: Timestamp) -> Result<Catalogue, ArchiveCallError> {
        let present = || self.present(time);
        Ok(self
            .replicas
            .archive
            .archives()
            .write_backup(name, self.replicas.defaults.applied().streams.encryption, present)
            .await?)
    }

    pub(super) async fn write_catalogue(&self, catalogue: &Catalogue) -> Result<(), ArchiveCallError> {
        let access = &self.replicas.archive;
        let is_encrypted = self.replicas.defaults.applied().streams.encryption;
        let written = access.archives().write_catalogue(catalogue, is_encrypted).await;
        access.note(Task::Catalogue, written.as_ref().err().map(ToString::to_string));
        written?;
        metrics::gauge!(LAST_CATALOGUE).set(self.replicas.clock.now().since(Timestamp::EPOCH));
        Ok(())
    }

    /// Deletes the objects that neither this catalogue, nor a kept one, nor a pin refers to.
    pub(super) async fn sweep(&self, present: &Catalogue) -> Result<Swept, ArchiveCallError> {
        if !self.replicas.clock.is_confirmed() {
            let reason = "too few servers confirm this server's clock, so it cannot tell which pins have ended";
            return Err(ArchiveCallError::Refused(reason.to_owned()));
        }
        let access = &self.replicas.archive;
        let swept = access.archives().sweep(present, self.kept_catalogues()).await;
        access.note(Task::Sweep, swept.as_ref().err().map(|error| format!("the sweep has failed: {error}")));
        let Swept { deleted_objects, deleted_bytes, kept_objects } = *swept.as_ref().map_err(Clone::clone)?;
        tracing::info!(deleted_objects, deleted_bytes, kept_objects, "archive swept");
        Ok(swept?)
    }

    /// Whether the store has no later catalogue. A copy of this cluster could push out all of ours.
    async fn is_newest(&self, written: Option<&Catalogue>) -> bool {
        let archives = self.replicas.archive.archives();
        let Ok(folder) = archives.folder(archives.own_id()) else { return false };
        folder.catalogues().await.is_ok_and(|names| names.last().map(|it| it.time) == written.map(|it| it.time))
    }

    fn kept_catalogues(&self) -> usize {
        let count = HISTORY.as_secs() / self.replicas.archive.config.interval.as_secs().max(1);
        usize::try_from(count.clamp(2, CATALOGUES_MAX)).unwrap_or(usize::MAX)
    }
}

/// Names a partition that no leader may have uploaded in the round of this request. One without a leader comes first,
/// because another attempt does not help there.
fn leader_gap(state: &ClusterState, request: LogIndex) -> Option<String> {
    let mut changed = None;
    for stream in state.streams().iter().filter(|stream| stream.id.get() < request.get()) {
        for (number, partition) in stream.numbered_partitions() {
            let name = &stream.name;
            if partition.leader.is_none() {
                return Some(format!(
                    "partition {number} of stream `{name}` has no leader: see `partitions explain {name} {number}`"
                ));
            }
            if changed.is_none() && partition.leader_epoch.get() > request.get() {
                changed = Some(format!("the leader of partition {number} of stream `{name}` has changed: try again"));
            }
        }
    }
    changed
}

/// The catalogue without the mounts that follow another cluster. That cluster keeps their objects.
fn catalogue(state: &ClusterState, index: LogIndex, time: Timestamp) -> Catalogue {
    let mut catalogue = state.catalogue(index, time);
    catalogue
        .streams
        .retain(|it| !matches!(Inflow::of(&it.definition.overrides.topic_configs), Some(Inflow::Mount(..))));
    catalogue
}

/// Makes the regular checkpoints and sweeps, while this server is the controller.
pub(super) async fn keep_schedule(weak: Weak<Node>) {
    let (mut periods, mut written, mut unchanged_count) = (None, None::<Catalogue>, 0);
    while let Some(node) = Node::after(&weak, Duration::from_millis(250)).await {
        let (interval, now) =
            (node.replicas.archive.config.interval, node.replicas.clock.now().since(Timestamp::EPOCH));
        let present = [interval, SWEEP_INTERVAL].map(|length| now.as_secs() / length.as_secs().max(1));
        let before = periods.replace(present).unwrap_or(present);
        if node.member.raft_status.borrow().part != Part::Controller {
            // The controller reports these from now on.
            [Task::Catalogue, Task::Sweep].into_iter().for_each(|task| node.replicas.archive.note(task, None));
            continue;
        }
        if before == present || node.member.metadata.state().archive_location().is_none() {
            continue;
        }
        let Ok(Checkpoint { catalogue, .. }) = node.run_round(false, Vec::new(), ROUND_TIMEOUT).await else {
            continue;
        };
        let is_same = |it: &Catalogue| it.streams == catalogue.streams && it.access == catalogue.access;
        unchanged_count = if written.as_ref().is_some_and(is_same) { unchanged_count + 1 } else { 0 };
        // Equal catalogues are written until they have pushed out all that refer to more.
        if unchanged_count < node.kept_catalogues() || !node.is_newest(written.as_ref()).await {
            written = node.write_catalogue(&catalogue).await.ok().map(|()| catalogue.clone());
        }
        if before[1] != present[1] && written.is_some() {
            // Both note their own troubles, and may take longer than an interval.
            tokio::spawn(async move { drop((node.verify(false).await, node.sweep(&catalogue).await)) });
        }
    }
}
