//! The follower of a partition. It decides which of the leader's messages to accept, where to cut the log, and which
//! records count as committed here. The driver writes the log.

#[cfg(test)]
mod tests;

use liftbridge_types::{BrokerId, Damage, LeaderEpoch, Offset};

use crate::assignment::BrokerLife;
use crate::divergence::{History, LogTail};
use crate::follower_progress::DAMAGED_RANGES_MAX;
use crate::leader::LogState;
use crate::message::{Body, Message};

/// The events that a follower handles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowerEvent<'a> {
    /// The connection to the leader opened.
    Linked,
    /// A message from another broker arrived. The resulting effects say what to do to the log. The driver must carry
    /// them out before it reports the next event.
    Received {
        /// The sender.
        from: &'a BrokerId,
        /// The message. The driver keeps it until it has carried out the effects, because the batches are in it.
        message: &'a Message,
    },
    /// The driver wrote what [`FollowerEffect::Append`] asked for. It may not be on stable storage yet.
    Appended {
        /// The epoch and the first offset of each batch.
        batches: &'a [(LeaderEpoch, Offset)],
        /// The end of the log.
        end: Offset,
    },
    /// Every record before `end` is on stable storage.
    DurableEnd {
        /// The end of the records on stable storage.
        end: Offset,
    },
    /// The driver removed every record before `start`.
    Trimmed {
        /// The new start of the log.
        start: Offset,
    },
    /// Records that were on stable storage can no longer be read. The driver reports this from time to time until
    /// they are readable again.
    Damaged {
        /// All such offsets. Empty if this follower cannot work at all.
        damaged: &'a Damage,
    },
    /// Every record can be read again.
    Repaired {
        /// Every epoch with records in the log, and the offset of its first record. The damage may have hidden some
        /// epochs.
        epochs: &'a [(LeaderEpoch, Offset)],
    },
    /// There was not enough room for all the batches that [`FollowerEffect::Append`] asked for. A part of them may
    /// have been written.
    Full,
    /// There is room for records again.
    DiskHasRoom,
}

/// One decision of a follower. The driver carries the effects out in the order in which they were given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowerEffect {
    /// Verify the batches of the current message, append either all or none, and report [`FollowerEvent::Appended`].
    Append,
    /// Remove everything at or after `end`, and sync.
    Truncate {
        /// The new end of the log.
        end: Offset,
    },
    /// Remove everything, sync, and continue at `start`.
    Reset {
        /// The new start and end of the log.
        start: Offset,
    },
    /// Remove everything before `start`. Then report [`FollowerEvent::Trimmed`] and the remaining damage.
    Trim {
        /// The new start of the log.
        start: Offset,
    },
    /// Replace damaged records with the batches of the current message, and report the remaining damage.
    Repair,
    /// Every record before `end` is committed, and readers may see it.
    AdvanceHighWatermark {
        /// The new high watermark, higher than the last one.
        end: Offset,
    },
    /// Send this message. It may get lost.
    Send {
        /// The receiver.
        to: BrokerId,
        /// The message.
        message: Message,
    },
    /// The leader's log lacks records that are committed here, so one of the two logs is wrong. Stop this replica
    /// and log an error. Cutting the log could destroy the last copy of the records.
    Fail(FollowerFault),
    /// The leader's log may lack records of this one, because an unclean election came after them. They may have been
    /// committed. Keep the files, and go on with an empty log and a new follower.
    BeginAnew,
}

/// Why a follower had to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFault {
    /// The offset to which the leader's answer would cut the log.
    pub cut: Offset,
    /// The end of the records that are committed here.
    pub high_watermark: Offset,
    /// The epoch of that leadership.
    pub leader_epoch: LeaderEpoch,
}

