//! Says what a round has to do for each partition that this server leads.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_commitlog::{LogView, RetentionLimits, SegmentSummary};
use liftbridge_metadata_raft::{LogIndex, Partition as AgreedPartition, PartitionName, Stream};
use liftbridge_partition::{LogKey, Partition, ReadFailure, RunState, retention_limits};
use liftbridge_tiered_storage::{ArchiveError, Job, LeaderLog, LogRead, Round};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{ArchivePointer, JetStreamSettings, ObjectId, Offset, StreamSettings};
use tokio::time::Instant;

use crate::node::Node;
use crate::streams::Inflow;
use crate::streams::LocalStream;

const READ_BYTES: usize = 1024 * 1024;
/// For how long a round yields to publishers at most. The next one has all that they publish meanwhile.
const YIELD_TIME_MAX: Duration = Duration::from_secs(10);

/// What was asked of a round.
#[derive(Debug, Default)]
pub(super) struct RoundRequest {
    /// Set for a backup: the index at which it was requested.
    pub(super) backup: Option<LogIndex>,
    pub(super) damaged: BTreeSet<ObjectId>,
}

/// A partition that this server leads.
pub(super) struct Led {
    pub(super) stream: Arc<LocalStream>,
    pub(super) replica: Arc<Partition>,
    /// The end of the messages that this round has to upload. `None` until its first job.
    goal: Option<Offset>,
    yields_until: Instant,
}

/// How far the work for one partition has come.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Done,
    /// More messages wait.
    Partly,
    /// The leader does not know yet what is committed.
    NotReady,
    /// A backup waits for the end of a transaction.
    HeldBack,
}

/// The partitions led here, without mounted ones.
pub(super) fn led_here(node: &Node) -> Vec<Led> {
    let mut streams = node.replicas.streams.all();
    streams.retain(|stream| !Inflow::of(&stream.settings.topic_configs).is_some_and(Inflow::is_mount));
    // Work queues come first, because they keep their finished jobs until a backup has them. Schemas come last, so that
    // the round has those of all messages that it takes from this server.
    let is_held = |stream: &LocalStream| stream.jetstream.as_ref().is_some_and(|it| it.removes_finished());
    streams.sort_unstable_by_key(|stream| (!is_held(stream), stream.name.as_str() == SCHEMAS.name, stream.id));
    let yields_until = Instant::now() + YIELD_TIME_MAX;
    let of_stream = |stream: &Arc<LocalStream>| -> Vec<Led> {
        let replicas = stream.partitions.iter().filter_map(|partition| partition.leading_replica());
        replicas
            .map(|replica| Led { stream: Arc::clone(stream), replica: Arc::clone(replica), goal: None, yields_until })
            .collect()
    };
    streams.iter().flat_map(of_stream).collect()
}

impl Led {
    /// Whether regular rounds upload it. Tiered messages cannot be read without their schemas, so those go along.
    fn is_uploaded(&self, node: &Node) -> bool {
        let has_schemas = self.stream.name.as_str() == SCHEMAS.name && node.member.owns(SCHEMAS.name);
        self.stream.settings.tiered || has_schemas && node.replicas.streams.all().iter().any(|it| it.settings.tiered)
    }

    /// The end of the messages that a regular round uploads.
    pub(super) fn regular_goal(&self, node: &Node, segments: &[SegmentSummary]) -> Offset {
        let (settings, committed) = (&self.stream.settings, self.replica.published_state().seen().decided.decided_end);
        match self.is_uploaded(node) {
            true if node.replicas.archive.config.uploads_newest || settings.removes_single_messages() => committed,
            true => segments.last().map_or(Offset::ZERO, |newest| newest.offsets.start.min(committed)),
            false => Offset::ZERO,
        }
    }

    /// Adds the partition's job to the round.
    pub(super) async fn add_to(
        &mut self,
        round: &mut Round<'_>,
        node: &Node,
        orders: &RoundRequest,
    ) -> Result<Progress, ArchiveError> {
        let Some((name, agreed, stream)) = self.agreed(node) else { return Ok(Progress::Done) };
        let (settings, seen) = (self.stream.settings.clone(), self.replica.published_state().seen());
        let (uploads, archived) = (self.is_uploaded(node) || orders.backup.is_some(), agreed.archived());
        if !uploads && archived.is_none() {
            return Ok(Progress::Done);
        }
        if seen.state == RunState::Open && !(seen.leads && seen.high_watermark >= seen.led_from) {
            return Ok(Progress::NotReady);
        }
        let has_news = uploads && seen.high_watermark > archived.as_ref().map_or(Offset::ZERO, |pointer| pointer.end);
        let view = match seen.state == RunState::Paused && !has_news && orders.damaged.is_empty() {
            true => None,
            false => self.replica.view_for_upload().await,
        };
        let key = (self.stream.id, name.partition);
        let log = view.map(|view| LedLog {
            node,
            yields_until: self.yields_until,
            replica: Arc::clone(&self.replica),
            key,
            compared_end: view.compared_end().max(agreed.tombstones_end()),
            view,
            may_skip_damage: agreed.isr.len() == agreed.replicas.len(),
        });
        if log.is_none() && (has_news || uploads && seen.state != RunState::Paused) {
            round.trouble.get_or_insert_with(|| "a partition is offline, so it is not uploaded".to_owned());
        }
        let regular = self.regular_goal(node, &log.as_ref().map(LedLog::segments).unwrap_or_default());
        let is_first_look = self.goal.is_none();
        let goal = *self.goal.get_or_insert(if orders.backup.is_some() { seen.high_watermark } else { regular });
        let is_held_back = orders.backup.is_some() && seen.decided.decided_end < goal;
        if is_held_back && is_first_look {
            tracing::info!(stream = %name.stream, partition = %name.partition, offset = %seen.decided.decided_end,
                    "a backup waits for an open transaction: `liftbridge-admin partitions explain` names it");
        }
        let lack = lack_of_key(node, &agreed);
        let is_held = settings.encryption && lack.is_some();
        if is_held && has_news {
            round.trouble = round.trouble.take().or_else(|| lack.clone());
        }
        let none = BTreeSet::new();
        let job = Job {
            partition: name,
            definition: stream.definition(),
            leader_epoch: agreed.leader_epoch,
            version: agreed.archive.version,
            pointer: agreed.archive.pointer.clone(),
            trimmed_to: agreed.trimmed_to,
            log: log.as_ref().map(|log| log as &dyn LeaderLog),
            goal: if is_held { Offset::ZERO } else { goal },
            retention: limits_by_confirmed_clock(node, &settings),
            is_compacted: settings.replaces_messages(),
            has_removal_records: JetStreamSettings::has_removals_in(&settings.topic_configs),
            needs_compacting: settings.compact_enabled && !is_held && node.compacted_archives.holds_back(key, &agreed),
            is_encrypted: settings.encryption,
            rewraps: lack.is_none() && archived.is_some_and(|pointer| has_keys_to_rewrap(node, &pointer)),
            damaged: if is_held { &none } else { &orders.damaged },
            now: node.replicas.clock.now(),
        };
        let at_end = if is_held_back { Progress::HeldBack } else { Progress::Done };
        Ok(if round.add(&job).await? { Progress::Partly } else { at_end })
    }

