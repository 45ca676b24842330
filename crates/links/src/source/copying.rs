//! The source's side of a `Copy` call. Each partition has a task, and they take turns at the caller's credit.

#![expect(clippy::result_large_err, reason = "a `CopyStop` is sent as it is, once for each copy")]

mod ends;
mod tombstones;

use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use liftbridge_auth::{Action, Authorized, Limit};
use liftbridge_broker::{LedPartition, LinkProgress, NotLed, ReadClient, ReadFailure, ReadOutcome};
use liftbridge_commitlog::{Batch, BatchError, BatchRole};
use liftbridge_gate::{Caller, Meter, Need, Refusal};
use liftbridge_pool::Claim;
use liftbridge_proto::v1::{CopyPiece, CopyRequest, CopyStop, CopyWant};
use liftbridge_types::{Codec, HostPort, Offset, PartitionId, Timestamp};
use tokio::sync::{Mutex, MutexGuard, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::Status;

use crate::Links;
use crate::local_log::{READ_BYTES_MAX, mark_at, new_reader_id};
use crate::remote::wrong_cluster;
use crate::rules::{gaps, marks, origins};
use crate::state::{CopyStatus, PAUSED_IN_SOURCE, State, waiting};
use crate::stored::Stream;

/// How often the caller gets an empty piece, by which it tells an idle source from a lost one.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The most bytes of one answer. On a slow link, the caller hears of the source after each.
const PART_BYTES_MAX: usize = 64 * 1024;
/// The most partitions of one call.
const SLOTS_MAX: usize = 100_000;
/// How long a read waits for its memory. Then the link's status gets the reason.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);

/// About the memory of the task of one partition.
const TASK_BYTES: usize = 4096;

const ZSTD_LEVEL: i32 = 1;

type PieceSender = mpsc::Sender<Result<CopyPiece, Status>>;

/// What the partitions of one call share.
struct Sender {
    links: Arc<Links>,
    caller: Caller,
    answers: PieceSender,
    compresses: bool,
    /// The caller's own cluster. Empty if it has an older release, which does not report what it has stored.
    caller_cluster_id: String,
    /// How far each slot is copied.
    progress: parking_lot::Mutex<HashMap<u64, LinkProgress>>,
    /// How many bytes of batches the caller has allowed since the call began. It never falls.
    credit: watch::Sender<u64>,
    send_state: Mutex<SendState>,
}

/// What a call has used of its credit and of the caller's quota. The partition that locks it has the turn.
struct SendState {
    sent_bytes: u64,
    meter: Meter,
}

/// What a partition holds from its read until the last part is sent. So the parts of two pieces never mix.
struct Turn<'a> {
    send_state: MutexGuard<'a, SendState>,
    memory: Claim,
}

/// A partition that the caller may read, and has the memory for.
struct AdmittedPartition {
    want: CopyWant,
    allowed: Authorized<()>,
    _memory: Claim,
}

