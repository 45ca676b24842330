//! Carries out what the leader decides, in the one order that keeps its promises: persist before you promise.
//!
//! One cycle:
//!
//! 1. append the batches to the log,
//! 2. answer publishers under `LEADER` (their message survives this process),
//! 3. send the batches to the followers, so that they write and sync while this broker does,
//! 4. force the log to the medium, once for all batches, where the sync policy says so,
//! 5. show the new high watermark, so that a client that hears of a commit can also read the message,
//! 6. answer publishers under `ALL` (their message survives the machine),
//! 7. wake subscribers.
//!
//! Step 4 is in `turn::durability`. It may take longer than the turn, and the next cycles do not wait for it. With
//! followers, steps 5 to 7 come when the last in-sync follower confirms that the batch is on its medium.
//!
//! A crash after step 1, 2 or 3 may lose the batch. No publisher under `ALL` has an acknowledgement for it, and no
//! subscriber has seen it. If a follower has the batch and this broker lost it, the next leader keeps it or cuts it
//! off. After a crash behind step 4 the batch is still here, whether or not its publishers got an answer.

mod judging;
mod limits;
mod merging;
mod transactions;

use std::sync::Arc;

use liftbridge_commitlog::{AppendError, Appended, BATCH_BYTES_MAX, BatchBuilder, CommitLog, HEADER_BYTES, SyncPolicy};
use liftbridge_replication::{Effect, Event, Proposal as LeaderProposal, Refusal, StoredBatch};
use liftbridge_types::{Compression, LeaderEpoch, Offset, StreamCompression, Timestamp};

use crate::errors::PublishError;
use crate::replica::{Leading, MetadataChange};
use crate::requests::{Acked, Copies};
use crate::state::{LogFailed, refusal_for, stable_end};
use crate::write::accepted::Accepted;
use crate::write::claims::BatchClaims;
use crate::write::commit_times::BatchTimes;
use crate::write::pending_replies::PendingReply;
use crate::write::policy::{CheckedBatch, StreamPolicy, Writer};
use crate::write::proposal::{Origin, Proposal};
use crate::write::publish_batch::Records;
use crate::write::spans::PartitionTracer;

/// Payload bytes at which a batch is closed, whatever the number of its messages.
const BATCH_BYTES_TARGET: usize = 1024 * 1024;

/// Buffers of the batch under construction, lent by the worker.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    builder: BatchBuilder,
    claims: BatchClaims,
    pub(crate) effects: Vec<Effect>,
}

impl Buffers {
    /// Whether the last batch was to be compressed.
    pub(crate) fn compress(&self) -> bool {
        self.builder.compression() != Compression::NONE
    }
}

/// One cycle of one partition.
pub(crate) struct Cycle<'a> {
    replica: Leading<'a>,
    buffers: &'a mut Buffers,
    policy: StreamPolicy,
    /// Payload bytes of the batch under construction.
    batch_payload_bytes: usize,
    /// The origin of the batch under construction.
    origin: Option<Origin>,
    /// When the cycle began; acknowledgements are stamped with a newer time.
    began_at: Timestamp,
    /// The error for messages that the leader accepted and now refuses.
    failure: Option<PublishError>,
    /// Set once a proposal had to be held against a JetStream stream.
    accepted: Option<Accepted>,
    /// Whether this cycle has tried in vain to bring the index of subjects up to date.
    is_index_behind: bool,
}

impl<'a> Cycle<'a> {
    /// Creates a cycle that has done nothing yet.
    pub(crate) fn new(replica: Leading<'a>, buffers: &'a mut Buffers, policy: StreamPolicy) -> Self {
        // After a turn that panicked, they may hold records that were never appended.
        buffers.builder.clear();
        buffers.claims.clear();
        buffers.effects.clear();
        let began_at = replica.now();
        let mut cycle = Self {
            replica,
            buffers,
            policy,
            batch_payload_bytes: 0,
            origin: None,
            began_at,
            failure: None,
            accepted: None,
            is_index_behind: false,
        };
        cycle.pass_time();
        cycle
    }

    /// Tells a leader with followers how much time has passed.
    fn pass_time(&mut self) {
        if self.replica.leader.is_replicated() {
            self.replica.pass_time(self.began_at, &mut self.buffers.effects);
            self.carry_out();
        }
    }