    fn agreed(&self, node: &Node) -> Option<(PartitionName, AgreedPartition, Arc<Stream>)> {
        let (state, partition) = (node.member.metadata.state(), self.replica.route().partition);
        let stream = state.streams().get(self.stream.name.as_str()).filter(|stream| stream.id == self.stream.id)?;
        let agreed = stream.partition(partition).filter(|agreed| agreed.leader.as_ref() == Some(&node.member.id))?;
        Some((
            PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition },
            agreed.clone(),
            Arc::clone(stream),
        ))
    }
}

/// Whether the archive needs a former master key, and this server has all that it needs.
fn has_keys_to_rewrap(node: &Node, pointer: &ArchivePointer) -> bool {
    let keys = node.replicas.host.keys();
    let used = &pointer.master_keys;
    used.iter().any(|id| !keys.is_current(id)) && used.iter().all(|id| keys.ids().contains(id))
}

/// The limits of retention. A clock that may be wrong removes nothing for its age.
fn limits_by_confirmed_clock(node: &Node, settings: &StreamSettings) -> RetentionLimits {
    let age = settings.retention_max_age.filter(|_| node.replicas.clock.is_confirmed());
    RetentionLimits { age, ..retention_limits(settings) }
}

/// Why this server's current master key must not encrypt the partition in the archive: every replica has to read it.
pub(super) fn lack_of_key(node: &Node, agreed: &AgreedPartition) -> Option<String> {
    let Some(current) = node.replicas.host.keys().check_values().pop() else {
        return Some("encrypted streams are not uploaded: this server has no master key".to_owned());
    };
    let state = node.member.metadata.state();
    let has_it = |id: &&_| state.archive().uploaders.get(*id).is_some_and(|uploader| uploader.keys.contains(&current));
    let lacking = agreed.replicas.iter().find(|id| !has_it(id))?;
    Some(format!(
        "encrypted streams are not uploaded: `{lacking}` does not have the master key `{}` of `{}`. Give all servers the \
         same keys",
        current.0, node.member.id
    ))
}

struct LedLog<'a> {
    node: &'a Node,
    yields_until: Instant,
    replica: Arc<Partition>,
    key: LogKey,
    view: LogView,
    /// The upload has read no value that a record before this offset replaces.
    compared_end: Offset,
    /// Whether all replicas are in sync. Otherwise one that is away may have the records that are damaged here.
    may_skip_damage: bool,
}

impl LedLog<'_> {
    /// A tight disk needs the room that the upload makes.
    fn may_yield(&self) -> bool {
        Instant::now() < self.yields_until && !self.node.replicas.archive.backlog.lock().is_disk_tight
    }
}

impl LeaderLog for LedLog<'_> {
    fn committed(&self) -> Range<Offset> {
        self.view.log_start()..self.replica.published_state().seen().decided.decided_end
    }

    fn segments(&self) -> Vec<SegmentSummary> {
        self.view.segments()
    }

    fn on_replaced(&self, pointer: &ArchivePointer) {
        self.node.compacted_archives.on_replaced(self.key, pointer, self.compared_end);
    }

    fn read(&self, offsets: Range<Offset>) -> BoxFuture<'_, LogRead> {
        Box::pin(async move {
            let read = self.replica.read_stored(&self.view, offsets, READ_BYTES).await;
            // A rest after each of 10,000 small partitions would take too long.
            let bytes: usize = read.iter().flatten().map(|batch| batch.bytes().len()).sum();
            if bytes >= READ_BYTES / 2 && self.may_yield() {
                self.node.replicas.host.yield_to_publishers().await;
            }
            match read {
                _ if self.replica.published_state().tombstones_end() > self.compared_end => {
                    LogRead::Failed("tombstones were removed during the upload: raise the delete retention".to_owned())
                }
                Ok(batches) => LogRead::Batches(batches),
                Err(ReadFailure::Damaged(offsets)) if self.may_skip_damage => LogRead::DamagedUntil(offsets.end),
                // The stream was deleted.
                Err(ReadFailure::Closed(_)) => LogRead::Batches(Vec::new()),
                Err(failure) => LogRead::Failed(failure.to_string()),
            }
        })
    }
}
