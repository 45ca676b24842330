//! How the leader brings its followers up to date: which message it sends to which follower, and when. The
//! driver reads the records from the log.

use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::{BrokerId, Damage, Offset, Timestamp};

use super::Leader;
use super::comparing::FollowerLog;
use crate::divergence::{LogTail, Verdict};
use crate::effect::Effect;
use crate::message::{Body, Message};

impl Leader {
    /// When the driver has to report the next [`Event::Tick`](crate::Event::Tick) even if no other event
    /// happens, in the driver's time. `None` if never: a leader whose followers are all connected and have
    /// every record needs no ticks.
    pub fn next_tick(&self) -> Option<Duration> {
        let speaking = self.replicas.followers().iter().filter_map(|follower| follower.speak_at());
        speaking.chain(self.propose_at()).chain(self.compares_until()).min()
    }

    /// The message that carries `batches` to a follower. The batches begin at `start` or before.
    pub fn append_message(&self, start: Offset, batches: Vec<Bytes>) -> Message {
        let previous = LogTail { epoch: self.history.epoch_before(start), end: start };
        let body = Body::Append {
            previous,
            high_watermark: self.high_watermark(),
            batches,
            producers: None,
            traces: Vec::new(),
        };
        Message::new(self.leader_epoch(), body)
    }

    /// Whether commits may wait for this follower: it is in sync, is proposed as in sync, or has every committed
    /// record. The driver must not defer pushes to it.
    pub fn depends_on(&self, follower: &BrokerId) -> bool {
        self.replicas.assignment().has_all(follower) || self.replicas.is_proposed(follower)
    }

    pub(super) fn on_tick(&mut self, now: Timestamp, elapsed: Duration, effects: &mut Vec<Effect>) {
        self.elapsed = self.elapsed.max(elapsed);
        if !self.leading || self.replicas.followers().is_empty() {
            return;
        }
        if self.compares_until().is_some_and(|until| self.elapsed >= until) {
            self.on_comparing_timeout(effects);
            self.maybe_commit(now, effects);
        }
        self.speak(effects);
        self.resume_pushes(effects);
        self.maybe_propose_in_sync(effects);
    }

    pub(super) fn on_link(&mut self, to: &BrokerId, up: bool, effects: &mut Vec<Effect>) {
        let (now, log_end) = (self.elapsed, self.log_end());
        self.replicas.set_link(to, up, log_end, now);
        if !up {
            self.forget_answer(to);
        }
        if self.leading {
            self.speak(effects);
        }
    }

    pub(super) fn on_message(&mut self, now: Timestamp, from: &BrokerId, message: Message, effects: &mut Vec<Effect>) {
        if let Some(answer) = message.answer_if_stale(self.leader_epoch()) {
            return effects.push(Effect::Send { to: from.clone(), message: Box::new(answer) });
        }
        if message.leader_epoch > self.leader_epoch() && message.body == Body::Fenced {
            // This broker's own metadata will show the later leadership soon.
            self.superseded = true;
        }
        if message.leader_epoch != self.leader_epoch() || !self.leading {
            return;
        }
        let (elapsed, log_end) = (self.elapsed, self.log_end());
        let Some(follower) = self.replicas.follower_mut(from) else { return };
        match message.body {
            Body::Position { incarnation, tail, durable_end, high_watermark, damaged, full } => {
                if follower.admit(incarnation, elapsed) {
                    let log = FollowerLog { tail, high_watermark, damaged };
                    self.on_position(from, log, durable_end.min(tail.end), effects);
                    if full {
                        self.on_full(from);
                    }
                }
            }
            Body::Progress { incarnation, durable_end, known_high_watermark } => {
                if follower.admit(incarnation, elapsed) {
                    follower.confirm(durable_end, log_end, elapsed);
                    if let Some(known) = known_high_watermark {
                        follower.confirm_high_watermark(known, elapsed);
                    }
                }
            }
            Body::Damaged { incarnation, damaged } => {
                if follower.admit(incarnation, elapsed) {
                    self.on_follower_damaged(from, damaged, effects);
                }
            }
            // Messages that only a leader sends, or that only count if they carry another epoch.
            Body::Begin
            | Body::EpochEnd { .. }
            | Body::Reset { .. }
            | Body::Append { .. }
            | Body::Trimmed { .. }
            | Body::Repair { .. }
            | Body::Fenced => return,
        }
        self.maybe_commit(now, effects);
        self.push_to(from, effects);
        self.greet(from, effects);
        self.maybe_propose_in_sync(effects);
    }