    /// Adds the messages to the batch under construction, or refuses them. If they do not fit, appends the batch
    /// first.
    pub(crate) fn propose(&mut self, mut proposal: Proposal) {
        if let Records::Marker(marker) = proposal.records {
            return self.propose_marker(&marker, proposal);
        }
        if !self.replica.open.waiting_for_room.is_empty() && proposal.claims.subjects.removal_at.is_none() {
            return self.replica.open.waiting_for_room.push(proposal);
        }
        let writer = proposal.records.writer();
        if writer == Writer::Client
            && !proposal.claims.is_transactional
            && let Err(refusal) = self.policy.check_not_switching()
        {
            return proposal.reply.answer(Err(refusal));
        }
        if let Err(refusal) = self.policy.admits_writer(writer, self.replica.open.context.route.partition) {
            return proposal.reply.answer(Err(refusal));
        }
        let order = proposal.records.order().cloned();
        proposal.records = self.as_stored(proposal.records);
        if self.replica.open.producers.window().is_zero() || proposal.claims.is_transactional {
            proposal.claims.ids.clear();
        }
        if !self.takes(&proposal) || matches!(writer, Writer::Merge(_)) {
            self.append();
        }
        // Look only now: the append may have refused an earlier batch.
        if order.is_some_and(|order| order.is_broken()) {
            return proposal.reply.answer(Err(PublishError::AfterRefused));
        }
        if let Some(refusal) = self.refusal_after_failure() {
            return proposal.reply.answer(Err(refusal));
        }
        if let Err(refusal) = self.check_transaction(&proposal.claims) {
            return proposal.reply.answer(Err(refusal));
        }
        let new = match writer {
            Writer::Merge(terms) => self.unless_overtaken(proposal, terms),
            Writer::Client | Writer::Mirror if proposal.claims.are_any() => self.unless_judged(proposal),
            // The source of a copy has judged it.
            _ => Some(proposal),
        };
        if let Some(proposal) = new.and_then(|proposal| self.unless_beyond_limits(proposal)) {
            self.offer(proposal);
        }
    }

    /// The refusal if the log cannot be written. Unlike the messages that the leader accepted before, a later one is
    /// certainly not stored.
    fn refusal_after_failure(&self) -> Option<PublishError> {
        self.replica.open.failure.as_ref().map(|failed| PublishError::Offline { reason: failed.reason.clone() })
    }

    /// Gives the leader a proposal that fits into the batch under construction.
    fn offer(&mut self, proposal: Proposal) {
        let Proposal { records, claims, payload_bytes, ack_policy, expected_offset, reply, permit, origin } = proposal;
        let pending = PendingReply { reply, expected_offset, duplicate: None, _permit: permit };
        let id = self.replica.open.pending.insert(pending);
        let expected_offset = if self.policy.expects_offsets() { expected(expected_offset) } else { None };
        let is_marker = matches!(records, Records::Marker(_));
        let proposal = LeaderProposal { id, message_count: records.count(), ack_policy, expected_offset, is_marker };
        self.replica.leader.step(self.began_at, Event::Proposed(proposal), &mut self.buffers.effects);
        let let_in = self.buffers.effects.contains(&Effect::AddToBatch { id });
        self.carry_out();
        if let_in {
            self.batch_payload_bytes += payload_bytes;
            match &mut self.origin {
                Some(first) => first.traces.extend(origin.traces),
                None => self.origin = Some(origin),
            }
            let first = self.next_offset();
            if let Some(accepted) = &mut self.accepted {
                accepted.add(first, &claims.subjects.messages);
            }
            self.buffers.claims.add(self.buffers.builder.record_count(), &claims);
            match records {
                Records::Gathered(mut records) => {
                    self.buffers.builder.append(&mut records).expect("there is room for them");
                }
                Records::Encoded(CheckedBatch { encoded: mut batch, .. }, _) => {
                    batch.announce_message_ids(!claims.ids.is_empty());
                    let message_count = batch.record_count();
                    self.append_with(message_count, |log, _, epoch, now| log.append_encoded(batch, epoch, now));
                }
                Records::Marker(marker) => self.append_marker(marker),
            }
        }
    }

