//! Decides for each group of the source what is stored here, and stores it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_broker::{LinkError, Outputs, PositionCopy, PositionKind, Positions, stays_in_its_cluster};
use liftbridge_metadata_raft::QueueOwner;
use liftbridge_proto::v1::LinkQuestion;
use liftbridge_types::{PartitionId, SettingDefinition, StreamId, StreamSetting};
use prost::Message;
use tokio::time::Instant;

use super::{GroupInStream, Logs, Queues, SyncMode, Targets, local_log};
use crate::concurrently::concurrently;
use crate::controller::LinkController;
use crate::controller::following::takes_name;
use crate::facts::GroupProblem;
use crate::group_names::{HIDDEN_OUTPUT, group_name, label};
use crate::rules::outputs::{Ends, Snapshot};
use crate::rules::positions::{OwnPositions, capped, capped_queue, changed, changed_queue, copy_mode, raise_to_start};
use crate::rules::queues::QueuePair;
use crate::rules::roles::OWN_GROUPS_MAX;
use crate::source::{outputs_among, queue_of};
use crate::stored::Stream;

const LEADER_IS_SILENT: &str = "the leader of a partition here does not answer";

/// What one round knows, and what it has found.
struct Round<'a> {
    targets: &'a Targets,
    queues: Queues,
    /// By the name of the stream here, and then by [`label`].
    own: BTreeMap<&'a str, BTreeMap<String, &'a Positions>>,
    in_sync: BTreeSet<(StreamId, PartitionId)>,
    /// Those of the partitions in sync whose leaders have answered.
    logs: Logs,
    output_ends: Ends,
    /// For the queues that were looked at: whether another queue has the name here.
    taken_names: BTreeMap<String, bool>,
    problems: BTreeMap<GroupInStream, GroupProblem>,
}

/// Positions that have to be stored.
struct Write<'a> {
    key: GroupInStream,
    stream: &'a Stream,
    positions: Positions,
    terms: PositionCopy,
    /// What storing them has found.
    problem: Option<GroupProblem>,
}

/// The writes of one queue. Each changes its entry in the metadata, so they take turns.
struct QueueWrites<'a> {
    /// The queue that had the name here when the round compared it with the source's.
    compared_id: Option<u64>,
    writes: Vec<Write<'a>>,
}

impl LinkController {
    /// Stores the source's positions in those partitions that agree with the source.
    pub(super) async fn store_all(&mut self, mode: SyncMode, queues: Queues) {
        let targets = Arc::clone(&self.positions.targets);
        let theirs = Arc::clone(&self.positions.theirs);
        let own = Arc::clone(&self.positions.own);
        let mut round = self.begin_round(&targets, &own.groups, mode, queues).await;
        self.positions.is_synced = own.failure.is_none() && self.save_own_groups(&round).await.is_ok();
        self.positions.replays.followed.clear();
        let keys = BTreeSet::from_iter(theirs.groups.iter().map(GroupInStream::of));
        self.positions.held.retain(|key, _| keys.contains(key));

        let mut of_groups = Vec::new();
        let mut of_queues = BTreeMap::new();
        for group in &theirs.groups {
            let Some(write) = self.plan_write(&mut round, group) else { continue };
            if group.kind == PositionKind::Queue {
                let new = || QueueWrites { compared_id: self.queue_id(&group.name), writes: Vec::new() };
                of_queues.entry(&group.name).or_insert_with(new).writes.push(write);
            } else {
                of_groups.push(write);
            }
        }
        concurrently(of_queues.iter_mut().map(|(name, writes)| self.store_queue(name, writes))).await;
        concurrently(of_groups.iter_mut().map(|write| self.store(write))).await;

        let copied = &mut self.positions;
        if !of_queues.is_empty() {
            copied.queues_at = Some(Instant::now());
        }
        for write in of_groups.into_iter().chain(of_queues.into_values().flat_map(|it| it.writes)) {
            let is_queue = write.positions.kind == PositionKind::Queue;
            if let Some(problem) = write.problem {
                if is_queue && problem != GroupProblem::MemoryFull {
                    // The queue may lack the replayed messages now, so their letters have to go on waiting.
                    copied.replays.followed.remove(&write.positions.name);
                }
                copied.is_synced = false;
                round.problems.insert(write.key, problem);
            } else if is_queue {
                copied.stored_queues.insert(write.key, write.positions.queue);
            }
        }
        if queues == Queues::Due {
            // After a failure, a later round tries again.
            let followed = self.follow_removed_streams().await;
            self.positions.is_synced &= followed.is_ok();
            for key in self.copy_replays(&targets, &round.logs, mode).await {
                round.problems.entry(key).or_insert(GroupProblem::ReplaysBehind);
            }
        }
        self.positions.obstacles.replace(round.problems);
    }

