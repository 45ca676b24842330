//! The leader of a partition. It decides which messages go into the log, which records are committed, and when
//! to tell publishers and followers. The driver writes the log.

mod comparing;
mod explain;
mod in_sync;
mod replicate;

use std::time::Duration;

use liftbridge_types::{AckPolicy, BrokerId, Damage, LeaderEpoch, Offset, Timestamp};

use comparing::Comparing;
pub use explain::{Explanation, FollowerStatus, Wait};

use crate::assignment::{Assignment, BrokerLife};
use crate::divergence::History;
use crate::effect::{Effect, Refusal};
use crate::event::{Event, Proposal, ProposalId};
use crate::follower_progress::FollowerProgress;
use crate::high_watermark::HighWatermark;
use crate::impairment::Impairments;
use crate::in_sync_replicas::InSyncReplicas;
use crate::pending_acks::{PendingAck, PendingAcks};

/// The state of a log when its leader or follower begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogState {
    /// The end of the records that are known to be committed.
    pub high_watermark: Offset,
    /// The end of the records on this replica's stable storage.
    pub durable_end: Offset,
    /// The leader epochs in the log, and where the log starts and ends.
    pub history: History,
    /// The offsets that cannot be read.
    pub damaged: Damage,
}

impl LogState {
    /// A log without records.
    pub fn empty() -> Self {
        let history = History::new(Vec::new(), Offset::ZERO, Offset::ZERO);
        Self { high_watermark: Offset::ZERO, durable_end: Offset::ZERO, history, damaged: Damage::default() }
    }
}

/// The settings of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOptions {
    /// Whether the partition refuses publishes.
    pub readonly: bool,
    /// How long an in-sync replica may lack some of the leader's records (`replica.max.lag.time`).
    pub lag_max: Duration,
    /// The most unconfirmed bytes on their way to one follower. One batch may exceed the limit.
    pub window_bytes: usize,
    /// Whether the partition existed before this broker process started. If so, an operator may have replaced
    /// its files with older ones in between.
    pub may_be_set_back: bool,
    /// The end of the archived records when the leadership began. Only committed records are archived, so a log that
    /// ends sooner has lost some.
    pub archived_end: Offset,
}

impl Default for LeaderOptions {
    fn default() -> Self {
        let (lag_max, window_bytes) = (Duration::from_secs(15), 4 * 1024 * 1024);
        Self { readonly: false, lag_max, window_bytes, may_be_set_back: false, archived_end: Offset::ZERO }
    }
}

/// The leader of one partition.
///
/// Invariants:
/// - The high watermark never goes back. It never passes the durable end of an in-sync replica, agreed or
///   proposed.
/// - The leader answers every proposal exactly once, unless it is dropped before.
/// - It acknowledges a proposal under `ALL` only after the high watermark has passed its records.
/// - A follower's records count as durable only after the leader has compared the follower's log with its own
///   in this leadership.
#[derive(Debug)]
pub struct Leader {
    leading: bool,
    /// Whether the controller may have elected another leader.
    lapsed: bool,
    impairments: Impairments,
    /// Whether another broker reported a later leadership.
    superseded: bool,
    /// Set until the leader knows that no other replica has more records.
    comparing: Option<Comparing>,
    options: LeaderOptions,
    /// The driver's time.
    elapsed: Duration,
    /// The epochs and the end of the written log. The batch being built begins at that end.
    history: History,
    /// The records that cannot be read here.
    damaged: Damage,
    /// The end of the log when this leadership began, or of the gap that it began with. Everything committed earlier
    /// lies before it.
    began_at: Offset,
    /// The proposals in the batch being built, in offset order.
    batch: Vec<LetIn>,
    replicas: InSyncReplicas,
    high_watermark: HighWatermark,
    pending: PendingAcks,
}

/// A proposal in the batch being built.
#[derive(Clone, Copy, Debug)]
struct LetIn {
    id: ProposalId,
    ack_policy: AckPolicy,
    /// The number of messages in the batch up to the last message of this proposal.
    messages_end: u64,
}

