//! Leading: the messages of followers are handled, and the records that followers lack are read from the log and
//! sent. The replication core decides when.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{AppendError, Batch, Damage, ReadError, Shortage};
use liftbridge_replication::{Body, BrokerLife, Effect, Event, Leader, Message};
use liftbridge_types::{BrokerId, Offset, Timestamp};

use crate::errors::PublishError;
use crate::housekeeping::begin_at;
use crate::move_throttle::{Allowance, NewReplica, ReadPush};
use crate::pacing::Effort;
use crate::replica::metadata_change::MetadataChange;
use crate::state::{LogFailed, OpenLog, refusal_for, stable_end};
use crate::turn::PeerEvent;

/// Bytes read for one message to a follower. A single batch is sent whole, even if it is larger.
const APPEND_BYTES_TARGET: usize = 1024 * 1024;
/// How long to wait for another replica to lead before asking for it again.
const MOVE_LEADER_RETRY: Duration = Duration::from_secs(1);

/// A replica that leads. `write::perform` carries out the leader's decisions.
#[derive(Debug)]
pub(crate) struct Leading<'a> {
    pub(crate) leader: &'a mut Leader,
    pub(crate) open: &'a mut OpenLog,
}

impl Leading<'_> {
    /// The current time.
    pub(crate) fn now(&self) -> Timestamp {
        self.open.context.server.clock.now()
    }

    /// Tells the leader how much time has passed, and whether its lease still holds.
    pub(crate) fn pass_time(&mut self, now: Timestamp, effects: &mut Vec<Effect>) {
        let context = &self.open.context;
        self.leader.step(now, Event::Tick { elapsed: context.server.clock.elapsed() }, effects);
        // Publishes are checked against the same lease. A leader that has not heard of a renewal would send
        // publishers away.
        self.leader.step(now, if context.is_lapsed() { Event::Lapsed } else { Event::Renewed }, effects);
    }

    /// Sends a message to a follower, with the parts that the replication core leaves to its driver.
    pub(crate) fn send(&mut self, to: &BrokerId, mut message: Message) {
        if let Body::Reset { archived_end, .. } | Body::Trimmed { archived_end, .. } = &mut message.body {
            *archived_end = self.open.context.published_state.archived_end();
        }
        if let Body::Append { previous, batches, traces, .. } = &mut message.body
            && !batches.is_empty()
        {
            *traces = self.open.spans.starting_at(previous.end);
        }
        if let Err(error) = self.attach_producers(to, &mut message) {
            // Like a lost message, this one is sent again.
            let route = &self.open.context.route;
            tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                "a follower needs the state of producers, which cannot be read here");
            return;
        }
        self.open.context.send(to, message);
    }

    /// Gives these events to the leader and carries out its decisions. `waiting_count` tells how many events are in
    /// the partition's mailbox.
    pub(crate) fn lead(
        &mut self,
        events: impl Iterator<Item = PeerEvent>,
        effects: &mut Vec<Effect>,
        waiting_count: impl FnOnce() -> usize,
    ) {
        let pending_before = self.open.pending.len();
        let watermark_before = self.leader.high_watermark();
        let now = self.now();
        effects.clear();
        self.pass_time(now, effects);
        for event in events {
            let event = match event {
                PeerEvent::Message { from, message } => {
                    self.note_empty_follower(&from, &message);
                    Event::Received { from, message }
                }
                PeerEvent::Link { to, is_up } => Event::Link { to, up: is_up },
                // `pass_time` has handled the lease.
                PeerEvent::Session => Event::Impaired(self.open.context.server.impairments()),
                PeerEvent::InSyncRefused { epoch } => Event::InSyncRefused { epoch },
                PeerEvent::Damage { offsets } => {
                    self.on_damage_found(offsets);
                    continue;
                }
            };
            self.leader.step(now, event, effects);
        }
        self.carry_out(effects, None);
        if !self.open.damaged.is_empty() {
            self.handle_damage();
        }
        if self.leader.high_watermark() > watermark_before {
            self.open.context.published_state.wake();
            // Publishers that are answered together come back together, as after a sync without followers.
            let answered = pending_before.saturating_sub(self.open.pending.len());
            self.open.batch_wait.on_synced(answered, waiting_count(), self.open.sync_time);
        }
    }

    /// Reads the records that a follower lacks and sends them. Returns how far that went.
    pub(crate) fn push(&mut self, to: BrokerId, start: Offset, bytes_max: usize) -> Event {
        let bytes_max = bytes_max.min(APPEND_BYTES_TARGET);
        let batches = if self.leader.depends_on(&to) {
            self.read_continuing(start, bytes_max)
        } else {
            match self.read_throttled(&to, start, bytes_max) {
                Ok(batches) => batches,
                Err(until) => return Event::PushDeferred { to, until },
            }
        };
        let Some(end) = batches.last().map(|batch| batch.header().end_offset()) else {
            return Event::Pushed { to, end: start, bytes: 0 };
        };
        let bytes = batches.iter().map(|batch| batch.bytes().len()).sum();
        let batches = batches.iter().map(|batch| batch.bytes().clone()).collect();
        self.send(&to, self.leader.append_message(start, batches));
        Event::Pushed { to, end, bytes }
    }

    /// Reads the batches that continue a log which ends at `start`. Returns none if they cannot be read.
    fn read_continuing(&mut self, start: Offset, bytes_max: usize) -> Vec<Batch> {
        let mut batches = self.read(start..self.open.log.log_end(), bytes_max);
        // Each replica compacts its own log. So the records that the follower lacks may begin in the middle of a
        // batch of this log.
        if let Some(first) = batches.first_mut()
            && let Ok(Some(rest)) = first.part(&(start..Offset::MAX))
        {
            *first = rest;
        }
        // There must be no gap: a follower only accepts records that continue its log.
        let continues = batches.first().is_some_and(|batch| batch.header().base_offset == start);
        if continues { batches } else { Vec::new() }
    }

    /// The same within the limit of moves, if a move is adding the follower. The error says when to try again.
    fn read_throttled(&mut self, to: &BrokerId, start: Offset, bytes_max: usize) -> Result<Vec<Batch>, Duration> {
        let context = Arc::clone(&self.open.context);
        let replica = NewReplica { stream: context.stream_id, partition: context.route.partition, server: to.clone() };
        let log_bytes = self.open.log.size_bytes();
        let now = context.server.clock.elapsed();
        let allowed_bytes = match context.server.move_throttle.lock().allowance(&replica, log_bytes, now) {
            Allowance::Unlimited => usize::MAX,
            Allowance::Bytes(bytes) => usize::try_from(bytes).unwrap_or(usize::MAX),
            Allowance::WaitUntil(until) => return Err(until),
        };
        let pacer = &context.server.pacer;
        let resting_since = context.server.move_throttle.lock().may_rest_since(&replica, now);
        if let Some(rest) = resting_since.map(|since| pacer.rest_left(since)).filter(|rest| !rest.is_zero()) {
            return Err(now + rest);
        }
        let _step = resting_since.map(|_| pacer.step_at_once(Effort::Disk));
        let mut batches = self.read_continuing(start, bytes_max.min(allowed_bytes));
        let mut bytes: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
        // A read may return a little more than it was asked for.
        while bytes > allowed_bytes && batches.len() > 1 {
            bytes -= batches.pop().map_or(0, |batch| batch.bytes().len());
        }
        let push = ReadPush {
            bytes: bytes as u64,
            first_batch_bytes: batches.first().map_or(0, |batch| batch.bytes().len() as u64),
            reaches_log_end: batches.last().is_some_and(|last| last.header().end_offset() >= self.open.log.log_end()),
        };
        context.server.move_throttle.lock().pay(&replica, push, now)?;
        Ok(batches)
    }

    /// Reads the records that a follower found damaged, or the first part of them, and sends them.
    pub(crate) fn send_repair(&mut self, to: &BrokerId, offsets: Range<Offset>) {
        let start = offsets.start;
        let batches = self.read(offsets, APPEND_BYTES_TARGET);
        if !batches.is_empty() {
            let batches = batches.iter().map(|batch| batch.bytes().clone()).collect();
            let message = Message::new(self.leader.leader_epoch(), Body::Repair { start, batches });
            self.open.context.send(to, message);
        }
    }

    /// Reads batches from memory, or else from the files, which blocks. Returns none if they cannot be read.
    fn read(&mut self, wanted: Range<Offset>, bytes_max: usize) -> Vec<Batch> {
        let view = self.open.log.view();
        if let Some(batches) = view.read_tail(wanted.start, wanted.end, bytes_max) {
            return batches;
        }
        match view.reader(wanted.start).read(wanted.end, bytes_max) {
            Ok(batches) => batches,
            Err(error) => {
                let route = &self.open.context.route;
                tracing::error!(stream = %route.stream, partition = %route.partition, %error,
                    "a follower needs records that cannot be read here");
                if let ReadError::Damaged { offsets, .. } = error {
                    self.on_damage_found(offsets);
                }
                Vec::new()
            }
        }
    }

    /// There is no room here: asks for another leader, if a replica can lead. Returns the error that publishers get
    /// meanwhile.
    pub(crate) fn move_leader_for_room(&mut self, shortage: Shortage) -> PublishError {
        let Some(to) = self.leader.successor() else { return refusal_for(shortage) };
        if may_move_leader(self.open) {
            let (epoch, to) = (self.leader.assignment().epoch, to.clone());
            let context = &self.open.context;
            tracing::info!(stream = %context.route.stream, partition = %context.route.partition, %to,
                "this replica has no disk space left: another replica should lead");
            context.request(MetadataChange::MoveLeader { epoch, to, leaves: true });
        }
        PublishError::NotLeader
    }

    /// Another replica has more records than this one. Asks that it leads, and that this replica's log does not
    /// count until it was compared with the new leader's.
    pub(crate) fn give_way(&self, to: BrokerLife) {
        let context = &self.open.context;
        tracing::warn!(stream = %context.route.stream, partition = %context.route.partition, to = %to.id,
            "another replica has more messages and should lead: that is normal after a crash or a power cut, and this \
            replica gets the messages from it. Otherwise this replica's files may be damaged or an older copy");
        context.request(MetadataChange::GiveWay { epoch: self.leader.assignment().epoch, to });
    }

    /// This replica has lost records that an absent one may have. Asks that it no longer leads.
    pub(crate) fn report_loss(&self, offsets: Range<Offset>) {
        let epoch = self.leader.assignment().epoch;
        self.open.context.request(MetadataChange::ReportLoss { epoch, offsets });
    }

    /// Deals with records that cannot be read here: asks for a leader that can read some of them, or gives up those
    /// that no replica has.
    pub(crate) fn handle_damage(&mut self) {
        self.give_up_lost();
        if *self.leader.unreadable() != self.open.damaged {
            let (now, damaged) = (self.now(), self.open.damaged.clone());
            let mut effects = Vec::new();
            self.leader.step(now, Event::Damaged(damaged), &mut effects);
            self.carry_out(&mut effects, None);
        }
        self.move_leader_to_healthier();
    }

    /// Empties the log, which ends before the archive does, and continues it at the archive's `end`.
    pub(crate) fn skip_archived(&mut self, end: Offset) {
        let OpenLog { log, producers, damaged, parked, .. } = &mut *self.open;
        let log_end = log.log_end();
        *parked = false;
        if let Err(error) = begin_at(log, (producers, damaged), end) {
            return self.go_offline(error);
        }
        self.open.damaged.trim(end);
        self.open.show_damage();
        self.open.remove_released();
        let context = &self.open.context;
        tracing::warn!(stream = %context.route.stream, partition = %context.route.partition, %log_end,
            archived_end = %end, "this replica has lost messages that the archive has, and continues after them");
        context.published_state.show_log_end(end);
        context.published_state.show_committed(&mut self.open.log, end);
        self.step_alone(Event::DurableEnd { end: stable_end(&self.open.log) }, None);
    }

    /// Gives up the lost end of the log. The log grows if the lost offsets reach beyond it.
    pub(crate) fn give_up_end(&mut self, offsets: Range<Offset>) {
        if self.open.failure.is_some() {
            // The log may still end before the archive does, and a gap would hide the archived records.
            return;
        }
        let lost = Damage::from_iter([offsets.clone()]);
        let outcome = self.open.give_up_end(offsets, self.leader.assignment().leader_epoch);
        self.open.context.published_state.show_committed(&mut self.open.log, self.leader.high_watermark());
        self.after_giving_up(&lost, outcome);
        if self.open.failure.is_none() {
            self.open.context.published_state.show_log_end(self.open.log.log_end());
            self.step_alone(Event::DurableEnd { end: stable_end(&self.open.log) }, None);
        }
    }

    /// Replaces the other lost records that an unclean election has given up.
    pub(crate) fn give_up(&mut self, lost: &Damage) {
        if self.open.failure.is_none() {
            let outcome = self.open.give_up(lost);
            self.after_giving_up(lost, outcome);
            self.step_alone(Event::Damaged(self.open.damaged.clone()), None);
        }
    }

    /// After a failure the partition goes offline: it would take lost messages for stored when they are sent again. The
    /// next opening finds the loss again.
    fn after_giving_up(&mut self, lost: &Damage, outcome: Result<(), AppendError>) {
        self.open.parked = false;
        self.open.show_damage();
        let route = &self.open.context.route;
        match outcome {
            Ok(()) => tracing::error!(stream = %route.stream, partition = %route.partition, offsets = ?lost.ranges(),
                "these lost messages are given up: readers skip their offsets"),
            Err(error) => self.go_offline(error),
        }
    }

    fn go_offline(&mut self, error: AppendError) {
        let failure = LogFailed::of(error);
        let cause = PublishError::WentOffline { reason: failure.reason.clone() };
        self.open.failure = Some(failure);
        self.step_alone(Event::Resigned, Some(&cause));
    }

    /// Gives up records that an operator set aside in the files here, if no other replica has them.
    fn give_up_lost(&mut self) {
        let Self { leader, open } = self;
        let lost = open.log.what_is_set_aside().clone();
        if lost.is_empty() || !leader.is_lost(&lost) {
            return;
        }
        let outcome = open.forget_lost_ids(&lost).and_then(|()| Ok(open.log.forget_set_aside()?));
        let route = &open.context.route;
        match outcome {
            Ok(()) => {
                tracing::warn!(stream = %route.stream, partition = %route.partition, offsets = ?lost.ranges(),
                    "damaged messages that were set aside are given up: no replica has them");
                open.damaged = open.damaged.without(&lost);
                open.show_damage();
            }
            Err(error) => {
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "could not yet give up the damaged messages that no replica has");
            }
        }
    }

    /// Notes damage that only a follower can repair, with records from another replica. So this leader asks for
    /// another one.
    fn on_damage_found(&mut self, damaged: Range<Offset>) {
        self.open.damaged.add(damaged);
        self.open.show_damage();
        self.move_leader_to_healthier();
    }

    /// Asks for a leader that can read more, if a replica has reported that it can.
    fn move_leader_to_healthier(&mut self) {
        let Some(to) = self.leader.healthier(&self.open.damaged) else { return };
        if may_move_leader(self.open) {
            self.open.context.request(MetadataChange::MoveLeader {
                epoch: self.leader.assignment().epoch,
                to: to.clone(),
                leaves: false,
            });
        }
    }

    /// Asks for another leader, if a replica has every committed record. `leaves` says whether this broker also
    /// leaves the in-sync replicas.
    pub(crate) fn request_another_leader(&self, leaves: bool) {
        let (context, assignment) = (&self.open.context, self.leader.assignment());
        match self.leader.successor() {
            Some(to) => context.request(MetadataChange::MoveLeader { epoch: assignment.epoch, to: to.clone(), leaves }),
            None => context.request_another_leader(assignment, leaves),
        }
    }
}

/// Whether it is time to ask for another leader, or to ask again. If so, this counts as asking.
fn may_move_leader(open: &mut OpenLog) -> bool {
    let now = open.context.server.clock.elapsed();
    let is_time = open.leader_move_asked_at.is_none_or(|at| now >= at.saturating_add(MOVE_LEADER_RETRY));
    open.leader_move_asked_at = if is_time { Some(now) } else { open.leader_move_asked_at };
    is_time
}