/// A follower of one partition, in one leadership.
///
/// Invariants:
/// - The follower appends a record only after a record with the same epoch as in the leader's log. So its log is
///   always the beginning of some leader's log, and after the first append, of this leader's log.
/// - It never cuts the log below the high watermark, and the high watermark never goes back. The one exception is
///   for offsets that it cannot read, and that an unclean election has given up.
/// - The high watermark passes neither the durable end of this log nor the high watermark of the leader.
#[derive(Debug)]
pub struct Follower {
    me: BrokerLife,
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    history: History,
    durable_end: Offset,
    high_watermark: Offset,
    /// The high watermark that the leader sent.
    leader_high_watermark: Offset,
    /// Whether the log is known to be the beginning of the leader's log.
    agreed: bool,
    /// The tail in the last report to the leader, which has not answered it yet.
    told: Option<LogTail>,
    /// The records that were reported as damaged and are not repaired yet.
    damaged: Damage,
    /// Whether there is no room for more records.
    full: bool,
    /// The leader epoch that began with the latest unclean election.
    unclean_epoch: Option<LeaderEpoch>,
    /// The offset at which all replicas begin, according to the metadata.
    trimmed_to: Offset,
    /// Whether this follower has stopped because of a [`FollowerFault`].
    failed: bool,
}

impl Follower {
    /// Begins to follow `leader`. The first effect reports to the leader where the log ends and whether the disk is
    /// `full`. `trimmed_to` is where the metadata makes all replicas begin, see [`Assignment`](crate::Assignment).
    pub fn new(
        me: BrokerLife,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        log: LogState,
        trimmed_to: Offset,
        full: bool,
        effects: &mut Vec<FollowerEffect>,
    ) -> Self {
        let high_watermark = log.high_watermark.min(log.durable_end).min(log.history.end());
        let mut follower = Self {
            me,
            leader,
            leader_epoch,
            history: log.history,
            durable_end: log.durable_end,
            high_watermark,
            leader_high_watermark: high_watermark,
            agreed: false,
            told: None,
            damaged: log.damaged,
            full,
            unclean_epoch: None,
            trimmed_to,
            failed: false,
        };
        follower.tell_position(effects);
        follower
    }

    /// Tells the follower of the partition's latest unclean election, see [`Assignment`](crate::Assignment).
    #[must_use]
    pub fn after_unclean_election(self, unclean_epoch: Option<LeaderEpoch>) -> Self {
        Self { unclean_epoch, ..self }
    }

    /// The leader.
    pub fn leader(&self) -> &BrokerId {
        &self.leader
    }

    /// The epoch of its leadership.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// The end of the records that are stored here and known to be committed.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The end of the written log.
    pub fn log_end(&self) -> Offset {
        self.history.end()
    }

    /// Handles one event and appends the resulting effects, in the order in which the driver has to carry them out.
    pub fn step(&mut self, event: FollowerEvent<'_>, effects: &mut Vec<FollowerEffect>) {
        if self.failed {
            return;
        }
        match event {
            FollowerEvent::Linked => self.tell_position(effects),
            FollowerEvent::Received { from, message } => self.on_message(from, message, effects),
            FollowerEvent::Appended { batches, end } => {
                for (epoch, start) in batches {
                    self.history.append(*epoch, *start);
                }
                self.history.extend(end);
            }
            FollowerEvent::DurableEnd { end } => self.on_durable(end, effects),
            FollowerEvent::Trimmed { start } => {
                self.history.trim(start);
                self.damaged.trim(start);
            }
            FollowerEvent::Damaged { damaged } => {
                self.damaged.clone_from(damaged);
                let damaged = damaged.summary(DAMAGED_RANGES_MAX);
                self.send(Body::Damaged { incarnation: self.me.incarnation, damaged }, effects);
            }
            FollowerEvent::Repaired { epochs } => {
                self.damaged = Damage::default();
                self.history.learn(epochs);
                self.tell_position(effects);
            }
            FollowerEvent::Full => {
                self.full = true;
                self.tell_position(effects);
            }
            FollowerEvent::DiskHasRoom => {
                self.full = false;
                self.tell_position(effects);
            }
        }
    }

    fn on_message(&mut self, from: &BrokerId, message: &Message, effects: &mut Vec<FollowerEffect>) {
        if let Some(answer) = message.answer_if_stale(self.leader_epoch) {
            return effects.push(FollowerEffect::Send { to: from.clone(), message: answer });
        }
        // The message is from a later leadership, which this broker's metadata does not show yet. When it does, a
        // new `Follower` replaces this one.
        if message.leader_epoch != self.leader_epoch || *from != self.leader {
            return;
        }
        match &message.body {
            Body::Begin => self.tell_position(effects),
            Body::EpochEnd { asked, answer } => self.on_epoch_end(*asked, *answer, effects),
            Body::Reset { asked, start, .. } => self.on_reset(*asked, *start, effects),
            Body::Append { previous, high_watermark, batches, .. } => {
                self.on_append(*previous, *high_watermark, batches.is_empty(), effects);
            }
            Body::Trimmed { start, .. } => self.on_trimmed(*start, effects),
            Body::Repair { .. } => {
                if !self.damaged.is_empty() {
                    effects.push(FollowerEffect::Repair);
                }
            }
            // Messages that only a follower sends, or that only count if they carry another epoch.
            Body::Position { .. } | Body::Progress { .. } | Body::Damaged { .. } | Body::Fenced => {}
        }
    }

