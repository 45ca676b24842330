//! Following: the partition does to its log what the leader says, in the one order that keeps its promises.
//!
//! The replication core decides what each message leads to:
//!
//! 1. cut the log, or begin it anew, durably,
//! 2. append batches, after they and their places were verified.
//!
//! And once for all the messages of a turn, or for all that came during a sync (`turn::durability`):
//!
//! 3. force the log to the medium, where the sync policy says so,
//! 4. tell the leader what is durable,
//! 5. show the new high watermark and wake readers.
//!
//! A crash before step 3 loses only records that the leader does not count on. The leader may commit them as soon
//! as step 4 has reached it, and not before.
//!
//! A batch carries a claim about the log that it was first appended to: everything before the batch's stable end
//! was on that log's medium. Recovery believes the claim for its own log (case `A5` in `recovery` of the commit
//! log). A leader claims only committed records, so the claim is true for a follower that is in sync. Any other
//! follower makes it true before it writes the batch: it syncs everything before the stable end. A
//! follower that catches up gets many such batches at once. With a sync for each of them it would never catch up
//! while the leader goes on. So from the third such batch in a turn on, it does not sync. It notes instead that
//! claims are not true here, until they are again.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_commitlog::{AppendError, Batch, BatchHeader, BatchRole, Damage, Repair, SyncPolicy};
use liftbridge_replication::{Body, Follower, FollowerEffect, FollowerEvent, FollowerFault, Message};
use liftbridge_types::{BrokerId, LeaderEpoch, Offset, TraceContext};

use crate::context::PartitionContext;
use crate::requests::PartitionRoute;
use crate::state::{LogFailed, OpenLog, Until, stable_end};
use crate::turn::PeerEvent;
use crate::write::PartitionTracer;

/// How many claims a turn makes true with a sync each. A follower that keeps up does not meet more.
const CLAIMS_SYNCED_MAX: u32 = 2;

/// Why a batch from the leader was not appended.
enum NotAppended {
    /// It does not continue this log. The leader will ask where the log ends.
    Refused,
    /// There is no room for it.
    NoRoom,
    /// The log cannot be written any more.
    Failed(LogFailed),
}

/// A replica that follows.
#[derive(Debug)]
pub(crate) struct Following<'a> {
    pub(crate) follower: &'a mut Follower,
    pub(crate) open: &'a mut OpenLog,
}

