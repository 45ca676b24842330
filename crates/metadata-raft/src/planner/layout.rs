//! The placement that a plan works on: where each partition will be, and what each server will carry.

use std::ops::Range;

use liftbridge_types::PartitionId;

use super::replica_counts::target;
use super::servers::{ServerNumber, Servers};
use super::{DISK_MARGIN_PERCENT, Goal, PlanOptions};
use crate::cluster_state::ClusterState;
use crate::state::{DiskSpace, Load, Move, MoveOrigin, MoveReason, MoveStage, Partition, PartitionKey, Stream};

/// No move fills a disk further than this, whatever its reason.
pub(super) const FILL_PERCENT_MAX: u8 = 95;

/// One partition in the plan.
pub(super) struct Entry<'a> {
    /// Its stream's position in [`Layout::streams`].
    pub(super) stream: usize,
    number: PartitionId,
    pub(super) agreed: &'a Partition,
    /// Where it will be. The first replica is the preferred leader.
    pub(super) replicas: Vec<ServerNumber>,
    pub(super) bytes: u64,
    /// Whether only safety may change it, because it is moving, paused, leaderless or pinned.
    pub(super) is_fixed: bool,
    /// The most important reason for which the plan has changed it.
    pub(super) reason: Option<MoveReason>,
}

/// One stream in the plan.
pub(super) struct StreamEntries<'a> {
    pub(super) agreed: &'a Stream,
    /// The positions of its partitions in [`Layout::entries`].
    pub(super) entries: Range<usize>,
}

pub(super) struct Layout<'a> {
    state: &'a ClusterState,
    pub(super) options: &'a PlanOptions,
    /// Their loads count the preferred leaders, not the present ones.
    pub(super) servers: Servers,
    pub(super) streams: Vec<StreamEntries<'a>>,
    pub(super) entries: Vec<Entry<'a>>,
    /// The stream that the servers' `in_stream` counts.
    counted_stream: Option<usize>,
    pub(super) step_count: usize,
}

impl<'a> Layout<'a> {
    pub(super) fn new(state: &'a ClusterState, options: &'a PlanOptions) -> Self {
        let mut servers = Servers::new(&state.brokers);
        servers.all().for_each(|number| servers[number].load = Load::default());
        let mut layout = Self {
            state,
            options,
            servers,
            streams: Vec::new(),
            entries: Vec::new(),
            counted_stream: None,
            step_count: 0,
        };
        for stream in state.streams.iter() {
            let start = layout.entries.len();
            stream.numbered_partitions().for_each(|(number, partition)| layout.add(stream, number, partition));
            layout.streams.push(StreamEntries { agreed: stream, entries: start..layout.entries.len() });
        }
        layout
    }

    fn add(&mut self, stream: &Stream, number: PartitionId, agreed: &'a Partition) {
        let replicas = target(self.state, &self.servers, stream, number);
        let bytes = self.options.sizes.get(stream.id, number).unwrap_or_default();
        for (position, number) in replicas.iter().enumerate() {
            let server = &mut self.servers[*number];
            server.bytes = server.bytes.saturating_add(bytes);
            server.load.hosted += u32::from(!agreed.paused);
            server.load.led += u32::from(!agreed.paused && position == 0);
        }
        let under_way = self.state.moves().get(stream.id, number);
        if let Some(one) = under_way {
            for to in self.servers.numbers(one.arriving()) {
                self.change_disk(to, bytes, u64::saturating_add);
                if one.stage == MoveStage::Running {
                    self.servers[to].arriving_bytes = self.servers[to].arriving_bytes.saturating_add(bytes);
                }
            }
            self.servers
                .numbers(one.departing())
                .into_iter()
                .for_each(|from| self.change_disk(from, bytes, u64::saturating_sub));
        }
        let key = PartitionKey { stream: stream.id, partition: number };
        let is_pinned = self.options.goal != Goal::Evenness && self.state.placement.pinned.contains(&key);
        let is_moving = under_way.is_some() || !agreed.leaving.is_empty();
        let is_fixed = is_pinned || is_moving || agreed.paused || agreed.leader.is_none();
        self.entries.push(Entry {
            stream: self.streams.len(),
            number,
            agreed,
            replicas,
            bytes,
            is_fixed,
            reason: under_way.and_then(|one| self.better_reason(one)),
        });
    }