/// Batches on their way to the caller. They count until their last part is sent.
struct CountedBytes {
    bytes: Vec<u8>,
    _memory: Claim,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Links {
    /// Serves one call until its caller leaves.
    ///
    /// # Errors
    /// What ends the call.
    pub async fn copy(
        self: Arc<Self>,
        caller: Caller,
        mut requests: impl futures_util::Stream<Item = Result<CopyRequest, Status>> + Unpin,
        answers: PieceSender,
    ) -> Result<(), Status> {
        let Some(CopyRequest { cluster_id, compresses, caller_cluster_id, .. }) = requests.try_next().await? else {
            return Ok(());
        };
        // The address may lead to another cluster by now, whose streams must not be taken for the source's.
        if cluster_id != self.broker.cluster_id() {
            return Err(Status::failed_precondition(wrong_cluster(&self.broker.cluster_id()).detail));
        }
        let send_state = Mutex::new(SendState { sent_bytes: 0, meter: caller.meter(Limit::Fetch) });
        let sender = Arc::new(Sender {
            links: self,
            caller,
            answers,
            compresses,
            caller_cluster_id,
            progress: Default::default(),
            credit: watch::Sender::new(0),
            send_state,
        });
        let mut tasks = JoinSet::new();
        let mut slots = HashMap::new();
        let mut heartbeats = interval(HEARTBEAT_INTERVAL);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                request = requests.try_next() => {
                    let Some(CopyRequest { credit, wants, stops, stored, .. }) = request? else { return Ok(()) };
                    sender.on_stored(stored, &stops);
                    sender.credit.send_if_modified(|known| std::mem::replace(known, credit.max(*known)) < credit);
                    if tasks.len() + wants.len() > SLOTS_MAX {
                        return Err(Status::invalid_argument(format!("a call has at most {SLOTS_MAX} partitions")));
                    }
                    // A caller that reads no refusals makes this loop wait, with all that it has asked for.
                    let mut memory = sender.caller.claim();
                    if !memory.try_resize(wants.iter().map(memory_bytes).sum::<usize>() + size_of_val(&stops[..]))
                        && !wants.is_empty()
                    {
                        return Err(Status::unavailable(memory.refuse().to_string()));
                    }
                    for want in wants {
                        let slot = want.slot;
                        match sender.admit(want) {
                            Ok(admitted) => {
                                let serving = sender.caller.in_turns(Arc::clone(&sender).serve(admitted));
                                slots.insert(slot, tasks.spawn(serving));
                                tokio::task::consume_budget().await;
                            }
                            Err(status) => sender.send_stop(slot, status.into()).await,
                        }
                    }
                    stops.iter().filter_map(|slot| slots.remove(slot)).for_each(|task| task.abort());
                }
                Some(ended) = tasks.join_next() => match ended {
                    Err(failure) if failure.is_panic() => {
                        return Err(Status::internal("the copy of a partition has failed"));
                    }
                    ended => drop(ended.map(|slot| slots.remove(&slot))),
                },
                _ = heartbeats.tick() => drop(sender.answers.try_send(Ok(CopyPiece::default()))),
                () = sender.answers.closed() => return Ok(()),
            }
        }
    }
}

impl From<CopyStatus> for CopyStop {
    fn from(CopyStatus { state, detail, .. }: CopyStatus) -> Self {
        Self { state: state.name().to_owned(), detail, ..Self::default() }
    }
}

fn unreadable(failure: impl Display) -> CopyStop {
    waiting(format_args!("the source cannot read the partition: {failure}")).into()
}

fn refused(refusal: impl Display) -> CopyStatus {
    State::Refused.because(format_args!("the source refuses: {refusal}"))
}

fn out_of_memory(memory: &Claim) -> CopyStatus {
    waiting(format_args!("the source says: {}", memory.refuse()))
}

fn memory_bytes(want: &CopyWant) -> usize {
    size_of::<CopyWant>()
        + want.stream.len()
        + size_of_val(&want.recovered[..])
        + want.gaps.as_ref().map_or(0, |it| size_of_val(&it.gaps[..]))
}

impl Sender {
    /// The right comes first, so a caller without it gets no task.
    fn admit(&self, want: CopyWant) -> Result<AdmittedPartition, CopyStatus> {
        let allowed = self.caller.ask(Need::on(Action::Subscribe, &want.stream)).map_err(refused)?;
        let mut memory = self.caller.claim();
        if !memory.try_resize(TASK_BYTES + memory_bytes(&want)) {
            return Err(out_of_memory(&memory));
        }
        Ok(AdmittedPartition { want, allowed, _memory: memory })
    }

    /// Returns the slot when it has ended.
    async fn serve(self: Arc<Self>, admitted: AdmittedPartition) -> u64 {
        let AdmittedPartition { want, allowed, .. } = &admitted;
        // A copy can run for months, so a right that is taken away has to end it.
        let revoked = self.caller.until_refused(&Need::on(Action::Subscribe, &want.stream));
        let stop = tokio::select! {
            biased;
            refusal = revoked => {
                CopyStop { has_login_ended: matches!(refusal, Refusal::LoginEnded), ..refused(refusal).into() }
            }
            Err(stop) = self.follow(want, allowed) => stop,
        };
        self.progress.lock().remove(&want.slot);
        self.send_stop(want.slot, stop).await;
        want.slot
    }

    async fn send_stop(&self, slot: u64, stop: CopyStop) {
        // A caller that has left needs no reason.
        let _ = self.answers.send(Ok(CopyPiece { slot, stop: Some(stop), ..CopyPiece::default() })).await;
    }