impl Leader {
    /// Takes the lead of a log. All connections to followers count as closed until the driver reports them
    /// open. `elapsed` is the driver's time, as in [`Event::Tick`].
    pub fn new(
        me: BrokerLife,
        assignment: Assignment,
        log: LogState,
        options: LeaderOptions,
        elapsed: Duration,
    ) -> Self {
        let log_end = log.history.end();
        let replicas = InSyncReplicas::new(me, assignment, log.durable_end, elapsed);
        let mut high_watermark = HighWatermark::new(log.high_watermark.min(log_end));
        if let Some(committed) = replicas.committed_end() {
            high_watermark.advance(committed.min(log_end));
        }
        let mut leader = Self {
            leading: true,
            lapsed: false,
            impairments: Impairments::default(),
            superseded: false,
            comparing: None,
            options,
            elapsed,
            history: log.history,
            damaged: log.damaged,
            began_at: log_end,
            batch: Vec::new(),
            replicas,
            high_watermark,
            pending: PendingAcks::default(),
        };
        leader.maybe_compare();
        leader
    }

    /// The epoch of this leadership. Every batch carries it.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.replicas.assignment().leader_epoch
    }

    /// The id of this broker, which leads.
    pub fn id(&self) -> &BrokerId {
        &self.replicas.me().id
    }

    /// The agreed state of the partition.
    pub fn assignment(&self) -> &Assignment {
        self.replicas.assignment()
    }

    /// Whether there are followers. Without followers, the leader does not need the time.
    pub fn is_replicated(&self) -> bool {
        !self.replicas.followers().is_empty()
    }

    /// The end of the committed records.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark.end()
    }

    /// The end of the written log.
    pub fn log_end(&self) -> Offset {
        self.history.end()
    }

    /// How many followers have confirmed the record at `offset`.
    pub fn followers_with(&self, offset: Offset) -> usize {
        let has_it = |follower: &&FollowerProgress| follower.durable_end().is_some_and(|end| end > offset);
        self.replicas.followers().iter().filter(has_it).count()
    }

    /// Whether the driver has reported the record at `offset` as durable here.
    pub fn is_durable_here(&self, offset: Offset) -> bool {
        self.replicas.own_durable_end() > offset
    }

    /// The records that cannot be read here, as the driver reported them.
    pub fn unreadable(&self) -> &Damage {
        &self.damaged
    }

    /// The replica that could best take over the lead, as far as this leader knows. Candidates are connected,
    /// undamaged and have room on their disks. The in-sync replica with the most records comes first; of
    /// equals, the one that is earlier in the assignment. Without an in-sync candidate, it is an eligible
    /// replica.
    pub fn successor(&self) -> Option<&BrokerId> {
        self.ablest(|_| true)
    }

    /// Like [`Self::successor`], but only among replicas that can read some of the records that are `damaged`
    /// here.
    pub fn healthier(&self, damaged: &Damage) -> Option<&BrokerId> {
        self.ablest(|follower| !follower.can_read(damaged).is_empty())
    }

    /// Whether no other replica can read any of these offsets, now or later: each has reported them as damaged,
    /// or its log ends before them.
    pub fn is_lost(&self, offsets: &Damage) -> bool {
        self.replicas.followers().iter().all(|follower| follower.has_lost(offsets))
    }

    fn ablest(&self, is_it: impl Fn(&FollowerProgress) -> bool) -> Option<&BrokerId> {
        let Assignment { in_sync, eligible, .. } = self.replicas.assignment();
        self.ablest_of(in_sync, &is_it).or_else(|| self.ablest_of(eligible, &is_it))
    }

    fn ablest_of(&self, some: &[BrokerId], is_it: impl Fn(&FollowerProgress) -> bool) -> Option<&BrokerId> {
        let followers = self.replicas.followers().iter();
        let able = followers.filter(|follower| some.contains(&follower.id) && follower.is_able() && is_it(follower));
        // Of equal followers `max_by_key` takes the last, so the reversed order yields the earliest.
        able.rev().max_by_key(|follower| follower.durable_end()).map(|follower| &follower.id)
    }

    /// Handles one event at time `now` and appends the resulting effects, in the order in which the driver has
    /// to carry them out.
    pub fn step(&mut self, now: Timestamp, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Proposed(proposal) => self.on_proposed(proposal, effects),
            Event::Repeated { id, offsets, ack_policy } => {
                let ack = PendingAck { id, offset: offsets.start, end: offsets.end, received_at: now };
                self.on_repeated(ack, ack_policy, effects);
            }
            Event::Appended { offsets, time } => {
                debug_assert_eq!(offsets.start, self.log_end(), "the log continues where its leader says it ends");
                self.on_appended(now, offsets.end, time, effects);
            }
            Event::AppendFailed => self.refuse_batch(Refusal::NotAppended, effects),
            Event::DurableEnd { end } => {
                self.replicas.report_own(end);
                self.maybe_commit(now, effects);
            }
            Event::Began if self.is_comparing() => {}
            Event::Began => {
                self.skip_archived(effects);
                self.give_up_beyond_end(effects);
            }
            Event::SetReadonly(readonly) => self.options.readonly = readonly,
            Event::Damaged(damaged) => self.on_damaged(damaged, effects),
            Event::Trimmed { start } => self.history.trim(start),
            Event::Tick { elapsed } => self.on_tick(now, elapsed, effects),
            Event::Received { from, message } => self.on_message(now, &from, message, effects),
            Event::Link { to, up } => self.on_link(&to, up, effects),
            Event::Pushed { to, end, bytes } => self.on_pushed(&to, end, bytes, effects),
            Event::PushDeferred { to, until } => self.on_push_deferred(&to, until),
            Event::Assigned(assignment) => self.on_assigned(now, *assignment, effects),
            Event::InSyncRefused { epoch } => {
                self.replicas.refuse(epoch);
                self.maybe_commit(now, effects);
            }
            Event::Impaired(impairments) => self.on_impaired(impairments, effects),
            Event::Lapsed => self.lapsed = true,
            Event::Renewed if !self.lapsed => {}
            Event::Renewed => {
                self.lapsed = false;
                self.maybe_commit(now, effects);
                self.maybe_propose_in_sync(effects);
            }
            Event::Resigned => self.on_resigned(effects),
        }
    }

    /// Releases memory that a burst has left allocated.
    pub fn shrink(&mut self) {
        self.batch.shrink_to_fit();
        self.pending.shrink();
        self.replicas.followers_mut().iter_mut().for_each(FollowerProgress::shrink);
    }

    /// Whether another replica has reported a later leadership.
    pub fn is_superseded(&self) -> bool {
        self.superseded
    }

    /// Whether the log of this leader has every committed record. Only then may the driver tell a publisher what the
    /// log has or lacks.
    pub fn may_judge(&self) -> bool {
        self.leading && self.is_sure()
    }

    /// Whether this broker can be sure that it is the only leader, and that no other replica should lead
    /// instead.
    fn is_sure(&self) -> bool {
        !self.lapsed && !self.superseded && !self.is_comparing()
    }

    fn on_proposed(&mut self, proposal: Proposal, effects: &mut Vec<Effect>) {
        let Proposal { id, message_count, ack_policy, .. } = proposal;
        match self.refusal(&proposal) {
            Some(refusal) => effects.push(Effect::Refuse { id, refusal }),
            None => {
                let messages_end = self.batch_messages().saturating_add(u64::from(message_count));
                self.batch.push(LetIn { id, ack_policy, messages_end });
                effects.push(Effect::AddToBatch { id });
            }
        }
    }

    /// The number of messages in the batch being built.
    fn batch_messages(&self) -> u64 {
        self.batch.last().map_or(0, |last| last.messages_end)
    }

    /// Why the leader refuses the proposal. `None` if it accepts it.
    pub fn refusal(&self, proposal: &Proposal) -> Option<Refusal> {
        if !self.leading {
            return Some(Refusal::Resigned);
        }
        if !self.is_sure() {
            return Some(Refusal::Lapsed);
        }
        if self.options.readonly && !proposal.is_marker {
            return Some(Refusal::Readonly);
        }
        let next = self.log_end().plus(self.batch_messages());
        if proposal.expected_offset.is_some_and(|expected| expected != next) {
            return Some(Refusal::IncorrectOffset { next });
        }
        // These messages could not be committed now. Waiting for that would only hold back the resources the
        // publisher was admitted with.
        self.too_few_in_sync().filter(|_| proposal.ack_policy == AckPolicy::All)
    }

    fn too_few_in_sync(&self) -> Option<Refusal> {
        let assignment = self.replicas.assignment();
        let (in_sync_count, minimum) = (assignment.in_sync.len(), assignment.minimum_for_all());
        (in_sync_count < minimum).then_some(Refusal::TooFewInSync { in_sync_count, minimum })
    }

    fn on_repeated(&mut self, ack: PendingAck, ack_policy: AckPolicy, effects: &mut Vec<Effect>) {
        let PendingAck { id, offset, end, received_at } = ack;
        if !self.may_judge() {
            effects.push(Effect::Refuse { id, refusal: Refusal::Resigned });
        } else if ack_policy != AckPolicy::All || end <= self.high_watermark() {
            effects.push(Effect::Acknowledge { id, offset, received_at, acknowledged_at: received_at });
        } else if self.too_few_in_sync().is_some() {
            effects.push(Effect::Refuse { id, refusal: Refusal::NotCommitted });
        } else {
            self.pending.insert(ack);
        }
    }

    fn on_appended(&mut self, now: Timestamp, end: Offset, time: Timestamp, effects: &mut Vec<Effect>) {
        let start = self.log_end();
        let mut messages_before = 0;
        for LetIn { id, ack_policy, messages_end } in self.batch.drain(..) {
            let offset = start.plus(messages_before);
            let received_at = Timestamp::from_nanos(time.as_nanos().saturating_add_unsigned(messages_before));
            match ack_policy {
                AckPolicy::All => {
                    self.pending.push(PendingAck { id, offset, end: start.plus(messages_end), received_at });
                }
                AckPolicy::Leader | AckPolicy::None => {
                    effects.push(Effect::Acknowledge { id, offset, received_at, acknowledged_at: now });
                }
            }
            messages_before = messages_end;
        }
        debug_assert_eq!(start.plus(messages_before), end, "a batch holds what was let in and nothing else");
        self.history.append(self.leader_epoch(), start);
        self.history.extend(end);
        for follower in self.replicas.followers_mut() {
            follower.on_appended(start, self.elapsed);
        }
        self.push_to_all(effects);
    }

    fn refuse_batch(&mut self, refusal: Refusal, effects: &mut Vec<Effect>) {
        effects.extend(self.batch.drain(..).map(|let_in| Effect::Refuse { id: let_in.id, refusal }));
    }

    fn maybe_commit(&mut self, now: Timestamp, effects: &mut Vec<Effect>) {
        if !self.leading || !self.is_sure() {
            return;
        }
        let Some(committed) = self.replicas.committed_end() else { return };
        // A follower can only be ahead of this leader because of a fault. Records that are not in this log are
        // not committed here.
        if !self.high_watermark.advance(committed.min(self.log_end())) {
            return;
        }
        let end = self.high_watermark.end();
        for follower in self.replicas.followers_mut() {
            follower.plan_notice(end, self.elapsed);
        }
        effects.push(Effect::AdvanceHighWatermark { end });
        while let Some(PendingAck { id, offset, received_at, .. }) = self.pending.pop_committed(end) {
            effects.push(Effect::Acknowledge { id, offset, received_at, acknowledged_at: now });
        }
    }

    fn on_resigned(&mut self, effects: &mut Vec<Effect>) {
        self.leading = false;
        while let Some(PendingAck { id, .. }) = self.pending.pop() {
            effects.push(Effect::Refuse { id, refusal: Refusal::Resigned });
        }
        self.refuse_batch(Refusal::Resigned, effects);
    }
}

#[cfg(test)]
mod tests;
