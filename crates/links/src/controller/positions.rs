//! Copies the positions of groups, cursors and queues. This file reads them in both clusters.

mod deleted_queues;
mod obstacles;
mod replays;
mod storing;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{CommittedOffsets, FoundPositions, Outputs, PositionKind, Positions, QueueDefinition};
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkAnswer, LinkQuestion, PositionsRequest};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, PartitionId, StreamId};
use prost::Message;
use tokio::time::Instant;

pub(crate) use self::deleted_queues::QueueComparison;
pub(super) use self::obstacles::LastPositions;
use self::obstacles::Obstacles;
use self::replays::ReplaySync;
use super::LinkController;
use crate::Links;
use crate::group_names::{HIDDEN_OUTPUT, label};
use crate::rules::outputs::{Ends, HeldPositions};
use crate::rules::switches::is_switching;
use crate::source::{positions_from_wire, positions_request};
use crate::state::CopyStatus;
use crate::stored::Stream;

const INTERVAL: Duration = Duration::from_millis(900);
/// Each position of a queue is a change of the metadata.
const QUEUE_INTERVAL: Duration = Duration::from_secs(10);

type Logs = BTreeMap<(StreamId, PartitionId), CommittedOffsets>;

/// The streams here that get positions, by their names in the other cluster.
type Targets = BTreeMap<String, Stream>;

/// Why positions are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncMode {
    /// They are copied if their interval has passed.
    Periodic,
    /// A switch may finish after this round, so all are copied now.
    EndOfSwitch,
}

/// What a link controller remembers between its rounds.
#[derive(Default)]
pub(super) struct PositionSync {
    targets: Arc<Targets>,
    /// It has the digest of `theirs`, so the source sends positions only if they have changed.
    request: PositionsRequest,
    theirs: Arc<SourcePositions>,
    own: Arc<FoundPositions>,
    /// Whether all of theirs are stored as they are.
    is_synced: bool,
    /// When positions were last copied without an error.
    at: Option<Instant>,
    /// Whether `theirs` were asked for with the states of the queues.
    has_states: bool,
    /// When the positions of a queue were last stored, or states were last asked for.
    queues_at: Option<Instant>,
    /// The queues as they were last stored, so that the same states are not written again.
    stored_queues: BTreeMap<GroupInStream, QueueDefinition>,
    /// The groups that commit in transactions.
    held: BTreeMap<GroupInStream, HeldPositions>,
    obstacles: Obstacles,
    replays: ReplaySync,
}

/// The last answer of the source that had news.
#[derive(Default)]
struct SourcePositions {
    /// Counts these answers.
    number: u64,
    groups: Vec<Positions>,
    output_ends: Arc<Ends>,
    /// Why some groups are missing.
    failure: Option<String>,
    has_hidden_groups: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct GroupInStream {
    /// The name in the other cluster.
    stream: String,
    /// See [`label`].
    group: String,
}

impl GroupInStream {
    fn of(theirs: &Positions) -> Self {
        Self { stream: theirs.stream.clone(), group: label(theirs) }
    }
}

/// Whether a round stores queues.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Queues {
    Due,
    Later,
}

impl PositionSync {
    /// The streams in the other cluster that its jobs are known to write to.
    pub(super) fn named_outputs(&self) -> BTreeSet<&String> {
        let mut all = BTreeSet::new();
        for group in &self.theirs.groups {
            if let Outputs::Streams(names) = &group.outputs {
                all.extend(names.iter().filter(|name| name.as_str() != HIDDEN_OUTPUT));
            }
        }
        all
    }

    fn set_targets(&mut self, targets: Targets) {
        // A reset gives a mirror a new id, and after a handover its groups may have worked here.
        let state_of = |stream: &Stream| (stream.agreed.id, stream.stored.mirrored.is_some(), stream.stored.generation);
        let is_same = |name: &String| targets.get(name).map(state_of) == self.targets.get(name).map(state_of);
        if !targets.keys().chain(self.targets.keys()).all(is_same) {
            self.stored_queues.retain(|key, _| is_same(&key.stream));
            self.held.clear();
            self.request = positions_request(targets.keys().cloned().collect());
            self.at = None;
        }
        self.targets = Arc::new(targets);
    }
}

impl LinkController {
    /// Reads the positions of both clusters. Stores the source's if either side has changed, or some were left over.
    /// Fails only if the source does not answer: a position that cannot be read or stored stops no other one.
    pub(super) async fn copy_positions(&mut self, streams: &[Stream], mode: SyncMode) -> Result<(), CopyStatus> {
        let targets = streams.iter().filter_map(|own| Some((self.source_of_positions(own)?.to_owned(), own.clone())));
        let targets = Targets::from_iter(targets);
        if targets.is_empty() {
            self.positions = PositionSync::default();
            return Ok(());
        }
        let names = BTreeSet::from_iter(targets.values().map(|own| own.name().to_owned()));
        self.positions.set_targets(targets);
        if mode == SyncMode::Periodic && self.positions.at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(());
        }

