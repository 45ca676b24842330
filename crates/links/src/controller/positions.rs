//! Copies the positions of groups, cursors and queues to mirrors.

mod replays;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_broker::{CommittedOffsets, PositionKind, Positions, QueueDefinition};
use liftbridge_metadata_raft::{Queue, QueueOwner};
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkAnswer, LinkQuestion, PositionsRequest};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, PartitionId, StreamId, matches_name};
use prost::Message;
use tokio::time::Instant;

use self::replays::ReplaySync;
use super::{LinkController, StatusEntries};
use crate::Links;
use crate::facts::Note;
use crate::rules::positions::{OwnPositions, capped, capped_queue, changed, changed_queue, copy_mode};
use crate::rules::queues::QueuePair;
use crate::rules::roles::OWN_GROUPS_MAX;
use crate::source::{group_name, kind_name, positions_from_wire, positions_request};
use crate::state::{CopyStatus, waiting};
use crate::stored::Stream;

const INTERVAL: Duration = Duration::from_millis(900);
/// Each position of a queue is a change of the metadata.
const QUEUE_INTERVAL: Duration = Duration::from_secs(10);

type Logs = BTreeMap<(StreamId, PartitionId), CommittedOffsets>;

/// Why positions are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncMode {
    /// They are copied if their interval has passed.
    Periodic,
    /// A switch finishes after this round, so all are copied now.
    EndOfSwitch,
}

/// What a link controller remembers between its rounds.
#[derive(Default)]
pub(super) struct PositionSync {
    /// It has the digest of `theirs`, so the source sends positions only if they have changed.
    request: PositionsRequest,
    theirs: Vec<Positions>,
    own: Vec<Positions>,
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
    obstacles: BTreeMap<GroupInStream, Obstacle>,
    replays: ReplaySync,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct GroupInStream {
    /// A reset gives a mirror a new id, under which its queues have no states.
    stream_id: StreamId,
    /// Its name here.
    stream: String,
    /// See [`label`].
    group: String,
}

/// Why a group is not copied, or not all of it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    HasMembers,
    NeedsUpgrade,
    MemoryFull,
    NameTaken,
    ReplaysBehind,
}

/// The positions of one mirror in one round.
struct MirrorPositions<'a> {
    stream: &'a Stream,
    source: &'a str,
    own: Vec<&'a Positions>,
    logs: &'a Logs,
    /// All mirrors of the link, with their names in the source.
    mirrors: &'a [(&'a Stream, String)],
    queues: Queues,
}

/// Whether a round stores queues.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Queues {
    Due,
    Later,
}

/// A group as `KIND/NAME`, which is its form in the status and in the metadata.
fn label(positions: &Positions) -> String {
    format!("{}/{}", kind_name(positions.kind), positions.name)
}

impl LinkController {
    /// Copies the positions that have changed, and notes the groups that are left alone.
    pub(super) async fn copy_positions(
        &mut self,
        streams: &[Stream],
        mode: SyncMode,
        entries: &mut StatusEntries,
    ) -> Result<(), CopyStatus> {
        let is_due = mode == SyncMode::EndOfSwitch || self.positions.at.is_none_or(|at| at.elapsed() >= INTERVAL);
        let outcome = if is_due { self.copy_changed(streams, mode).await } else { Ok(()) };
        for (GroupInStream { stream, group, .. }, obstacle) in &self.positions.obstacles {
            let note = match obstacle {
                Obstacle::HasMembers => Note::GroupHasMembers { group },
                Obstacle::NeedsUpgrade => Note::QueueNeedsUpgrade { group },
                Obstacle::MemoryFull => Note::QueueMemoryFull { group },
                Obstacle::NameTaken => Note::QueueNameTaken { group },
                Obstacle::ReplaysBehind => Note::QueueReplaysBehind { group },
            };
            note.add_to(entries.of(stream));
        }
        outcome
    }