    /// Finds where the copy begins, and sends the decided messages from there on. Offsets that the log no longer has
    /// travel as a piece without batches.
    async fn follow(&self, want: &CopyWant, allowed: &Authorized<()>) -> Result<Infallible, CopyStop> {
        let (stream, led) = self.find(want, allowed).map_err(|stop| match self.links.check_up_to_date() {
            // Old metadata proves nothing about a stream. The partitions that are still led here are served.
            Err(outdated) if stop.leader.is_empty() => CopyStatus::from(outdated).into(),
            _ => stop,
        })?;
        let mut next = match want.after_time {
            Some(time) => {
                // The messages of an open transaction are still to come, whatever their time.
                led.first_stored_at(Timestamp::from_nanos(time.saturating_add(1)))
                    .await
                    .map_err(unreadable)?
                    .min(led.readable_end())
            }
            None if want.from_start => led.status().log_start,
            None => self.compare(want, &stream, &led).await?,
        };
        if let Err(status) = self.keep_tombstones(want, &stream, &led, next).await {
            return Err(CopyStop { gaps: self.links.partition_state(&stream, led.id().1).gaps, ..status.into() });
        }
        // It tells the caller that the logs agree.
        self.send_plain(self.piece(want, &stream, &led, next..next)).await?;
        let reader = new_reader_id();
        let mut told_deleted = Offset::ZERO;
        loop {
            match led.has_more(next).await {
                Ok(true) => {
                    let sent_end = parking_lot::Mutex::new(next);
                    next = tokio::select! {
                        biased;
                        sent = self.send_next(want, &stream, &led, &sent_end, reader) => sent?,
                        never = self.tell_if_stalled(want, &stream, &led, &sent_end) => match never {},
                    };
                }
                Ok(false) => self.wait_for_more(want, &stream, &led, next, &mut told_deleted).await?,
                Err(ReadFailure::OutOfRange) if next < led.status().log_start => {
                    let start = std::mem::replace(&mut next, led.status().log_start);
                    self.send_plain(self.piece(want, &stream, &led, start..next)).await?;
                }
                Err(failure) => return Err(unreadable(failure)),
            }
        }
    }

    /// The wanted partition, if it is led here and its stream is still the same. If another server leads it, the error
    /// names that one.
    #[expect(clippy::result_large_err, reason = "it runs once for each partition of a call")]
    fn find(&self, want: &CopyWant, allowed: &Authorized<()>) -> Result<(Stream, LedPartition), CopyStop> {
        self.links.check_ready().map_err(CopyStatus::from)?;
        let gone = || State::SourceGone.because("the source has no such stream or partition");
        let stream = self.links.stream(&want.stream).filter(|it| self.links.is_linkable(it.name())).ok_or_else(gone)?;
        if !origins::is_wanted_stream(want, &stream.stored) {
            return Err(State::Recreated.because("the source has another stream of this name").into());
        }
        let Some(agreed) = PartitionId::new(want.partition).and_then(|id| stream.agreed.partition(id)) else {
            if want.is_merge || stream.stored.mirrored.is_some() {
                return Err(gone().into());
            }

            // The caller has added the partition while it was cut off from this writer. Its messages are strays.
            let stop = State::Parted.because("the source has no such partition").into();
            return Err(CopyStop { lacks_partition: true, ..stop });
        };
        match self.links.broker.reading().led(allowed, &want.stream, want.partition.cast_signed()) {
            _ if agreed.paused && !agreed.paused_itself => {
                Err(CopyStop { is_paused: true, ..State::Refused.because(PAUSED_IN_SOURCE).into() })
            }
            // Until a new leader has caught up, its readable end may lie before messages that are committed.
            Ok(led) if led.id().0 == stream.agreed.id && led.has_caught_up() => Ok((stream, led)),
            Ok(_) | Err(NotLed::NotFound | NotLed::NotLeader) => {
                let mut stop = CopyStop::from(waiting("the partition has no leader in the source"));
                if let Some(id) = agreed.leader.as_ref().filter(|id| *id != self.links.broker.id())
                    && let Some(leader) = self.links.local().state(|state| state.brokers().get(id).cloned())
                {
                    stop.leader = id.to_string();
                    stop.leader_address = HostPort { host: leader.host, port: leader.port }.to_string();
                }
                Err(stop)
            }
        }
    }