    /// Cuts the log to the offset up to which it may agree with the leader's, and then reports its new end.
    fn on_epoch_end(&mut self, asked: LogTail, answer: LogTail, effects: &mut Vec<FollowerEffect>) {
        if asked != self.history.tail() {
            // A late answer: the log has changed since the follower asked.
            return;
        }
        if self.ends_at_agreed_start() {
            // A new mirror begins beyond the end of its log, and this replica has heard of that before its leader. The
            // leader has lost nothing. It asks again when it begins there too.
            return;
        }
        let cut = self.history.cut(answer);
        let is_given_up = self.is_given_up_from(cut);
        if is_given_up {
            self.high_watermark = self.high_watermark.min(cut);
            self.leader_high_watermark = self.leader_high_watermark.min(cut);
        }
        if cut < self.high_watermark && self.damaged.first().is_some_and(|first| first.start <= cut) {
            // The damage may hide whole epochs, so that the logs seem to diverge where they do not. The follower
            // asks again when the epochs are known.
            return;
        }
        if cut < self.high_watermark || cut >= self.log_end() {
            return self.fail(cut, effects);
        }
        // The high watermark here lags. Only a clean election proves that the records above it were never committed.
        if self.ends_before_unclean_election() && !is_given_up {
            return self.begin_anew(effects);
        }
        effects.push(FollowerEffect::Truncate { end: cut });
        self.history.truncate(cut);
        self.durable_end = self.durable_end.min(cut);
        self.damaged.truncate(cut);
        self.agreed = false;
        self.tell_position(effects);
    }

    /// Whether all records from `start` on are unreadable here, and were written before an unclean election. No
    /// replica will repair them, and cutting them off destroys nothing.
    fn is_given_up_from(&self, start: Offset) -> bool {
        let is_unreadable = self.damaged.at(start).is_some_and(|damaged| damaged.end >= self.log_end());
        is_unreadable && self.unclean_epoch > self.history.tail().epoch
    }

    fn ends_before_unclean_election(&self) -> bool {
        self.history.tail().epoch.is_some_and(|epoch| self.unclean_epoch > Some(epoch))
    }

    /// Empties the log and continues at the start of the leader's log.
    fn on_reset(&mut self, asked: LogTail, start: Offset, effects: &mut Vec<FollowerEffect>) {
        if asked != self.history.tail() {
            return;
        }
        // The leader's retention removes only committed records, so it is safe to drop them here too.
        if start < self.high_watermark && start < self.log_end() {
            return self.fail(start, effects);
        }
        // After an unclean election, the leader may have had other records at these offsets. A log that ends just where
        // the leader's begins may be in sync, and then the cluster counts on it.
        if self.ends_before_unclean_election() && start != self.log_end() {
            return self.begin_anew(effects);
        }
        effects.push(FollowerEffect::Reset { start });
        self.history.reset(start);
        self.durable_end = start;
        self.agreed = false;
        self.damaged = Damage::default();
        self.advance(start, effects);
        self.tell_position(effects);
    }

    /// The leader's retention has removed records. If some of these are damaged here, no replica will repair them,
    /// so they are removed here too. Readable records after the damage stay.
    fn on_trimmed(&self, leader_start: Offset, effects: &mut Vec<FollowerEffect>) {
        let damaged = self.damaged.ranges().iter().rfind(|damaged| damaged.start < leader_start);
        if let Some(damaged) = damaged.filter(|damaged| damaged.start < self.high_watermark) {
            let start = damaged.end.min(leader_start).min(self.high_watermark);
            effects.push(FollowerEffect::Trim { start });
        }
    }

    /// The last epoch and the end of its log.
    pub fn tail(&self) -> LogTail {
        self.history.tail()
    }