impl Following<'_> {
    /// Gives these events to the follower and carries out its decisions.
    ///
    /// # Errors
    /// When the log cannot be written any more, or must not be.
    pub(crate) fn follow(&mut self, events: impl Iterator<Item = PeerEvent>) -> Result<(), LogFailed> {
        let watermark_before = self.follower.high_watermark();
        self.open.claims_settled = 0;
        let mut effects = Vec::new();
        for event in events {
            match event {
                // Like a lost message, this one is sent again.
                PeerEvent::Message { message, .. } if self.lacks_archive_pointer(&message) => {}
                // The leader learns that this log is empty, and sends the message again with the producers.
                PeerEvent::Message { message, .. } if self.lacks_producers(&message) => {
                    self.follower.step(FollowerEvent::Linked, &mut effects);
                    self.carry_out(&mut effects, None)?;
                }
                PeerEvent::Message { from, message } => {
                    self.take_producers(&message).map_err(LogFailed::of)?;
                    self.follower.step(FollowerEvent::Received { from: &from, message: &message }, &mut effects);
                    self.carry_out(&mut effects, Some(&message))?;
                }
                PeerEvent::Link { to, is_up } if is_up && to == *self.follower.leader() => {
                    self.follower.step(FollowerEvent::Linked, &mut effects);
                    self.carry_out(&mut effects, None)?;
                }
                PeerEvent::Damage { offsets } => {
                    // Only committed records have to be repaired. The leader sends the others anyway.
                    if offsets.start < self.follower.high_watermark() && self.open.damaged.add(offsets) {
                        self.follower.step(FollowerEvent::Damaged { damaged: &self.open.damaged }, &mut effects);
                        self.carry_out(&mut effects, None)?;
                    }
                }
                // These events concern a leader, or bring nothing new.
                PeerEvent::Link { .. } | PeerEvent::Session | PeerEvent::InSyncRefused { .. } => {}
            }
        }
        self.show_committed_since(watermark_before);
        Ok(())
    }

    /// Whether the message would move the log's start past records that are archived, before this server's metadata
    /// says so. Readers here would take the gap for retention, and skip the records.
    fn lacks_archive_pointer(&self, message: &Message) -> bool {
        let (Body::Reset { start, archived_end, .. } | Body::Trimmed { start, archived_end }) = message.body else {
            return false;
        };
        start <= archived_end && self.open.context.published_state.archived_end() < start
    }

    /// Steps 4 and 5, for the records that are durable now.
    ///
    /// # Errors
    /// As [`Following::follow`].
    pub(crate) fn report_durable(&mut self) -> Result<(), LogFailed> {
        self.open.spans.end_before(stable_end(&self.open.log), None);
        let is_catching_up = self.open.claims_settled > CLAIMS_SYNCED_MAX;
        if !is_catching_up {
            self.open.log.restore_claims();
        }
        let (watermark_before, mut effects) = (self.follower.high_watermark(), Vec::new());
        self.follower.step(FollowerEvent::DurableEnd { end: stable_end(&self.open.log) }, &mut effects);
        self.carry_out(&mut effects, None)?;
        self.show_committed_since(watermark_before);
        Ok(())
    }

    fn show_committed_since(&mut self, watermark_before: Offset) {
        if self.follower.high_watermark() > watermark_before {
            self.open.log.note_high_watermark(self.follower.high_watermark());
            self.open.context.published_state.wake();
        }
    }

    fn carry_out(&mut self, effects: &mut Vec<FollowerEffect>, message: Option<&Message>) -> Result<(), LogFailed> {
        for effect in effects.drain(..) {
            match effect {
                FollowerEffect::Append => {
                    if let Some(Message { leader_epoch, body: Body::Append { batches, traces, .. } }) = message {
                        let start = self.open.log.log_end();
                        self.append_all(*leader_epoch, batches)?;
                        self.begin_spans(start, traces);
                    }
                }
                FollowerEffect::Truncate { end } if end < self.open.context.published_state.tombstones_end() => {
                    let reason = "it may have values whose tombstones are removed".to_owned();
                    return Err(LogFailed { reason, until: Until::NewLog });
                }
                FollowerEffect::Truncate { end } => {
                    let route = &self.open.context.route;
                    tracing::info!(stream = %route.stream, partition = %route.partition, %end,
                        log_end = %self.open.log.log_end(), leader = %self.follower.leader(),
                        "cutting off messages of another leader that were never committed");
                    self.open.log.truncate(end).map_err(LogFailed::of)?;
                    self.open.parked = false;
                    self.open.context.published_state.show_log_end(end);
                    self.open.damaged.truncate(end);
                    self.open.follow_log_end().map_err(LogFailed::of)?;
                    // An unclean election may have given up committed offsets.
                    self.open
                        .context
                        .published_state
                        .show_committed(&mut self.open.log, self.follower.high_watermark());
                }
                FollowerEffect::Reset { start } => self.reset(start).map_err(LogFailed::of)?,
                FollowerEffect::Trim { start } => self.trim_damaged(start)?,
                FollowerEffect::Repair => {
                    if let Some(Message { body: Body::Repair { start, batches }, .. }) = message {
                        self.repair(*start, batches)?;
                    }
                }
                FollowerEffect::AdvanceHighWatermark { end } => {
                    self.open.context.published_state.show_committed(&mut self.open.log, end)
                }
                FollowerEffect::Send { to, message } => self.open.context.send(&to, message),
                FollowerEffect::Fail(fault) => return Err(self.dispute(self.follower.leader(), &fault)),
                FollowerEffect::BeginAnew => {
                    let reason = "an unclean election may have given up messages of its log".to_owned();
                    return Err(LogFailed { reason, until: Until::NewLog });
                }
            }
        }
        Ok(())
    }

    /// Empties the log, so that it goes on at `start`.
    fn reset(&mut self, start: Offset) -> Result<(), AppendError> {
        let route = &self.open.context.route;
        tracing::info!(stream = %route.stream, partition = %route.partition, %start,
            "too far behind: going on where the leader's log starts");
        // This replica may have every committed record. Then it can be elected before the leader's producers arrive.
        // Its own high watermark may lag, but the leader has removed only committed records. If this log has other
        // records there, the replica is not in sync, and gets the leader's producers before it can be.
        if self.open.log.log_end() >= start {
            match self.open.save_producers(start) {
                // Only the reset makes room. The state then says that it lacks stamps.
                Err(AppendError::Storage(error)) if error.shortage().is_some() => {}
                saved => saved?,
            }
        }
        self.open.log.reset(start)?;
        self.open.parked = false;
        self.open.damaged = Damage::default();
        self.open.context.published_state.show_log_end(start);
        self.open.follow_log_end()
    }

    /// The failure when the leader would cut off records that are committed here. This replica keeps them, because it
    /// may have the only copy.
    fn dispute(&self, leader: &BrokerId, fault: &FollowerFault) -> LogFailed {
        let FollowerFault { leader_epoch, cut, high_watermark } = fault;
        let last = high_watermark.previous().unwrap_or_default();
        let context = &self.open.context;
        let loss = match cut < high_watermark {
            true => format!(
                "at offsets {cut} to {last}, below the high watermark {high_watermark}. This replica keeps these \
                 messages, and may have the only copy. Save them with `liftbridge-admin log export {} --from \
                 offset:{cut}`. Then give them up with `liftbridge-admin partitions discard {} {} {}`",
                context.place(),
                context.route.stream,
                context.route.partition,
                context.broker_id
            ),
            false => format!(
                "below the high watermark {high_watermark}, and gives those offsets out again. This replica has \
                 removed those messages already, so `{}` has nothing to save",
                context.place()
            ),
        };
        let reason = format!(
            "the leader `{leader}` (epoch {leader_epoch}) has lost what was committed {loss}. The section \"A replica \
             has more than its leader\" in docs/failures.md has the next steps"
        );
        LogFailed { reason, until: Until::AnotherLeads(leader.clone()) }
    }

    fn append_all(&mut self, leader_epoch: LeaderEpoch, batches: &[Bytes]) -> Result<(), LogFailed> {
        let mut appended = Vec::with_capacity(batches.len());
        let mut is_full = false;
        for batch in batches {
            match self.append_one(leader_epoch, batch) {
                Ok(place) => appended.push(place),
                Err(NotAppended::Refused) => break,
                Err(NotAppended::NoRoom) => {
                    is_full = true;
                    break;
                }
                Err(NotAppended::Failed(failed)) => return Err(failed),
            }
        }
        let end = self.open.log.log_end();
        self.open.context.published_state.show_log_end(end);
        // The follower decides nothing new here. It reports the records to the leader when they are durable.
        self.follower.step(FollowerEvent::Appended { batches: &appended, end }, &mut Vec::new());
        if is_full {
            self.report(FollowerEvent::Full);
        }
        Ok(())
    }

    /// Begins the spans of the batches that were just appended from `start` on.
    fn begin_spans(&mut self, start: Offset, traces: &[(Offset, TraceContext)]) {
        let Some(tracer) = PartitionTracer::of(&self.open.context.route) else { return };
        for (end, append) in traces.iter().filter(|(end, _)| start < *end && *end <= self.open.log.log_end()) {
            if let Some(span) = tracer.replicate(*append) {
                self.open.spans.keep(span, *end);
            }
        }
    }

    /// Appends one batch, unchanged, if it verifies and continues the log.
    fn append_one(&mut self, leader_epoch: LeaderEpoch, batch: &Bytes) -> Result<(LeaderEpoch, Offset), NotAppended> {
        let header = BatchHeader::unverified(batch).map_err(|error| refuse(&self.open.context.route, &error))?;
        if header.leader_epoch > leader_epoch {
            let reason = format_args!("it is of epoch {}, the leader's is {leader_epoch}", header.leader_epoch);
            return Err(refuse(&self.open.context.route, &reason));
        }
        self.settle_claim(&header).map_err(NotAppended::Failed)?;
        let prepared =
            if header.has_stamp_or_ids(BatchRole::of(batch)) { self.open.prepare_remembered() } else { Ok(()) };
        match prepared.and_then(|()| self.open.log.append_batches(batch)) {
            Ok(_) => {
                self.open.producers.on_copied(&header, batch);
                self.open.on_appended();
                Ok((header.leader_epoch, header.base_offset))
            }
            Err(AppendError::Storage(error)) => match error.shortage() {
                Some(shortage) => {
                    self.open.context.server.note_shortage(&error);
                    self.open.on_shortage(shortage);
                    Err(NotAppended::NoRoom)
                }
                None => Err(NotAppended::Failed(LogFailed::of(error.into()))),
            },
            Err(error @ (AppendError::Failed { .. } | AppendError::Key(_))) => {
                Err(NotAppended::Failed(LogFailed::of(error)))
            }
            Err(
                error
                @ (AppendError::NotContiguous { .. } | AppendError::StaleEpoch { .. } | AppendError::Malformed(_)),
            ) => Err(refuse(&self.open.context.route, &error)),
        }
    }

    /// Makes true what a batch claims about the records before it, or notes that it is not true.
    fn settle_claim(&mut self, header: &BatchHeader) -> Result<(), LogFailed> {
        let is_true = header.stable_end.is_none_or(|stable| stable <= self.open.log.durable_end());
        if is_true {
            return Ok(());
        }
        self.open.claims_settled += 1;
        if self.open.claims_settled <= CLAIMS_SYNCED_MAX && self.open.log.sync_policy() == SyncPolicy::Commit {
            return self.make_durable();
        }
        match self.open.log.void_claims() {
            // If there is no room for the note, sync instead. Then there is no room for batches either, or each
            // costs a sync.
            Err(AppendError::Storage(error)) if error.shortage().is_some() => self.make_durable(),
            noted => noted.map_err(LogFailed::of),
        }
    }

    /// Removes the beginning of the log, where records are damaged that the leader does not keep any more.
    fn trim_damaged(&mut self, start: Offset) -> Result<(), LogFailed> {
        let high_watermark = self.follower.high_watermark();
        match self.open.save_producers(high_watermark).and_then(|()| self.open.log.trim(start, high_watermark)) {
            Err(AppendError::Storage(error)) if error.shortage().is_some() => {
                let route = &self.open.context.route;
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "damaged messages that the leader no longer keeps were not removed: trying again soon");
                return Ok(());
            }
            trimmed => trimmed.map_err(LogFailed::of)?,
        }
        let route = &self.open.context.route;
        tracing::info!(stream = %route.stream, partition = %route.partition, %start,
            "damaged messages need no repair any more: the leader and this replica have removed them");
        self.open.parked = false;
        self.open.damaged.trim(start);
        self.open.remove_released();
        self.report(FollowerEvent::Trimmed { start });
        if self.open.damaged.is_empty() {
            self.report_repaired();
        }
        Ok(())
    }

    /// Replaces damaged records by good ones from the leader.
    fn repair(&mut self, start: Offset, batches: &[Bytes]) -> Result<(), LogFailed> {
        // The leader leaves out damaged records that it cannot read, or does not keep any more. It reports the
        // latter separately.
        let Some(damaged) = self.open.damaged.at(start).cloned() else { return Ok(()) };
        let mut is_more_whole = false;
        let offsets = start..damaged.end;
        let prepared = self.open.forget_lost_ids(&without_records(batches, &offsets));
        match prepared.and_then(|()| self.open.log.repair(offsets, batches)) {
            Ok(Repair::Wider(wider)) => {
                self.open.damaged.add(wider);
            }
            Ok(Repair::Whole(whole)) => {
                let (start, end) = (whole.start, whole.end);
                let route = &self.open.context.route;
                tracing::info!(stream = %route.stream, partition = %route.partition, %start, %end,
                    "damaged messages were fetched from the leader and can be read again");
                self.open.damaged.remove(&whole);
                // The records may be those of an open transaction.
                self.open.context.published_state.show_committed(&mut self.open.log, self.follower.high_watermark());
                is_more_whole = !whole.is_empty();
                self.open.context.server.metrics.repaired.increment(u64::from(is_more_whole));
            }
            Err(AppendError::Storage(error)) if error.shortage().is_none() => return Err(LogFailed::of(error.into())),
            Err(error @ AppendError::Failed { .. }) => return Err(LogFailed::of(error)),
            Err(error) => {
                let route = &self.open.context.route;
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "the batches from the leader did not repair the damage");
            }
        }
        if self.open.damaged.is_empty() {
            self.report_repaired();
        } else if is_more_whole {
            // Ask for the next damaged range at once: with many ranges, a tick for each would take long. If this
            // repair did not help, the next tick is soon enough.
            self.report_damage();
        }
        Ok(())
    }

    /// Reports a change of this replica to its leader.
    pub(crate) fn report(&mut self, event: FollowerEvent<'_>) {
        report(&self.open.context, self.follower, event);
    }

    /// Reports the damaged records to the leader, which sends good ones.
    pub(crate) fn report_damage(&mut self) {
        report(&self.open.context, self.follower, FollowerEvent::Damaged { damaged: &self.open.damaged });
    }

    /// Reports to the leader that no record is damaged any more.
    pub(crate) fn report_repaired(&mut self) {
        self.report(FollowerEvent::Repaired { epochs: &self.open.log.leader_epochs() });
    }

    /// Forces the log to the medium, if the sync policy requires that before the leader may count on the records.
    fn make_durable(&mut self) -> Result<(), LogFailed> {
        if self.open.awaits_sync() {
            self.open.sync().map_err(LogFailed::of)?;
        }
        Ok(())
    }
}

/// Gives the follower an event that can only make it send messages, and sends them.
fn report(context: &PartitionContext, follower: &mut Follower, event: FollowerEvent<'_>) {
    let mut effects = Vec::new();
    follower.step(event, &mut effects);
    context.send_messages(effects);
}

/// The part of `offsets` for which the leader has sent batches without records. It may have given those messages up.
fn without_records(batches: &[Bytes], offsets: &Range<Offset>) -> Damage {
    let headers = batches.iter().filter_map(|batch| Batch::parse(batch).ok()).map(|batch| *batch.header());
    let empty = headers.filter(|header| header.record_count == 0);
    empty.map(|header| header.base_offset.max(offsets.start)..header.end_offset().min(offsets.end)).collect()
}

/// Reports a batch that does not continue this log.
fn refuse(route: &PartitionRoute, reason: &dyn std::fmt::Display) -> NotAppended {
    tracing::warn!(stream = %route.stream, partition = %route.partition, %reason,
        "a batch from the leader was not appended");
    NotAppended::Refused
}