    /// The records in the form in which the log stores them. A stream with a codec of its own compresses batches again
    /// that came with another one, or with none.
    fn as_stored(&self, records: Records) -> Records {
        let of_stream = self.replica.open.log.compression();
        match records {
            Records::Encoded(CheckedBatch { encoded: batch, writer: Writer::Client | Writer::Mirror, .. }, _)
                if matches!(of_stream, StreamCompression::Always(own)
                    if own != Compression::NONE && own.codec() != batch.codec() && !batch.is_verbatim()) =>
            {
                Records::Gathered(batch.into_builder())
            }
            records => records,
        }
    }

    /// Appends the last batch.
    ///
    /// # Errors
    /// When the log cannot be written any more. All waiting publishers have their answers by then.
    pub(crate) fn finish(mut self) -> Result<(), LogFailed> {
        self.append();
        if self.buffers.builder.bytes() > 2 * BATCH_BYTES_TARGET {
            // After one giant message, the worker must not keep that much memory for good.
            self.buffers.builder = BatchBuilder::new();
        }
        let open = &mut *self.replica.open;
        open.waiting_for_room.ask(&open.context.server.room_requests, open.context.stream_id);
        open.failure.take().map_or(Ok(()), Err)
    }

    /// Whether these records fit into the batch under construction. Into an empty batch they always do.
    fn takes(&self, Proposal { records, claims, payload_bytes, .. }: &Proposal) -> bool {
        let builder = &self.buffers.builder;
        let Records::Gathered(records) = records else { return builder.is_empty() };
        let message_count = builder.record_count().saturating_add(records.record_count()) as usize;
        let is_small = self.batch_payload_bytes.saturating_add(*payload_bytes) <= BATCH_BYTES_TARGET;
        // If the stream leaves the compression to its publishers, each of them gets what it asked for.
        let is_alike = self.replica.open.log.compression() != StreamCompression::Producer
            || builder.compression() == records.compression();
        // Messages can have more bytes of lengths than of payload.
        let is_long = builder.bytes().saturating_add(records.bytes()) > BATCH_BYTES_MAX as usize / 2;
        let is_full =
            !is_small || is_long || message_count > self.replica.open.context.server.limits.batch_messages_max;
        builder.is_empty() || (is_alike && !is_full && self.buffers.claims.takes(builder.record_count(), claims))
    }

    /// Steps 1 to 3.
    fn append(&mut self) {
        let Buffers { builder, claims: BatchClaims { claims, .. }, .. } = &mut *self.buffers;
        if !builder.is_empty() {
            builder.stamp_with(claims.stamp.map(Into::into));
            builder.set_transactional(claims.is_transactional);
            if !claims.ids.is_empty() {
                builder.announce_message_ids();
            }
            let message_count = builder.record_count();
            self.append_with(message_count, CommitLog::append);
        }
    }