    async fn begin_round<'a>(
        &self,
        targets: &'a Targets,
        own_groups: &'a [Positions],
        mode: SyncMode,
        queues: Queues,
    ) -> Round<'a> {
        let theirs = &self.positions.theirs.groups;
        let outputs = outputs_among(theirs, &targets.keys().cloned().collect());
        let used = BTreeSet::from_iter(theirs.iter().map(|group| &group.stream).chain(&outputs));
        let used = Vec::from_iter(used.into_iter().filter_map(|name| targets.get(name)));
        let in_sync = self.links.in_sync_partitions(used, mode).await;
        let logs = self.links.local().committed(in_sync.clone()).await;

        let mut output_ends = Ends::new();
        for name in outputs {
            let Some(mirror) = targets.get(&name).filter(|it| it.stored.mirrored.is_some()) else { continue };
            // A partition that has parted or does not answer counts as empty, so the positions wait for it.
            let ends = mirror.partition_keys().map(|key| logs.get(&key).map_or(0, |log| log.decided_end.get()));
            output_ends.insert(name, ends.collect());
        }
        // The mirror of a new output does not exist yet, and one whose source was created again copies nothing.
        // A former source gets its mirrors by a takeover, and needs no pattern.
        let uncopied = BTreeSet::from_iter(theirs.iter().flat_map(|group| self.uncopied_outputs(group)));
        for name in uncopied {
            if name != HIDDEN_OUTPUT && (takes_name(&self.link.stored.mirrors, name) || self.may_soon_mirror(name)) {
                output_ends.insert(name.clone(), Vec::new());
            }
        }
        let mut own = BTreeMap::<_, BTreeMap<_, _>>::new();
        for group in own_groups {
            own.entry(group.stream.as_str()).or_default().insert(label(group), group);
        }
        Round {
            targets,
            queues,
            own,
            in_sync,
            logs,
            output_ends,
            taken_names: BTreeMap::new(),
            problems: BTreeMap::new(),
        }
    }

    /// The outputs of a group whose messages do not come to this cluster now.
    fn uncopied_outputs<'a>(&self, theirs: &'a Positions) -> Vec<&'a String> {
        let Outputs::Streams(names) = &theirs.outputs else { return Vec::new() };
        let is_copied = |name: &str| {
            self.positions.targets.contains_key(name)
                || self.is_mirror_of_this_cluster(name)
                || takes_name(&self.link.stored.merges, name)
        };
        names.iter().filter(|name| !is_copied(name)).collect()
    }

    /// Notes the groups that work in a mirror. Operators see them, and the source learns of them when it is demoted.
    async fn save_own_groups(&self, round: &Round<'_>) -> Result<(), LinkError> {
        let mut updates = Vec::new();
        for stream in round.targets.values().filter(|it| it.stored.mirrored.is_some()) {
            let own = round.own.get(stream.name()).into_iter().flatten();
            let groups = Vec::from_iter(own.filter(|(_, group)| group.is_own).map(|(label, _)| label.clone()));
            if groups == stream.stored.own_groups {
                continue;
            }
            updates.push(self.links.update_stream(stream.name(), move |stored| {
                // In a former source, all groups have committed. Its list has those that worked in both clusters, and
                // only shrinks.
                if stored.was_source {
                    stored.own_groups.retain(|known| groups.contains(known));
                } else if stored.mirrored.is_some() {
                    stored.own_groups = groups.iter().take(OWN_GROUPS_MAX).cloned().collect();
                }
            }));
        }
        concurrently(updates).await.into_iter().collect()
    }

    /// What has to be stored of one group in one stream. Notes why that is not all that the source has.
    fn plan_write<'a>(&mut self, round: &mut Round<'a>, theirs: &Positions) -> Option<Write<'a>> {
        let stream = round.targets.get(&theirs.stream).filter(|it| it.copies_group(group_name(theirs)))?;
        let key = GroupInStream::of(theirs);
        let own = round.own.get(stream.name()).and_then(|groups| groups.get(&key.group)).copied();
        let terms = match self.terms_of_copy(round, stream, theirs, own) {
            Ok(terms) => terms?,
            Err(problem) => {
                // Not each of these shows in a position when it ends.
                self.positions.is_synced &= matches!(problem, GroupProblem::HasMembers | GroupProblem::MembersBehind);
                round.problems.insert(key, problem);
                return None;
            }
        };
        let theirs = self.released(round, theirs)?;
        if stream.partition_keys().any(|it| round.in_sync.contains(&it) && !round.logs.contains_key(&it)) {
            round.problems.insert(key.clone(), GroupProblem::NotStored { cause: LEADER_IS_SILENT.to_owned() });
            self.positions.is_synced = false;
        }
        let log_of = |partition| local_log(stream, theirs.kind, &round.logs, partition);
        let wanted =
            Positions { offsets: capped(&theirs, log_of), queue: capped_queue(&theirs, log_of), ..theirs.clone() };
        let copied = &mut self.positions;
        copied.is_synced &= wanted == theirs;
        let mut wanted = with_local_names(wanted, round.targets);
        if theirs.kind != PositionKind::Queue {
            if may_begin_later(stream) && raise_to_start(&mut wanted, log_of) {
                round.problems.entry(key.clone()).or_insert(GroupProblem::LacksMessages);
            }
            return Some(Write { key, stream, positions: changed(wanted, own)?, terms, problem: None });
        }

        // A queue begins anew at the stored positions, so it needs those of all partitions at once.
        if round.queues == Queues::Later || wanted.offsets.len() < theirs.offsets.len() {
            copied.is_synced = false;
            if let Some(known) = copied.obstacles.of(&key).filter(|it| it.is_found_by_storing()) {
                round.problems.entry(key).or_insert_with(|| known.clone());
            }
            return None;
        }
        // A replayed message that retention has removed here would be neither in the queue nor among its letters.
        if wanted.offsets.iter().all(|(partition, offset)| Some(offset) <= theirs.offsets.get(partition)) {
            copied.replays.followed.entry(theirs.name.clone()).or_default().insert(theirs.stream.clone());
        } else {
            round.problems.insert(key.clone(), GroupProblem::LacksJobs);
        }
        let positions = changed_queue(wanted, own, copied.stored_queues.get(&key))?;
        copied.stored_queues.remove(&key);
        Some(Write { key, stream, positions, terms, problem: None })
    }

    /// `None` if the group keeps its own positions here.
    fn terms_of_copy(
        &self,
        round: &mut Round<'_>,
        stream: &Stream,
        theirs: &Positions,
        own: Option<&Positions>,
    ) -> Result<Option<PositionCopy>, GroupProblem> {
        let stored = &stream.stored;
        let is_queue = theirs.kind == PositionKind::Queue;
        let own_positions = stream.own_positions_of(theirs);
        if is_queue && stored.mirrored.is_some() {
            // The coordinator of a group protects its own commits. Nothing protects a queue that was not read.
            if let Some(cause) = self.positions.own.failure.clone()
                && own.is_none()
                && self.queue_id(&theirs.name).is_some()
            {
                return Err(GroupProblem::NotStored { cause });
            }
            // Another queue of this name has its own open jobs, which the source's positions could skip.
            let is_taken = || self.queue_pair(theirs).is_some_and(|pair| !pair.is_copy());
            if *round.taken_names.entry(theirs.name.clone()).or_insert_with(is_taken) {
                return Err(GroupProblem::NameTaken);
            }
        }
        let Some(terms) = copy_mode(theirs, own, own_positions) else { return Ok(None) };
        // The workers of a stopped queue only wait.
        if let Some(own) = own.filter(|it| it.has_members && own_positions != OwnPositions::Replace) {
            let is_behind = theirs.offsets.iter().any(|(partition, offset)| own.offsets.get(partition) < Some(offset));
            return Err(if is_behind { GroupProblem::MembersBehind } else { GroupProblem::HasMembers });
        }
        // Without these settings, the queue would deliver out of order, or although it is paused.
        if theirs.queue.needs_delays_level() && !self.links.local().has_delays_level() {
            return Err(GroupProblem::NeedsUpgrade);
        }
        Ok(Some(terms))
    }

    /// The newest positions of a group that are not ahead of its outputs here.
    fn released(&mut self, round: &mut Round<'_>, theirs: &Positions) -> Option<Positions> {
        if theirs.outputs == Outputs::default() {
            return Some(theirs.clone());
        }
        let key = GroupInStream::of(theirs);
        if let Some(output) = self.uncopied_outputs(theirs).pop() {
            round.problems.insert(key.clone(), GroupProblem::OutputNotCopied { output: output.clone() });
        }
        let copied = &mut self.positions;
        let output_ends = Arc::clone(&copied.theirs.output_ends);
        let newest = Snapshot { answer: copied.theirs.number, positions: theirs.clone(), output_ends };
        let held = copied.held.entry(key.clone()).or_default();
        if let Some(output) = held.advance(newest, &round.output_ends) {
            let stored_answer = held.released.as_ref().map_or(0, |it| it.answer);
            round.problems.entry(key).or_insert(GroupProblem::OutputBehind { output, stored_answer });
            copied.is_synced = false;
        }
        held.released.as_ref().map(|it| it.positions.clone())
    }

    fn queue_id(&self, name: &str) -> Option<u64> {
        self.links.local().state(|state| Some(state.queues().get(name)?.id))
    }

    /// `None` unless a queue here has the name of this one.
    fn queue_pair(&self, theirs: &Positions) -> Option<QueuePair> {
        let copied = &self.positions;
        let own = self.links.local().state(|state| state.queues().get(&theirs.name).cloned())?;
        let original = queue_of(theirs)?;
        let is_namesake = |group: &Positions| group.kind == PositionKind::Queue && group.name == theirs.name;
        let is_read_mirror = |it: &Stream| it.stored.mirrored.is_some() && own.streams.contains_key(&it.agreed.name);
        let sources =
            BTreeSet::from_iter(copied.targets.iter().filter(|(_, it)| is_read_mirror(it)).map(|(name, _)| name));
        let stream_count = own.streams.keys().filter(|name| self.links.stream(name.as_str()).is_some()).count();
        Some(QueuePair {
            created_here: own.created_at(),
            created_there: original.created_at(),
            shares_stream: copied
                .theirs
                .groups
                .iter()
                .any(|group| is_namesake(group) && sources.contains(&group.stream)),
            belongs_to_link: own.owner() == Some(QueueOwner::of_link(&self.link.name)),
            // A shared subscription has no positions here, but the source's queue of its name must not replace it.
            is_unused: sources.len() == stream_count
                && !stays_in_its_cluster(&own)
                && !copied.own.groups.iter().any(|group| is_namesake(group) && group.is_own),
        })
    }

    async fn store_queue(&self, name: &str, queue: &mut QueueWrites<'_>) {
        // A queue that has got the name since the comparison may be no copy, and must keep its positions.
        let is_same = self.queue_id(name) == queue.compared_id;
        for write in &mut queue.writes {
            if is_same {
                self.store(write).await;
            } else {
                write.problem = Some(GroupProblem::NotStored { cause: "the queue here has just changed".to_owned() });
            }
        }
    }

    async fn store(&self, write: &mut Write<'_>) {
        write.problem = self.try_store(write).await.err();
    }

    async fn try_store(&self, Write { stream, positions, terms, .. }: &Write<'_>) -> Result<(), GroupProblem> {
        let here = self.links.local();
        let not_stored = |error: LinkError| GroupProblem::NotStored { cause: error.to_string() };
        // A takeover, or a later controller, does not wait for this round. The groups may be at work here already.
        let has_same_role = |now: Stream| {
            now.stored.generation == stream.stored.generation && now.stored.handover == stream.stored.handover
        };
        if !self.links.stream(stream.name()).is_some_and(has_same_role) {
            return Err(not_stored(LinkError::Stale));
        }
        here.store_positions(&self.link.name, &stream.agreed, positions, *terms).await.map_err(not_stored)?;
        if positions.queue.states.is_empty() || !here.has_delays_level() {
            return Ok(());
        }

        // The queue has begun anew. Until its states are stored, and after a failure, it has only its positions.
        let id = here.store_queue_states(&stream.agreed, positions).await.map_err(not_stored)?;
        let question = LinkQuestion { replaced_queue: Some(id.ok_or(GroupProblem::MemoryFull)?), ..Default::default() };
        let leaders = stream.agreed.partitions.iter().filter_map(|it| it.leader.clone()).collect();
        if here.ask(&leaders, question.encode_to_vec().into()).await.contains(&None) {
            return Err(GroupProblem::NotStored { cause: LEADER_IS_SILENT.to_owned() });
        }
        Ok(())
    }
}

/// With `--as`, the outputs and the dead letter stream have other names here.
fn with_local_names(mut positions: Positions, targets: &Targets) -> Positions {
    let local_name = |name: &String| Some(targets.get(name)?.name().to_owned());
    if let Outputs::Streams(names) = &mut positions.outputs {
        *names = names.iter().filter_map(local_name).collect();
    }
    if let Some(name) = positions.queue.settings.get_mut("dead-letter").filter(|name| *name != "drop")
        && let Some(local) = local_name(name)
    {
        *name = local;
    }
    positions
}

/// Whether the operator has chosen a mirror that lacks the oldest messages of its source.
fn may_begin_later(stream: &Stream) -> bool {
    let Some(source) = &stream.stored.mirrored else { return false };
    let own_names = source.options.iter().flat_map(|options| &options.own_settings);
    let limits =
        [StreamSetting::RetentionMaxAge, StreamSetting::RetentionMaxBytes, StreamSetting::RetentionMaxMessages];
    let mut own_settings = own_names.filter_map(|name| SettingDefinition::named(name).ok());
    source.start_time.is_some()
        || own_settings.any(|own| limits.iter().any(|limit| limit.definition().name == own.name))
}