        self.ask_source(self.positions.request.clone()).await?;
        let queues = self.ask_for_queues(mode).await?;
        let own = self.links.all_positions(&names).await;
        let copied = &mut self.positions;
        if copied.own.groups != own.groups || copied.own.failure != own.failure {
            let groups = BTreeSet::from_iter(own.groups.iter().map(label));
            copied.stored_queues.retain(|key, _| groups.contains(&key.group));
            copied.own = Arc::new(own);
            copied.is_synced = false;
        }
        if !copied.is_synced || mode == SyncMode::EndOfSwitch {
            self.store_all(mode, queues).await;
        }
        self.positions.at = Some(Instant::now());
        Ok(())
    }

    /// The stream in the other cluster whose positions may be newer than those here.
    fn source_of_positions(&self, own: &Stream) -> Option<&str> {
        let other = own.counterpart().filter(|it| it.cluster_id == self.link.stored.cluster_id)?;
        let theirs = self.described(&other.stream).filter(|it| it.identity == other.identity)?;
        let is_demoted = self.is_mirror_of_this_cluster(&theirs.name);
        let has_newer = match own.stored.handover {
            Some(Handover::SwitchesUntil(_)) => true,
            Some(_) => false,
            None if own.stored.mirrored.is_some() => !is_demoted,
            // Consumers read and commit in the former source until they are moved. After a takeover, their positions
            // there could lie among the strays.
            None => is_demoted && own.stored.switch.is_some() && theirs.generation == own.stored.generation,
        };
        (has_newer && own.name() != SCHEMAS.name).then_some(theirs.name.as_str())
    }

    async fn ask_source(&mut self, request: PositionsRequest) -> Result<(), CopyStatus> {
        let PositionsRequest { known_digest, with_states, .. } = request;
        let answer = self.remote.ask(|it| it.positions(request)).await?;
        if known_digest != Some(answer.digest) {
            let copied = &mut self.positions;
            copied.request.known_digest = Some(answer.digest);
            copied.theirs = Arc::new(SourcePositions {
                number: copied.theirs.number + 1,
                groups: answer.groups.into_iter().filter_map(positions_from_wire).collect(),
                output_ends: Arc::new(answer.output_ends.into_iter().map(|(name, it)| (name, it.offsets)).collect()),
                failure: (!answer.failure.is_empty()).then(|| format!("{:.256}", answer.failure)),
                has_hidden_groups: answer.has_hidden_groups,
            });
            copied.replays.theirs = answer.replays;
            copied.has_states = with_states;
            copied.is_synced = false;
        }
        Ok(())
    }

    /// States can be large, so they travel only in a round that stores queues.
    async fn ask_for_queues(&mut self, mode: SyncMode) -> Result<Queues, CopyStatus> {
        let copied = &mut self.positions;
        if mode == SyncMode::Periodic && copied.queues_at.is_some_and(|at| at.elapsed() <= QUEUE_INTERVAL) {
            return Ok(Queues::Later);
        }
        let is_mirrored = |name: &String| copied.targets.get(name).is_some_and(|own| own.stored.mirrored.is_some());
        let has_queues =
            copied.theirs.groups.iter().any(|it| it.kind == PositionKind::Queue && is_mirrored(&it.stream));
        if has_queues && !copied.has_states && self.links.local().has_delays_level() {
            let request = PositionsRequest { known_digest: None, with_states: true, ..copied.request.clone() };
            let outcome = self.ask_source(request).await;
            // Also after a failure, so that the next rounds copy the other positions.
            self.positions.queues_at = Some(Instant::now());
            outcome?;
        }
        Ok(Queues::Due)
    }
}

impl Links {
    /// The partitions whose logs agree with the other cluster's now. In a log that has parted, its positions would
    /// point at other messages.
    pub(crate) async fn in_sync_partitions(
        &self,
        streams: Vec<&Stream>,
        mode: SyncMode,
    ) -> BTreeSet<(StreamId, PartitionId)> {
        let leaders = streams.iter().flat_map(|it| &it.agreed.partitions).filter_map(|it| it.leader.clone()).collect();
        let question =
            LinkQuestion { mirrors: streams.iter().map(|it| it.agreed.id.get()).collect(), ..LinkQuestion::default() };
        let answers = self.local().ask(&leaders, question.encode_to_vec().into()).await;
        let found = answers.into_iter().filter_map(|it| LinkAnswer::decode(it?).ok()).flat_map(|it| it.in_step);
        let found = found.filter_map(|it| Some((StreamId::new(it.stream_id), PartitionId::new(it.partition)?)));
        // All partitions of a switch that is ready or finished have agreed with the source's last offsets.
        let has_agreed = |stream: &Stream| {
            stream.stored.mirrored.is_none()
                || mode == SyncMode::EndOfSwitch && is_switching(&stream.stored) && self.is_ready(stream)
        };
        found.chain(streams.into_iter().filter(|it| has_agreed(it)).flat_map(Stream::partition_keys)).collect()
    }
}

/// A cursor stops at the last message here. Kafka's groups and queues also pass the empty offsets behind that.
fn local_log(stream: &Stream, kind: PositionKind, logs: &Logs, partition: u32) -> Option<Range<Offset>> {
    let log = logs.get(&(stream.agreed.id, PartitionId::new(partition)?))?;
    let end = match kind {
        PositionKind::Cursor => log.visible_end,
        PositionKind::Kafka | PositionKind::Queue => log.decided_end.max(log.visible_end),
    };
    Some(log.start..end)
}