    /// Why a server must lose all its replicas in this plan, if it must.
    pub(super) fn reason_to_empty(&self, server: ServerNumber) -> Option<MoveReason> {
        let server = &self.servers[server];
        match &self.options.goal {
            Goal::Drain(id) => (server.id == *id).then_some(MoveReason::Drain),
            Goal::MissingReplicas => None,
            _ if server.is_fenced && self.options.dead.contains(&server.id) => Some(MoveReason::DeadServer),
            Goal::Healing => None,
            _ => server.is_drained.then_some(MoveReason::Drain),
        }
    }

    /// A queued move that leaves a dead or drained server must not go on waiting for that server.
    fn better_reason(&self, one: &Move) -> Option<MoveReason> {
        let reason = self.servers.numbers(one.departing()).into_iter().filter_map(|it| self.reason_to_empty(it)).min();
        reason.filter(|_| one.stage == MoveStage::Queued && one.reason.can_wait())
    }

    fn change_disk(&mut self, server: ServerNumber, bytes: u64, change: fn(u64, u64) -> u64) {
        if let Some(space) = &mut self.servers[server].disk.space {
            space.used_bytes = change(space.used_bytes, bytes);
        }
    }

    /// Whether the size is unknown only because the leader has not answered. A paused partition never has one.
    pub(super) fn awaits_size(&self, entry: &Entry<'_>) -> bool {
        !entry.agreed.paused && self.options.sizes.get(self.streams[entry.stream].agreed.id, entry.number).is_none()
    }

    pub(super) fn wants_evenness(&self) -> bool {
        matches!(self.options.goal, Goal::Automatic | Goal::Evenness)
    }

    /// Whether a move of the partition could end. It waits for every replica that stays.
    pub(super) fn can_move(&self, entry: &Entry<'_>) -> bool {
        entry.agreed.leader.is_some() && entry.replicas.iter().all(|number| !self.servers[*number].is_fenced)
    }

    /// The share of a disk below which it counts as having room.
    pub(super) fn roomy_percent(&self) -> u8 {
        self.options.disk_percent_max.saturating_sub(DISK_MARGIN_PERCENT)
    }

    /// How far a move for evenness may fill a disk. If no disk has room, a little further than the emptiest one.
    pub(super) fn evenness_percent(&self) -> u8 {
        let known = Vec::from_iter(self.servers.takers().filter_map(|it| self.servers[it].disk.space));
        let has_any_within = |percent: &u8| known.iter().any(|space| !space.exceeds(*percent, 0));
        match (self.roomy_percent()..FILL_PERCENT_MAX).find(has_any_within) {
            Some(emptiest) if emptiest == self.roomy_percent() => emptiest,
            Some(emptiest) => FILL_PERCENT_MAX.min(emptiest + DiskSpace::STEP_PERCENT),
            None => FILL_PERCENT_MAX,
        }
    }

    /// Makes the servers' `in_stream` count this stream.
    pub(super) fn turn_to(&mut self, stream: usize) {
        if self.counted_stream.replace(stream) != Some(stream) {
            let entries = self.entries[self.streams[stream].entries.clone()].iter();
            self.servers.turn_to(entries.filter(|entry| !entry.agreed.paused).map(|entry| entry.replicas.as_slice()));
        }
    }