    pub(super) fn on_pushed(&mut self, to: &BrokerId, end: Offset, bytes: usize, effects: &mut Vec<Effect>) {
        let (now, high_watermark) = (self.elapsed, self.high_watermark());
        if let Some(follower) = self.replicas.follower_mut(to) {
            follower.on_pushed(end, bytes, high_watermark, now);
            self.push_to(to, effects);
        }
    }

    pub(super) fn on_push_deferred(&mut self, to: &BrokerId, until: Duration) {
        if let Some(follower) = self.replicas.follower_mut(to) {
            follower.on_push_deferred(until);
        }
    }

    /// Asks again for the pushes that the driver has deferred until now.
    fn resume_pushes(&mut self, effects: &mut Vec<Effect>) {
        let now = self.elapsed;
        let followers = self.replicas.followers_mut().iter_mut();
        let due: Vec<BrokerId> = followers.filter_map(|it| it.end_deferral(now).then(|| it.id.clone())).collect();
        due.iter().for_each(|to| self.push_to(to, effects));
    }

    /// Asks the driver to send each follower the records it lacks, up to the size of the follower's window.
    pub(super) fn push_to_all(&mut self, effects: &mut Vec<Effect>) {
        let (log_end, window_bytes) = (self.log_end(), self.options.window_bytes);
        for follower in self.replicas.followers_mut() {
            if let Some((start, bytes_max)) = follower.start_push(log_end, window_bytes) {
                effects.push(Effect::Push { to: follower.id.clone(), start, bytes_max });
            }
        }
    }

    fn push_to(&mut self, to: &BrokerId, effects: &mut Vec<Effect>) {
        let (log_end, window_bytes) = (self.log_end(), self.options.window_bytes);
        if let Some(follower) = self.replicas.follower_mut(to)
            && let Some((start, bytes_max)) = follower.start_push(log_end, window_bytes)
        {
            effects.push(Effect::Push { to: to.clone(), start, bytes_max });
        }
    }

    /// Tells a follower whose log now agrees with the leader's that it does. If there are no records to send,
    /// the message carries only the high watermark.
    fn greet(&mut self, to: &BrokerId, effects: &mut Vec<Effect>) {
        let (now, log_end, high_watermark) = (self.elapsed, self.log_end(), self.high_watermark());
        if let Some(follower) = self.replicas.follower_mut(to)
            && follower.is_to_be_greeted(log_end)
        {
            follower.on_noticed(high_watermark, now);
            let message = Box::new(self.append_message(log_end, Vec::new()));
            effects.push(Effect::Send { to: to.clone(), message });
        }
    }

    /// A follower reports where its log ends.
    fn on_position(&mut self, from: &BrokerId, mut log: FollowerLog, durable_end: Offset, effects: &mut Vec<Effect>) {
        log.damaged.trim(self.history.start());
        if self.compare(from, log.clone(), effects) {
            return;
        }
        let FollowerLog { tail, damaged, .. } = log;
        let answer = match self.history.judge(tail) {
            Verdict::Parted(answer) => Body::EpochEnd { asked: tail, answer },
            Verdict::Gone => Body::Reset { asked: tail, start: self.history.start(), archived_end: Offset::ZERO },
            Verdict::Inside => {
                self.history.learn_from(tail);
                let (elapsed, log_end) = (self.elapsed, self.log_end());
                if let Some(follower) = self.replicas.follower_mut(from) {
                    follower.agree(tail.end, elapsed);
                    follower.set_damaged(damaged, &self.damaged, elapsed);
                    // A log that begins anew gets the state of producers with the first append, and must not lead
                    // without it. So only the answer to an append counts.
                    if tail.epoch.is_some() || tail.end == Offset::ZERO {
                        follower.confirm(durable_end, log_end, elapsed);
                    }
                }
                return;
            }
        };
        let message = Box::new(Message::new(self.leader_epoch(), answer));
        effects.push(Effect::Send { to: from.clone(), message });
    }