    /// Appends one batch with `write`, from the builder or from elsewhere.
    fn append_with(
        &mut self,
        message_count: u32,
        write: impl FnOnce(&mut CommitLog, &mut BatchBuilder, LeaderEpoch, Timestamp) -> Result<Appended, AppendError>,
    ) {
        let now = self.replica.now();
        let Leading { leader, open } = &mut self.replica;
        let epoch = leader.leader_epoch();
        open.log.note_high_watermark(leader.high_watermark());
        open.context.compare_clock(&mut open.log);
        let claims = &self.buffers.claims.claims;
        let Origin { handed_over, traces } = self.origin.take().unwrap_or_default();
        let span = PartitionTracer::of(&open.context.route).and_then(|tracer| tracer.append(&traces));
        let append_began = open.context.server.clock.elapsed();
        let prepared = if claims.are_any() { open.prepare_remembered() } else { Ok(()) };
        match prepared.and_then(|()| write(&mut open.log, &mut self.buffers.builder, epoch, now)) {
            Ok(appended) => {
                let (offsets, time, committed) = (appended.offsets.clone(), appended.time, open.log.high_watermark());
                let stamp = claims.stamp.map(|first| (first.producer, first.epoch, first.sequence));
                let stored =
                    StoredBatch { offsets, time, committed, stamp, is_kafka: claims.is_kafka, ids: &claims.ids };
                open.producers.on_appended(&stored, HEADER_BYTES + self.batch_payload_bytes);
                open.on_appended();
                let context = &open.context;
                let times = BatchTimes { handed_over, append_began, appended: context.server.clock.elapsed() };
                open.commit_times.appended(appended.offsets.end, times);
                if let Some(span) = span {
                    open.spans.on_appended(span, &appended.offsets, epoch);
                }
                context.traffic.came_in(message_count.into(), self.batch_payload_bytes as u64);
                let metrics = &context.server.metrics;
                metrics.append_batch_messages.record(f64::from(message_count));
                let last = record_time(appended.time, appended.offsets.end.since(appended.offsets.start) - 1);
                if claims.is_transactional {
                    context.published_state.show_transactional(appended.offsets.end);
                }
                context.published_state.show_appended(appended.offsets.end, appended.time, last);
                let event = Event::Appended { offsets: appended.offsets, time: appended.time };
                leader.step(now, event, &mut self.buffers.effects);
            }
            Err(error) => self.on_append_failed(&error),
        }
        self.buffers.builder.clear();
        self.buffers.claims.clear();
        self.batch_payload_bytes = 0;
        self.carry_out();
    }

    /// Without disk space or a file descriptor, this batch is refused. The next one is tried again, here or on a
    /// broker that has room. Any other failure ends the leadership.
    fn on_append_failed(&mut self, error: &AppendError) {
        self.accepted = None;
        if let AppendError::Storage(storage) = error
            && let Some(shortage) = storage.shortage()
        {
            self.replica.open.context.server.note_shortage(storage);
            self.replica.open.on_shortage(shortage);
            self.failure = Some(self.replica.move_leader_for_room(shortage));
            self.replica.leader.step(self.began_at, Event::AppendFailed, &mut self.buffers.effects);
        } else {
            self.on_log_failed(error);
        }
    }

    /// Ends the leadership. It is unknown which of the accepted messages are on the medium.
    fn on_log_failed(&mut self, error: &AppendError) {
        let reason = error.to_string();
        self.failure = Some(PublishError::WentOffline { reason: reason.clone() });
        self.replica.open.failure = Some(reason.into());
        self.replica.leader.step(self.began_at, Event::Resigned, &mut self.buffers.effects);
    }

    fn carry_out(&mut self) {
        self.replica.carry_out(&mut self.buffers.effects, self.failure.as_ref());
    }
}