    /// Notes the groups that work in a mirror. Operators see them, and the source learns of them when it is demoted.
    async fn save_own_groups(&self, stream: &Stream, own: &[&Positions]) -> Result<(), CopyStatus> {
        let groups = Vec::from_iter(own.iter().filter(|it| it.is_own).map(|it| label(it)).take(OWN_GROUPS_MAX));
        self.links
            .update_stream(stream.name(), |stored| {
                // In a former source, all groups have committed. Its list has those that worked in both clusters, and
                // only shrinks.
                if stored.was_source {
                    stored.own_groups.retain(|known| own.iter().any(|group| group.is_own && label(group) == *known));
                } else if stored.mirrored.is_some() {
                    stored.own_groups.clone_from(&groups);
                }
            })
            .await?;
        Ok(())
    }

    /// Reads the positions of both clusters. Stores the source's if either side has changed, or some were left over.
    async fn copy_changed(&mut self, streams: &[Stream], mode: SyncMode) -> Result<(), CopyStatus> {
        let cluster_id = self.links.broker.cluster_id();
        let has_newer = |own: &Stream, source_cluster: &str| match own.stored.handover {
            Some(Handover::SwitchesUntil(_)) => true,
            Some(_) => false,
            None => source_cluster != cluster_id && own.name() != SCHEMAS.name,
        };
        let mirrors = streams.iter().filter_map(|own| {
            Some((own, self.source_of(own).filter(|it| has_newer(own, &it.source_cluster))?.name.clone()))
        });
        let mirrors = Vec::from_iter(mirrors);

        let names = Vec::from_iter(mirrors.iter().map(|(_, source)| source.clone()));
        if names != self.positions.request.streams {
            self.positions.request = positions_request(names);
            self.positions.obstacles.clear();
        }
        let ids = BTreeSet::from_iter(mirrors.iter().map(|(own, _)| own.agreed.id));
        self.positions.stored_queues.retain(|key, _| ids.contains(&key.stream_id));
        if mirrors.is_empty() {
            return Ok(());
        }

        self.ask_source(self.positions.request.clone()).await?;
        let queues = self.ask_for_queues(mode).await?;
        let own = self.links.all_positions(&mirrors.iter().map(|(own, _)| own.name().to_owned()).collect()).await?;
        let copied = &mut self.positions;
        if copied.own != own {
            let groups = BTreeSet::from_iter(own.iter().map(label));
            copied.stored_queues.retain(|key, _| groups.contains(&key.group));
            copied.own = own;
            copied.is_synced = false;
        }

        if !copied.is_synced
            && let Err(status) = self.store_all(&mirrors, mode, queues).await
        {
            self.positions.is_synced = false;
            return Err(status);
        }
        self.positions.at = Some(Instant::now());
        Ok(())
    }