    /// Compares the caller's log with this one, and returns where the copy goes on. If they have parted, the caller
    /// would append to another history than its own.
    async fn compare(&self, want: &CopyWant, stream: &Stream, led: &LedPartition) -> Result<Offset, CopyStop> {
        let next = Offset::new(want.next);
        let status = led.status();
        let partition = led.id().1;
        let applied = self.links.local().effective_settings(&stream.agreed.overrides);
        let gaps = self.links.partition_state(stream, partition).gaps;
        let parted = |detail: String| CopyStop { gaps: gaps.clone(), ..State::Parted.because(detail).into() };
        let differs =
            || parted(format!("the source has other messages in partition {partition}, before offset {next}"));
        if want.gaps.as_ref().is_some_and(|theirs| gaps::fork(&gaps, &theirs.gaps, next.min(status.log_end)).is_some())
        {
            return Err(differs());
        }

        // A writer with a shorter log will use the caller's offsets for other messages. A mirror may only be behind.
        let is_shorter = next > status.log_end && led.has_more(next).await == Err(ReadFailure::OutOfRange);
        if is_shorter && stream.stored.mirrored.is_none() {
            return Err(parted(format!(
                "partition {partition} ends at {} in the source, before offset {next}",
                status.log_end
            )));
        }
        if next > led.readable_end() {
            return Err(waiting("the source is behind this cluster").into());
        }

        let Some(theirs) = want.mark else { return Ok(next) };
        match mark_at(led, Offset::new(theirs.offset)).await? {
            Some(own) if !marks::agree(&own, &theirs, applied.removes_single_messages()) => Err(differs()),
            _ => Ok(next),
        }
    }

    /// A piece for these offsets, still without batches. It also tells where the log ends, and whether that end is
    /// final.
    fn piece(
        &self,
        want: &CopyWant,
        stream: &Stream,
        led: &LedPartition,
        offsets: std::ops::Range<Offset>,
    ) -> CopyPiece {
        // A switch promotes the caller when it has reached a final end, so no message may follow that. The role is read
        // before the end: once the partition refuses publishers, only the markers of transactions can move its end.
        let refuses = stream.stored.mirrored.is_some() && self.links.local().version() >= stream.version;
        let status = led.status();
        let end = led.readable_end();

        // A stream with a handover of its own may become writable again. Records behind `end` may still be committed.
        let is_final = refuses && stream.stored.handover.is_none() && end == status.log_end && led.is_still_led();
        // The gaps come before their offsets do. So a mirror has always noted those that it has copied.
        let mut gaps = Vec::new();
        if !want.is_merge && (offsets.is_empty() || self.links.has_gap_in(stream, led.id().1, &offsets)) {
            gaps = gaps::before(&self.links.partition_state(stream, led.id().1).gaps, offsets.end);
        }
        let start = offsets.start.get();
        let next = offsets.end.get();
        let final_in = is_final.then_some(stream.stored.generation);
        CopyPiece {
            slot: want.slot,
            is_encrypted: self.links.is_encrypted(stream.name()),
            deleted_before: self.links.deleted_before(want, stream, led.id().1).get(),
            tombstones_end: self.tombstones_end(want, stream, led, &offsets).get(),
            start,
            next,
            end: end.get(),
            final_in,
            gaps,
            ends: Some(self.ends(want, stream, led)),
            ..CopyPiece::default()
        }
    }

    async fn send_plain(&self, piece: CopyPiece) -> Result<(), CopyStop> {
        self.answers.send(Ok(piece)).await.map_err(|_| waiting("the caller has left").into())
    }