    fn on_append(
        &mut self,
        previous: LogTail,
        high_watermark: Offset,
        is_bare: bool,
        effects: &mut Vec<FollowerEffect>,
    ) {
        let tail = self.history.tail();
        // An empty log has no last record whose epoch could differ.
        let continues = previous.end == tail.end && (tail.epoch.is_none() || previous.epoch == tail.epoch);
        if !continues {
            return self.on_append_elsewhere(previous, high_watermark, effects);
        }
        self.agreed = true;
        self.leader_high_watermark = self.leader_high_watermark.max(high_watermark);
        if self.full && !is_bare {
            self.maybe_tell_position(effects);
            return self.advance(self.leader_high_watermark.min(self.durable_end), effects);
        }
        self.told = None;
        if !is_bare {
            effects.push(FollowerEffect::Append);
        } else if self.durable_end == tail.end {
            // This tells the leader that its message arrived. A second report follows once more records are durable.
            self.tell_progress(effects);
        }
        self.advance(self.leader_high_watermark.min(self.durable_end), effects);
    }

    /// An append does not continue this log. Either it is a duplicate, or an earlier append was lost.
    fn on_append_elsewhere(&mut self, previous: LogTail, high_watermark: Offset, effects: &mut Vec<FollowerEffect>) {
        if self.agreed && previous.end < self.log_end() {
            // The log already has these batches, but the high watermark may be new.
            self.leader_high_watermark = self.leader_high_watermark.max(high_watermark);
            self.tell_progress(effects);
            return self.advance(self.leader_high_watermark.min(self.durable_end), effects);
        }
        self.maybe_tell_position(effects);
    }

    /// Reports the end of the log once, and not again for each append that follows a lost one or one that had no
    /// room. If this report is lost, the leader asks.
    fn maybe_tell_position(&mut self, effects: &mut Vec<FollowerEffect>) {
        if self.told != Some(self.history.tail()) {
            self.tell_position(effects);
        }
    }

    fn on_durable(&mut self, end: Offset, effects: &mut Vec<FollowerEffect>) {
        let end = end.min(self.log_end());
        if end <= self.durable_end {
            return;
        }
        self.durable_end = end;
        if self.agreed {
            self.tell_progress(effects);
            self.advance(self.leader_high_watermark.min(end), effects);
        }
    }

    fn advance(&mut self, end: Offset, effects: &mut Vec<FollowerEffect>) {
        if end > self.high_watermark {
            self.high_watermark = end;
            effects.push(FollowerEffect::AdvanceHighWatermark { end });
        }
    }

    fn tell_position(&mut self, effects: &mut Vec<FollowerEffect>) {
        let tail = self.history.tail();
        self.told = Some(tail);
        let (incarnation, durable_end) = (self.me.incarnation, self.durable_end);
        let (damaged, full) = (self.damaged.summary(DAMAGED_RANGES_MAX), self.full);
        // The leader would take the high watermark of an empty log as proof of a loss while its own metadata lags.
        let high_watermark = if self.ends_at_agreed_start() { Offset::ZERO } else { self.high_watermark };
        self.send(Body::Position { incarnation, tail, durable_end, high_watermark, damaged, full }, effects);
    }

    /// Whether this log is empty, and ends no later than the metadata makes every replica begin.
    fn ends_at_agreed_start(&self) -> bool {
        self.history.tail().begins_anew() && self.log_end() <= self.trimmed_to
    }

    fn tell_progress(&self, effects: &mut Vec<FollowerEffect>) {
        let progress = Body::Progress {
            incarnation: self.me.incarnation,
            durable_end: self.durable_end,
            known_high_watermark: Some(self.leader_high_watermark),
        };
        self.send(progress, effects);
    }

    fn send(&self, body: Body, effects: &mut Vec<FollowerEffect>) {
        let message = Message::new(self.leader_epoch, body);
        effects.push(FollowerEffect::Send { to: self.leader.clone(), message });
    }

    fn begin_anew(&mut self, effects: &mut Vec<FollowerEffect>) {
        self.failed = true;
        effects.push(FollowerEffect::BeginAnew);
    }

    fn fail(&mut self, cut: Offset, effects: &mut Vec<FollowerEffect>) {
        self.failed = true;
        let (high_watermark, leader_epoch) = (self.high_watermark, self.leader_epoch);
        effects.push(FollowerEffect::Fail(FollowerFault { cut, high_watermark, leader_epoch }));
    }
}