    async fn ask_source(&mut self, request: PositionsRequest) -> Result<(), CopyStatus> {
        let PositionsRequest { known_digest, with_states, .. } = request;
        let answer = self.remote.ask(|it| it.positions(request)).await?;
        if known_digest != Some(answer.digest) {
            let copied = &mut self.positions;
            copied.request.known_digest = Some(answer.digest);
            copied.theirs = answer.groups.into_iter().filter_map(positions_from_wire).collect();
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
        let has_queues = copied.theirs.iter().any(|group| group.kind == PositionKind::Queue);
        if has_queues && !copied.has_states && self.links.local().has_delays_level() {
            let request = PositionsRequest { known_digest: None, with_states: true, ..copied.request.clone() };
            let outcome = self.ask_source(request).await;
            // Also after a failure, so that the next rounds copy the other positions.
            self.positions.queues_at = Some(Instant::now());
            outcome?;
        }
        Ok(Queues::Due)
    }

    /// Stores the source's positions in those partitions of the mirrors that agree with the source. Each mirror comes
    /// with its name in the source.
    async fn store_all(
        &mut self,
        mirrors: &[(&Stream, String)],
        mode: SyncMode,
        queues: Queues,
    ) -> Result<(), CopyStatus> {
        let own = self.positions.own.clone();
        let read = mirrors.iter().filter(|(_, source)| self.positions.theirs.iter().any(|it| it.stream == *source));
        let partitions = self.links.in_sync_partitions(read.map(|(own, _)| *own).collect(), mode).await;
        let logs = self.links.local().committed(partitions.clone()).await;

        // Positions in a partition without an answer are left out, and after the switch no round would copy them.
        if mode == SyncMode::EndOfSwitch {
            for (id, _) in partitions.iter().filter(|partition| !logs.contains_key(*partition)) {
                if mirrors.iter().any(|(stream, _)| stream.agreed.id == *id && self.links.is_ready_to_switch(stream)) {
                    return Err(waiting("the leader of a partition here does not answer"));
                }
            }
        }

        self.positions.is_synced = true;
        // Only a round that stores queues finds these obstacles.
        self.positions
            .obstacles
            .retain(|_, it| matches!(it, Obstacle::MemoryFull | Obstacle::ReplaysBehind) && queues == Queues::Later);
        self.positions.replays.followed.clear();
        for (stream, source) in mirrors {
            let own = Vec::from_iter(own.iter().filter(|it| it.stream == stream.name()));
            self.save_own_groups(stream, &own).await?;
            self.store(MirrorPositions { stream, source, own, logs: &logs, mirrors, queues }).await?;
        }
        if queues == Queues::Due {
            self.copy_replays(mirrors, &logs, mode).await?;
        }
        Ok(())
    }

    /// Stores the positions of the groups that `--groups` chooses. A group with members here is left alone.
    async fn store(
        &mut self,
        MirrorPositions { stream, source, own, logs, mirrors, queues }: MirrorPositions<'_>,
    ) -> Result<(), CopyStatus> {
        let links = &self.links;
        let copied = &mut self.positions;
        let stored = &stream.stored;
        let groups = stored.mirrored.iter().flat_map(|group| &group.options).flat_map(|group| &group.groups);
        let is_chosen = |group: &Positions| {
            groups.clone().next().is_none() || groups.clone().any(|pattern| matches_name(pattern, group_name(group)))
        };
        let own = BTreeMap::from_iter(own.into_iter().map(|group| ((group.kind, &group.name), group)));
        for theirs in copied.theirs.iter().filter(|group| group.stream == source && is_chosen(group)) {
            let own = own.get(&(theirs.kind, &theirs.name)).copied();
            let key =
                GroupInStream { stream_id: stream.agreed.id, stream: stream.name().to_owned(), group: label(theirs) };
            if copied.queue_pair(links, &self.link.name, theirs, mirrors).is_some_and(|pair| !pair.is_copy()) {
                copied.obstacles.insert(key, Obstacle::NameTaken);
                // That queue may read no mirror, and then no position shows that it was deleted.
                copied.is_synced = false;
                continue;
            }
            let may_have_moved = stored.was_source && !stored.own_groups.contains(&label(theirs));
            let own_positions = if may_have_moved { OwnPositions::FollowMovedGroup } else { OwnPositions::Keep };
            let Some(terms) = copy_mode(theirs, own, own_positions) else { continue };
            if own.is_some_and(|group| group.has_members) {
                copied.obstacles.insert(key, Obstacle::HasMembers);
                continue;
            }
            if theirs.queue.needs_delays_level() && !links.local().has_delays_level() {
                copied.obstacles.insert(key, Obstacle::NeedsUpgrade);
                continue;
            }

            let log_of = |partition| local_log(stream, theirs.kind, logs, partition);
            let wanted =
                Positions { offsets: capped(theirs, log_of), queue: capped_queue(theirs, log_of), ..theirs.clone() };
            copied.is_synced &= wanted == *theirs;
            if theirs.kind != PositionKind::Queue {
                if let Some(changed) = changed(wanted, own) {
                    links.local().store_positions(&self.link.name, &stream.agreed, &changed, terms).await?;
                }
                continue;
            }

            // A queue begins anew at the stored positions, so it needs those of all partitions at once.
            if queues == Queues::Later || wanted.offsets.len() < theirs.offsets.len() {
                copied.is_synced = false;
                continue;
            }
            // A replayed message that retention has removed here would be neither in the queue nor among its letters.
            if wanted.offsets.iter().all(|(partition, offset)| Some(offset) <= theirs.offsets.get(partition)) {
                copied.replays.followed.entry(theirs.name.clone()).or_default().insert(stream.agreed.id);
            } else {
                copied.obstacles.insert(key.clone(), Obstacle::ReplaysBehind);
            }
            let Some(wanted) = changed_queue(wanted, own, copied.stored_queues.get(&key)) else { continue };
            copied.stored_queues.remove(&key);
            links.local().store_positions(&self.link.name, &stream.agreed, &wanted, terms).await?;
            copied.queues_at = Some(Instant::now());
            if let Some(obstacle) = links.store_states(stream, &wanted).await? {
                copied.obstacles.insert(key, obstacle);
                copied.is_synced = false;
            } else {
                copied.stored_queues.insert(key, wanted.queue);
            }
        }
        Ok(())
    }
}

impl PositionSync {
    /// `None` unless these are the positions of a queue, and a queue here has its name.
    fn queue_pair(
        &self,
        links: &Links,
        link: &str,
        theirs: &Positions,
        mirrors: &[(&Stream, String)],
    ) -> Option<QueuePair> {
        if theirs.kind != PositionKind::Queue {
            return None;
        }
        let own = links.local().state(|state| state.queues().get(&theirs.name).cloned())?;
        let mut original = Queue::new(own.name.clone(), None, theirs.queue.has_kafka_defaults);
        // Settings that are not valid here cannot be stored either.
        original.set_texts(theirs.queue.settings.clone()).ok()?;

        let is_namesake = |group: &Positions| group.kind == PositionKind::Queue && group.name == theirs.name;
        let read = mirrors.iter().filter(|(mirror, _)| own.streams.contains_key(&mirror.agreed.name));
        let sources = BTreeSet::from_iter(read.map(|(_, source)| source));
        let stream_count = own.streams.keys().filter(|name| links.stream(name.as_str()).is_some()).count();
        Some(QueuePair {
            created_here: own.created_at(),
            created_there: original.created_at(),
            shares_stream: self.theirs.iter().any(|group| is_namesake(group) && sources.contains(&group.stream)),
            belongs_to_link: own.owner() == Some(QueueOwner::of_link(link)),
            is_unused: sources.len() == stream_count
                && !self.own.iter().any(|group| is_namesake(group) && group.is_own),
        })
    }
}

impl Links {
    /// Adds its states to a queue that has just begun anew. Until then, and after a failure, it has only its positions.
    async fn store_states(&self, stream: &Stream, queue: &Positions) -> Result<Option<Obstacle>, CopyStatus> {
        if queue.queue.states.is_empty() || !self.local().has_delays_level() {
            return Ok(None);
        }
        let Some(id) = self.local().store_queue_states(&stream.agreed, queue).await? else {
            return Ok(Some(Obstacle::MemoryFull));
        };
        let leaders = stream.agreed.partitions.iter().filter_map(|it| it.leader.clone()).collect();
        let question = LinkQuestion { replaced_queue: Some(id), ..LinkQuestion::default() };
        if self.local().ask(&leaders, question.encode_to_vec().into()).await.contains(&None) {
            return Err(waiting("the leader of a partition here does not answer"));
        }
        Ok(None)
    }

    /// The partitions whose logs agree with the source now. In a log that has parted, the source's positions would
    /// point at other messages.
    pub(crate) async fn in_sync_partitions(
        &self,
        mirrors: Vec<&Stream>,
        mode: SyncMode,
    ) -> BTreeSet<(StreamId, PartitionId)> {
        let leaders = mirrors.iter().flat_map(|it| &it.agreed.partitions).filter_map(|it| it.leader.clone()).collect();
        let question =
            LinkQuestion { mirrors: mirrors.iter().map(|it| it.agreed.id.get()).collect(), ..LinkQuestion::default() };
        let answers = self.local().ask(&leaders, question.encode_to_vec().into()).await;
        let found = answers.into_iter().filter_map(|it| LinkAnswer::decode(it?).ok()).flat_map(|it| it.in_step);
        let found = found.filter_map(|it| Some((StreamId::new(it.stream_id), PartitionId::new(it.partition)?)));
        // All partitions of a switch that is ready have agreed with the source's last offsets.
        let ready = mirrors.iter().filter(|it| mode == SyncMode::EndOfSwitch && self.is_ready_to_switch(it));
        found.chain(ready.flat_map(|it| it.agreed.numbered_partitions().map(|(id, _)| (it.agreed.id, id)))).collect()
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