    /// Sends one read from `sent_end` on, and moves that with its last part. Returns the offset after the read.
    async fn send_next(
        &self,
        want: &CopyWant,
        stream: &Stream,
        led: &LedPartition,
        sent_end: &parking_lot::Mutex<Offset>,
        reader: ReadClient,
    ) -> Result<Offset, CopyStop> {
        let start = *sent_end.lock();
        let send_state = self.send_state.lock().await;
        let bytes_max = self.wait_for_credit(&send_state).await.clamp(PART_BYTES_MAX, READ_BYTES_MAX);
        let mut memory = self.caller.claim_for_deliveries();
        timeout(MEMORY_TIMEOUT, memory.resize(bytes_max)).await.map_err(|_| out_of_memory(&memory))?;

        // A read that waits for the archive gives up its turn and its memory, so the other partitions go on.
        let turn = Turn { send_state, memory };
        let (mut read, Turn { mut send_state, mut memory }) = match led
            .read_for_copy(start, bytes_max, reader, turn)
            .await
        {
            Ok(ReadOutcome::Ready(read, turn)) => (read, turn),
            Ok(ReadOutcome::Waited) => return Ok(start),
            Err(ReadFailure::OutOfRange) => return Ok(start),
            Err(ReadFailure::Damaged(offsets)) => {
                return self.send_plain(self.piece(want, stream, led, start..offsets.end)).await.map(|()| offsets.end);
            }
            Err(failure) => return Err(unreadable(failure)),
        };
        self.links.check_same_origin(want, stream)?;
        self.links.leave_out_strays(stream, led.id().1, &mut read.batches).map_err(unreadable)?;
        let OutgoingBatches { mut bytes, end, message_count, is_compressed } =
            OutgoingBatches::of(&read.batches, start, want).map_err(unreadable)?;
        drop(read);
        led.count_delivered(message_count, bytes.len() as u64);

        let mut piece = self.piece(want, stream, led, start..end);
        let delay = send_state.meter.spend(bytes.len() as u64);
        if self.compresses
            && !is_compressed
            && let Ok(packed) = zstd::bulk::compress(&bytes, ZSTD_LEVEL)
            && packed.len() < bytes.len()
        {
            piece.plain_bytes = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            bytes = packed;
        }

        // One batch can be larger than the read that was asked for.
        memory.force(bytes.capacity());
        let mut rest = Bytes::from_owner(CountedBytes { bytes, _memory: memory });
        loop {
            let credit = self.wait_for_credit(&send_state).await;
            // A task that is stopped here has neither sent nor counted its part.
            let permit = self.answers.reserve().await.map_err(|_| waiting("the caller has left"))?;
            let batches = rest.split_to(rest.len().min(credit).min(PART_BYTES_MAX));
            send_state.sent_bytes += batches.len() as u64;
            permit.send(Ok(CopyPiece { batches, goes_on: !rest.is_empty(), ..piece.clone() }));
            if rest.is_empty() {
                drop(rest);
                *sent_end.lock() = end;
                futures_util::future::OptionFuture::from(delay).await;
                return Ok(end);
            }
        }
    }

    /// Waits until the caller allows more bytes, and returns how many.
    async fn wait_for_credit(&self, send_state: &SendState) -> usize {
        let credit =
            self.credit.subscribe().wait_for(|credit| *credit > send_state.sent_bytes).await.map_or(0, |it| *it);
        usize::try_from(credit.saturating_sub(send_state.sent_bytes)).unwrap_or(usize::MAX)
    }
}

/// The batches of one read as they travel: without transactions.
struct OutgoingBatches {
    /// Empty if the offsets up to `end` are lost.
    bytes: Vec<u8>,
    end: Offset,
    message_count: u64,
    /// Whether all batches are compressed.
    is_compressed: bool,
}

impl OutgoingBatches {
    /// Takes the offsets from `start` on, up to the first lost ones. Those need a piece of their own, because the
    /// caller knows a loss by a piece without batches.
    fn of(batches: &[Batch], start: Offset, want: &CopyWant) -> Result<Self, BatchError> {
        let room = batches.iter().map(|batch| batch.bytes().len()).sum();
        let mut all = Self { bytes: Vec::with_capacity(room), end: start, message_count: 0, is_compressed: true };
        for (index, batch) in batches.iter().enumerate() {
            if batch.role() == BatchRole::Lost {
                if index == 0 {
                    all.end = batch.header().end_offset();
                }
                break;
            }
            // The header of a batch that stays behind still tells its offsets and times.
            let batch = if want.is_merge && !origins::travels(batch, want) { batch.emptied() } else { batch.clone() };
            let Some(batch) = batch.part(&(start..Offset::MAX))?.map(Batch::into_plain).transpose()? else { continue };
            all.bytes.extend_from_slice(batch.bytes());
            all.is_compressed &= batch.codec() != Codec::None;
            all.message_count += u64::from(batch.header().record_count);
            all.end = batch.header().end_offset();
        }
        Ok(all)
    }
}