    /// Moves one replica. The new one takes the position of the old one.
    pub(super) fn shift(&mut self, at: usize, from: ServerNumber, to: ServerNumber, reason: MoveReason) {
        debug_assert!(self.entries[at].replicas.contains(&from) && self.can_take(at, to));
        debug_assert!(
            !matches!(reason, MoveReason::DiskSpace | MoveReason::Evenness)
                || self.servers.keeps_racks_apart(&self.entries[at].replicas, from, to),
            "a step for {reason:?} harms the separation of racks"
        );
        self.begin_step(at, reason);
        let entry = &mut self.entries[at];
        let bytes = entry.bytes;
        let hosted = i32::from(!entry.agreed.paused);
        let led = if entry.replicas.first() == Some(&from) { hosted } else { 0 };
        entry.replicas.iter_mut().filter(|number| **number == from).for_each(|number| *number = to);
        self.transfer(from, to, |load| &mut load.hosted, hosted);
        self.transfer(from, to, |load| &mut load.led, led);
        self.servers[from].bytes = self.servers[from].bytes.saturating_sub(bytes);
        self.servers[to].bytes = self.servers[to].bytes.saturating_add(bytes);
        self.change_disk(from, bytes, u64::saturating_sub);
        self.change_disk(to, bytes, u64::saturating_add);
    }

    /// Gives a partition one more replica.
    pub(super) fn add_replica(&mut self, at: usize, to: ServerNumber) {
        debug_assert!(self.can_take(at, to));
        self.begin_step(at, MoveReason::ReplicaCount);
        let entry = &mut self.entries[at];
        let bytes = entry.bytes;
        entry.replicas.push(to);
        self.servers[to].change(|load| &mut load.hosted, i32::from(!entry.agreed.paused));
        self.servers[to].bytes = self.servers[to].bytes.saturating_add(bytes);
        self.change_disk(to, bytes, u64::saturating_add);
    }

    /// Makes another replica of an unpaused partition its preferred leader.
    pub(super) fn prefer(&mut self, at: usize, from: ServerNumber, to: ServerNumber) {
        debug_assert!(self.entries[at].replicas.first() == Some(&from) && self.entries[at].replicas.contains(&to));
        self.begin_step(at, MoveReason::Evenness);
        self.entries[at].replicas.sort_by_key(|number| *number != to);
        self.transfer(from, to, |load| &mut load.led, 1);
    }

    /// Whether the server is neither dead nor drained, and has no replica of the partition yet.
    fn can_take(&self, at: usize, server: ServerNumber) -> bool {
        self.servers[server].takes_replicas() && !self.entries[at].replicas.contains(&server)
    }

    fn begin_step(&mut self, at: usize, reason: MoveReason) {
        let entry = &mut self.entries[at];
        debug_assert!(reason != MoveReason::Evenness || !entry.is_fixed, "only safety may change this partition");
        entry.reason = Some(entry.reason.map_or(reason, |earlier| earlier.min(reason)));
        // The step is about to change `in_stream`, which is wrong from then on if it counts another stream.
        self.counted_stream.take_if(|counted| *counted != entry.stream);
        self.step_count += 1;
    }

    fn transfer(&mut self, from: ServerNumber, to: ServerNumber, count: fn(&mut Load) -> &mut u32, by: i32) {
        self.servers[from].change(count, -by);
        self.servers[to].change(count, by);
    }

    pub(super) fn into_moves(self) -> Vec<Move> {
        let changed = self.entries.iter().filter_map(|entry| {
            let reason = entry.reason?;
            let stream = self.streams[entry.stream].agreed;
            let before = target(self.state, &self.servers, stream, entry.number);
            // The order of the followers means nothing.
            let is_same =
                before.first() == entry.replicas.first() && entry.replicas.iter().all(|it| before.contains(it));
            let has_better_reason =
                self.state.moves().get(stream.id, entry.number).is_some_and(|one| self.better_reason(one).is_some());
            (!is_same || has_better_reason).then(|| Move {
                partition: stream.name_of(entry.number),
                from: entry.agreed.staying().cloned().collect(),
                to: self.servers.ids(&entry.replicas).collect(),
                reason,
                stage: MoveStage::Queued,
                origin: MoveOrigin::Operator,
            })
        });
        let mut moves = Vec::from_iter(changed);
        moves.sort_by_key(|one| one.reason);
        moves
    }
}