    /// A follower reports that its disk is full.
    fn on_full(&mut self, from: &BrokerId) {
        let elapsed = self.elapsed;
        if let Some(follower) = self.replicas.follower_mut(from) {
            follower.set_full(elapsed);
        }
    }

    /// The set of records that this leader cannot read has changed. A follower that lacks only records of this
    /// set is not damaged, because the leader cannot repair them.
    pub(super) fn on_damaged(&mut self, damaged: Damage, effects: &mut Vec<Effect>) {
        self.damaged = damaged;
        let now = self.elapsed;
        self.replicas.followers_mut().iter_mut().for_each(|follower| follower.compare_damage(&self.damaged, now));
        self.maybe_propose_in_sync(effects);
    }

    /// A follower cannot read these records, or cannot work at all. Records that the leader no longer keeps
    /// need no repair. The leader tells the follower where its log starts; otherwise the follower would report
    /// them as damaged forever.
    fn on_follower_damaged(&mut self, from: &BrokerId, damaged: Damage, effects: &mut Vec<Effect>) {
        let (now, start, can_follow) = (self.elapsed, self.history.start(), !damaged.is_empty());
        if damaged.first().is_some_and(|first| first.start < start) {
            let message =
                Box::new(Message::new(self.leader_epoch(), Body::Trimmed { start, archived_end: Offset::ZERO }));
            effects.push(Effect::Send { to: from.clone(), message });
        }
        let Some(follower) = self.replicas.follower_mut(from) else { return };
        let mut damaged = if can_follow { damaged } else { [Offset::ZERO..Offset::MAX].into_iter().collect() };
        damaged.trim(start);
        follower.set_damaged(damaged, &self.damaged, now);
        let mut lacks = follower.lacks().clone();
        if can_follow {
            lacks.truncate(self.log_end());
            self.maybe_repair(from, &lacks, effects);
        }
    }

    /// Sends damaged records again, but only to a follower that is in no in-sync set, agreed or proposed. A
    /// follower that still is in one might be elected before the repair is complete, and the other replicas
    /// would cut their logs to match its log.
    fn maybe_repair(&self, to: &BrokerId, lacks: &Damage, effects: &mut Vec<Effect>) {
        let is_out = !self.replicas.assignment().is_in_sync(to) && !self.replicas.is_proposed(to);
        if let Some(offsets) = lacks.first().filter(|_| is_out) {
            effects.push(Effect::Repair { to: to.clone(), offsets: offsets.clone() });
        }
    }

    /// Sends every message that is due by now.
    fn speak(&mut self, effects: &mut Vec<Effect>) {
        let (now, high_watermark, leader_epoch) = (self.elapsed, self.high_watermark(), self.leader_epoch());
        let Self { replicas, history, .. } = self;
        for follower in replicas.followers_mut() {
            let body = if follower.is_to_be_asked(now) {
                Body::Begin
            } else if follower.is_notice_due(now)
                && let Some(next) = follower.next()
            {
                follower.on_noticed(high_watermark, now);
                let previous = LogTail { epoch: history.epoch_before(next), end: next };
                Body::Append { previous, high_watermark, batches: Vec::new(), producers: None, traces: Vec::new() }
            } else {
                continue;
            };
            effects.push(Effect::Send { to: follower.id.clone(), message: Box::new(Message::new(leader_epoch, body)) });
        }
    }
}