impl Leading<'_> {
    /// Steps 5 to 7, for the records that are durable now.
    pub(crate) fn report_durable(&mut self) {
        let (now, mut effects) = (self.now(), Vec::new());
        if self.leader.is_replicated() {
            // The lease may have ended during the sync.
            self.pass_time(now, &mut effects);
        }
        self.open.spans.on_synced(self.open.log.durable_end());
        self.leader.step(now, Event::DurableEnd { end: stable_end(&self.open.log) }, &mut effects);
        if !effects.is_empty() {
            self.carry_out(&mut effects, None);
            self.open.context.published_state.wake();
        }
    }

    /// Gives the leader an event that belongs to no cycle, and carries out its decisions. `failure` is the error for
    /// messages that the leader accepted and now refuses.
    pub(crate) fn step_alone(&mut self, event: Event, failure: Option<&PublishError>) {
        let mut effects = Vec::new();
        self.leader.step(self.now(), event, &mut effects);
        self.carry_out(&mut effects, failure);
        self.open.context.published_state.wake();
    }

    /// Carries out the leader's decisions in their order. Records that followers lack are read and sent last.
    pub(crate) fn carry_out(&mut self, effects: &mut Vec<Effect>, failure: Option<&PublishError>) {
        let mut pushes = Vec::new();
        loop {
            for effect in effects.drain(..) {
                match effect {
                    // The cycle that holds the message does this.
                    Effect::AddToBatch { .. } => {}
                    Effect::AdvanceHighWatermark { end } => {
                        // An earlier effect may have given the leader an event that has committed more since.
                        let high_watermark = self.leader.high_watermark();
                        self.open.context.published_state.show_committed(&mut self.open.log, high_watermark);
                        self.index_committed();
                        self.open.measure_commit(end);
                    }
                    Effect::Acknowledge { id, offset, received_at, acknowledged_at } => {
                        if let Some(pending) = self.open.pending.take(id) {
                            let copies = self.copies(offset);
                            let route = Arc::clone(&self.open.context.route);
                            // Each message of a batch has its own time, and the last ones may be later than now.
                            let acked_at = acknowledged_at.max(received_at);
                            let duplicate = pending.duplicate;
                            pending.reply.answer(Ok(Acked { route, offset, received_at, acked_at, copies, duplicate }));
                        }
                    }
                    Effect::Refuse { id, refusal } => {
                        if let Some(pending) = self.open.pending.take(id) {
                            let error = self.publish_error(refusal, pending.expected_offset, failure);
                            // Other replicas may have no room, or be down. If this one lacks room as well, the
                            // publisher hears of that: publishing waits for room.
                            let is_short = matches!(error, PublishError::TooFewInSync { .. });
                            let shortage = self.open.shortage().filter(|_| is_short);
                            pending.reply.answer(Err(shortage.map_or(error, refusal_for)));
                        }
                    }
                    Effect::Send { to, message } => self.send(&to, *message),
                    Effect::Push { to, start, bytes_max } => pushes.push((to, start, bytes_max)),
                    Effect::Repair { to, offsets } => self.send_repair(&to, offsets),
                    Effect::ProposeInSync(change) => self.open.context.request(MetadataChange::ChangeInSync(*change)),
                    Effect::GiveWay { to } => self.give_way(to),
                    Effect::ReportLoss { offsets } => self.report_loss(offsets),
                    Effect::NoteEpoch { offset, epoch } => self.open.log.note_epoch_of_damaged(offset, epoch),
                    Effect::SkipArchived { end } => self.skip_archived(end),
                    Effect::GiveUpEnd { offsets } => self.give_up_end(offsets),
                    Effect::GiveUp { offsets } => self.give_up(&offsets),
                }
            }
            if pushes.is_empty() {
                return;
            }
            for (to, start, bytes_max) in pushes.drain(..) {
                let pushed = self.push(to, start, bytes_max);
                self.leader.step(self.now(), pushed, effects);
            }
        }
    }

    /// The replicas that have the record at `offset`. A follower confirms records when they are on its stable storage,
    /// or, if the server does not sync each batch, when they are written.
    fn copies(&self, offset: Offset) -> Copies {
        let count = u32::try_from(self.leader.followers_with(offset) + 1).unwrap_or(u32::MAX);
        let is_synced = self.open.log.sync_policy() == SyncPolicy::Commit;
        let synced = match (is_synced, self.leader.is_durable_here(offset)) {
            (false, _) => 0,
            (true, true) => count,
            (true, false) => count - 1,
        };
        Copies { count, synced }
    }

    /// The error that a publisher gets. `failure` is the reason why a message that the leader had accepted was not
    /// acknowledged.
    fn publish_error(&self, refusal: Refusal, expected: i64, failure: Option<&PublishError>) -> PublishError {
        match refusal {
            Refusal::Readonly => PublishError::Readonly { partition: self.open.context.route.partition },
            Refusal::IncorrectOffset { next } => PublishError::IncorrectOffset { expected, next },
            Refusal::TooFewInSync { in_sync_count, minimum } => PublishError::TooFewInSync { in_sync_count, minimum },
            Refusal::Lapsed => PublishError::NotLeader,
            Refusal::NotCommitted => PublishError::NotCommitted,
            Refusal::NotAppended | Refusal::Resigned => failure.cloned().unwrap_or(PublishError::Closed),
        }
    }
}

/// The offset a publisher expects; `None` = any. A negative one becomes `Offset::MAX`, which no message can get.
fn expected(offset: i64) -> Option<Offset> {
    if offset == -1 { None } else { Some(u64::try_from(offset).map_or(Offset::MAX, Offset::new)) }
}

/// The time of the record `index` places after one stored at `first`.
fn record_time(first: Timestamp, index: u64) -> Timestamp {
    Timestamp::from_nanos(first.as_nanos().saturating_add_unsigned(index))
}
