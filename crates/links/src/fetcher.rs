//! One partition's copy of one partition in another cluster. It runs on the leader. Its position follows from the log,
//! so an attempt may end anywhere.

mod backlog;
mod last_merged;
mod local_writes;
mod merge_check;
mod merging;
mod mirroring;
mod resent;
mod takeover;

use std::convert::Infallible;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{CheckedBatch, LedPartition, PublishError};
use liftbridge_commitlog::Batch;
use liftbridge_proto::v1::{CopyStop, CopyWant, StoredFeed, StoredSource};
use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamSettings};
use parking_lot::Mutex;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use crate::copy_call::{ReceivedPiece, Slot};
use crate::facts::Cause;
use crate::local_status::FetcherStats;
use crate::rules::backlogs;
use crate::rules::conflicts::ConflictPolicy;
use crate::rules::objections;
use crate::state::{CopyStatus, PAUSED_IN_SOURCE, State, waiting};
use crate::stored::{Link, Stream, span};
use crate::{Links, UNPACKED_BYTES_MAX};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// An older source does not say by itself that its end has become final.
const SWITCH_BACKOFF_MAX: Duration = Duration::from_millis(500);
const WAITING_BACKOFF_MAX: Duration = Duration::from_secs(3);
const STUCK_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A source answers at once, but a slow link may have batches ahead of that.
const OPEN_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a round may hold up the other partitions of its call.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// A round that waits for a replica keeps its memory. So it gives up after this time.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How often one attempt follows a server of the source that names another leader.
const REDIRECTS_MAX: usize = 2;
/// About the most bytes that one partition commits at once.
const ROUND_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The most missed ranges that a partition remembers.
const MISSED_RANGES_MAX: usize = 16;

/// All that a fetcher is made from. If any of it changes, the fetcher begins anew.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Assignment {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    /// `None` if this cluster has no link to the source's cluster.
    pub(crate) link: Option<Arc<Link>>,
    pub(crate) source: Arc<StoredSource>,
    pub(crate) source_partition: u32,
    pub(crate) mode: FetcherMode,
    /// It differs if the stream has taken publishers, or has had another source, since the last look.
    pub(crate) source_changes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetcherMode {
    /// Copies at the source's offsets.
    Mirror,
    /// The same, and reports when it has the last message of the demoted source.
    Switch { generation: u64 },
    /// Copies nothing, and appends a gap.
    Takeover { generation: u64, skipped: u64 },
    /// Copies to new offsets.
    Merge(ConflictPolicy),
}

/// The task that copies one partition of a source into a partition that is led here.
pub(crate) struct Fetcher {
    pub(crate) links: Arc<Links>,
    pub(crate) stream: Arc<Stream>,
    pub(crate) assignment: Assignment,
    pub(crate) stats: Arc<Mutex<FetcherStats>>,
}

/// Pieces that have come together, and the memory to unpack them.
struct Round<'a> {
    pieces: Vec<ReceivedPiece>,
    _permit: Option<SemaphorePermit<'a>>,
}

impl From<CopyStop> for CopyStatus {
    fn from(stop: CopyStop) -> Self {
        let status = State::from_name(&stop.state).because(format_args!("{:.1024}", stop.detail));
        // A source of release 0.1.3 says it only in words.
        if stop.is_paused || stop.detail == PAUSED_IN_SOURCE { status.caused_by_user() } else { status }
    }
}

impl Fetcher {
    /// Works until it is dropped.
    pub(crate) async fn run(self) {
        let now = self.links.local().now();
        self.stats.lock().on_new_fetcher(now);
        let copies = !matches!(self.assignment.mode, FetcherMode::Takeover { .. });
        tokio::select! {
            biased;
            _ = self.make_attempts() => {}
            _ = self.watch_backlog(), if copies => {}
        }
    }

    /// The pause between the attempts grows while they fail without copying anything.
    async fn make_attempts(&self) -> Infallible {
        let mut pause = BACKOFF_MIN;
        loop {
            let next_login = self.assignment.link.as_ref().map(|link| self.links.remote(link).next_login());
            let began = Instant::now();
            let copied_bytes = self.stats.lock().copied_bytes;
            let Err(status) = self.attempt().await;
            // `links accept` ends some states. They are checked often.
            let pause_max = match status.state {
                State::Switching => SWITCH_BACKOFF_MAX,
                State::Waiting | State::Missed | State::Clock | State::Parted => WAITING_BACKOFF_MAX,
                _ => STUCK_BACKOFF_MAX,
            };
            let has_worked = began.elapsed() > STUCK_BACKOFF_MAX || self.stats.lock().copied_bytes > copied_bytes;
            pause = if has_worked { BACKOFF_MIN } else { (pause * 2).min(pause_max) };
            self.stats.lock().on_stopped(status, self.links.local().now());

            self.save_backlog().await;

            sleep(BACKOFF_MIN).await;
            let rest = pause.saturating_sub(BACKOFF_MIN);
            if let Some(next_login) = next_login {
                // The refusal may have been due to the login. The server that was refused may need another try.
                if timeout(rest, next_login).await.is_ok() {
                    pause = BACKOFF_MIN;
                }
            } else {
                sleep(rest).await;
            }
        }
    }

    async fn attempt(&self) -> Result<Infallible, CopyStatus> {
        let here = self.links.local();
        let agreed = &self.stream.agreed;

        // The partition must have heard that it is a mirror. Until then, publishers can still move its end.
        if here.version() < self.stream.version {
            here.version_after(self.stream.version - 1).await;
        }

        let partition =
            here.state(|it| it.streams().get(agreed.name.as_str())?.partition(self.assignment.partition).cloned());
        if partition.is_some_and(|it| it.readonly || it.paused && !it.paused_itself) {
            let paused = State::Refused.because("the partition is paused or read-only here: end that with `streams`");
            return Err(paused.caused_by_user());
        }

        let led = here.led(&agreed.name, agreed.id, self.assignment.partition);
        let led = led.map_err(|_| waiting("the partition has no leader here"))?;
        match self.assignment.mode {
            FetcherMode::Mirror | FetcherMode::Switch { .. } => self.mirror(&led).await,
            FetcherMode::Takeover { generation, skipped } => self.take_over(&led, generation, skipped).await,
            FetcherMode::Merge(conflicts) => self.merge(&led, conflicts).await,
        }
    }

    /// The inner error is the partition's answer, by which a merge knows that it has to compare its keys again.
    async fn append(&self, batches: Vec<CheckedBatch>) -> Result<Result<(), PublishError>, CopyStatus> {
        let agreed = &self.stream.agreed;
        let copier = self.links.local().copier(&agreed.name, agreed.id, self.assignment.partition).await?;
        timeout(APPEND_TIMEOUT, copier.append(batches)).await.map_err(|_| not_stored("a replica does not confirm it"))
    }

    /// What the metadata has saved about the copy of this partition of the source.
    fn progress(&self) -> StoredFeed {
        let state = self.links.partition_state(&self.stream, self.assignment.partition);
        state.progress(self.assignment.source.identity, self.assignment.source_partition).cloned().unwrap_or_default()
    }

    async fn update_progress(&self, change: impl Fn(&mut StoredFeed)) -> Result<(), CopyStatus> {
        let Assignment { partition, source, source_partition, .. } = &self.assignment;
        let saving = self.links.update_partition_state(&self.stream, *partition, |state| {
            change(state.progress_mut(source.identity, *source_partition))
        });
        Ok(saving.await?)
    }

    fn link(&self) -> Result<&Link, CopyStatus> {
        let removed = || {
            State::Refused
                .because("there is no link to its source: run `links add`, or `links takeover` if that is gone")
        };
        self.assignment.link.as_deref().ok_or_else(removed)
    }

    fn want(&self, next: Offset) -> CopyWant {
        let Assignment { source, source_partition, mode, .. } = &self.assignment;
        CopyWant {
            stream: source.stream.clone(),
            target_stream: self.stream.name().to_owned(),
            identity: source.identity,
            partition: *source_partition,
            next: next.get(),
            is_merge: matches!(mode, FetcherMode::Merge(_)),
            is_by_origin: source.is_by_origin,
            follows_deletes: source.options.as_ref().is_some_and(|it| it.follows_deletes),
            awaits_final_end: matches!(mode, FetcherMode::Switch { .. }),
            // Only the first contact lets the source choose the start. Later, that would skip lost offsets in silence.
            from_start: next == Offset::ZERO && *source_partition < source.old_partitions && !self.progress().has_begun,
            ..CopyWant::default()
        }
    }

    /// Finds the leader in the source. Returns when that has agreed to the mark, with its first piece.
    #[expect(clippy::result_large_err, reason = "a `CopyStop` comes once for each copy")]
    async fn open(&self, mut want: CopyWant) -> Result<(Slot, ReceivedPiece), CopyStop> {
        // `--start` counts only for the first contact.
        if want.from_start && want.after_time.is_none() {
            want.after_time = self.assignment.source.start_time.map(|time| time.saturating_sub(1));
        }
        self.note_position(Offset::new(want.next));
        let remote = self.links.remote(self.link()?);
        let mut address = remote.server(self.stats.lock().next_server_index());
        for _ in 0..=REDIRECTS_MAX {
            let mut slot = remote.want(&address, want.clone());
            let first = timeout(OPEN_TIMEOUT, slot.next()).await;
            let mut first = first.map_err(|_| waiting("the source does not answer for the partition"))??;
            match first.piece.stop.take() {
                None => {
                    self.stats.lock().on_opened(&first.piece, &slot.health, self.links.local().now());
                    return Ok((slot, first));
                }
                Some(stop) if stop.leader.is_empty() => return Err(stop),
                Some(stop) => address = remote.route(&stop.leader, stop.leader_address),
            }
        }
        Err(waiting("the servers of the source name different leaders").into())
    }

    /// Gathers the pieces that have arrived, so that they are committed together.
    async fn round(&self, first: ReceivedPiece, slot: &mut Slot) -> Result<Round<'_>, CopyStatus> {
        let mut bytes = first.bytes();
        let mut pieces = vec![first];
        while bytes < ROUND_BYTES_MAX
            && let Some(more) = slot.try_next()
        {
            bytes += more.bytes();
            pieces.push(more);
        }

        let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(UNPACKED_BYTES_MAX);
        let acquired = timeout(APPEND_TIMEOUT, self.links.unpacked.acquire_many(permits)).await;
        let _permit = acquired.map_err(|_| waiting("other partitions here take all the memory for copies"))?.ok();
        pieces.iter_mut().for_each(ReceivedPiece::release);
        if let Some(last) = pieces.iter().rfind(|it| it.piece.stop.is_none()) {
            self.stats.lock().on_received(&last.piece, self.links.local().now());
        }
        self.check_encryption(&pieces)?;
        Ok(Round { pieces, _permit })
    }

    /// Waits until a round is stored. The pieces after it take the credit of the whole call. So a slow round gives up
    /// its slot, and the next attempt asks for them again.
    async fn wait_until_stored(
        &self,
        slot: Slot,
        storing: impl Future<Output = Result<(), CopyStatus>>,
    ) -> Result<Slot, CopyStatus> {
        let slow = || match self.schema_check() {
            Some(_) => waiting("the last messages wait for their schema check, or to be stored here").caused_by_user(),
            None => waiting("the last messages wait for the clock, the disk or a replica here"),
        };
        let mut slot = Some(slot);
        let mut storing = pin!(storing);
        loop {
            if let Ok(stored) = timeout(ROUND_TIMEOUT, &mut storing).await {
                stored?;
                // The round is stored. If its slot was given up, the error makes the fetcher open a new one.
                return slot.inspect(Slot::confirm).ok_or_else(slow);
            }
            if slot.take_if(|slot| slot.holds_credit()).is_some() {
                self.stats.lock().on_stopped(slow(), self.links.local().now());
            }
        }
    }

    /// The stream's present settings. A fetcher is not restarted when they change.
    fn settings(&self) -> StreamSettings {
        let here = self.links.local();
        let first = &self.stream.agreed;
        here.effective_settings(
            &here.state(|it| it.streams().get(first.name.as_str()).cloned()).as_ref().unwrap_or(first).overrides,
        )
    }

    fn message_bytes_max(&self) -> usize {
        let of_topic = self.settings().topic_configs.get("max.message.bytes");
        self.links.config.message_bytes_max.max(of_topic.unwrap_or_default())
    }

    /// Records that the source has lost these offsets. Fails if the copy has to wait for `links accept`.
    async fn record_missed(&self, offsets: &Range<Offset>) -> Result<(), CopyStatus> {
        let saved = self.progress();
        let lost = span(self.assignment.partition, offsets);
        let gaps = self.stats.lock().source_gaps();
        let count = backlogs::messages_in(lost.start..lost.end, &gaps);
        if count == 0 || saved.missed.contains(&lost) {
            return Ok(());
        }
        let stops = self.assignment.source.options.as_ref().is_some_and(|it| it.stops_at_gap);
        if stops && !objections::may_pass_loss(&saved) {
            self.update_progress(objections::stop_at_loss).await?;
            return Err(State::Missed.because_of(Cause::StoppedAtLoss { offsets: lost.start..lost.end }));
        }

        self.update_progress(|progress| {
            for old in progress.missed.drain(..progress.missed.len().saturating_sub(MISSED_RANGES_MAX - 1)) {
                let count = backlogs::messages_in(old.start..old.end, &gaps);
                progress.earlier_missed = progress.earlier_missed.saturating_add(count);
            }
            progress.missed.push(lost);
            objections::pass_loss(progress);
        })
        .await?;
        self.stats.lock().missed_offsets += count;
        Ok(())
    }

    /// Records in the statistics that all of a piece is stored.
    fn on_stored(&self, received: &ReceivedPiece, batches: &[Batch]) {
        let time = batches.last().map(|batch| batch.header().latest_time());
        self.stats.lock().on_piece(&received.piece, received.bytes() as u64, time, self.links.local().now());
    }
}

/// The batches of a piece that begins at `next`, if this cluster can store them.
fn verified_batches(received: &ReceivedPiece, next: Offset, bytes_max: usize) -> Result<Vec<Batch>, CopyStatus> {
    if let Some(stop) = &received.piece.stop {
        return Err(stop.clone().into());
    }

    // A hole between the batches would lose messages in silence, and an overlap would repeat some.
    let batches = received.batches()?;
    let mut end = next;
    let mut is_joined = true;
    for batch in &batches {
        is_joined &= batch.header().base_offset == end;
        end = batch.header().end_offset();
    }
    let ends_right =
        if batches.is_empty() { received.piece.next >= next.get() } else { received.piece.next == end.get() };
    if received.piece.start != next.get() || !is_joined || !ends_right {
        return Err(State::Refused.because(format_args!("the source has not sent the offsets from {next} on")));
    }

    let mut large = batches
        .iter()
        .filter(|it| it.bytes().len().max(it.unpacked_bytes()) > bytes_max)
        .flat_map(Batch::records)
        .flatten();
    match large.find(|it| it.value.len() + it.key.as_ref().map_or(0, |key| key.len()) > bytes_max) {
        Some(record) => {
            let too_large = Cause::TooLarge { offset: record.offset.get(), limit_bytes: bytes_max as u64 };
            Err(State::Refused.because_of(too_large).caused_by_user())
        }
        None => Ok(batches),
    }
}

/// The end of the log, once all of it is committed and no transaction in it is open.
async fn stable_end(led: &LedPartition) -> Result<Offset, CopyStatus> {
    loop {
        let changed = pin!(led.changed());
        let end = led.status().log_end;
        if !led.is_still_led() {
            return Err(waiting("the partition has another leader here"));
        }
        // A new leader may lack what is not committed, so neither a copy nor a gap may build on that.
        if led.has_caught_up() && led.readable_end() >= end {
            return Ok(end);
        }
        let waited = timeout(WAITING_BACKOFF_MAX, changed).await;
        waited.map_err(|_| waiting("the partition waits for a replica here, or for the end of a transaction"))?;
    }
}

fn not_stored(error: impl std::fmt::Display) -> CopyStatus {
    waiting(format_args!("this cluster cannot store the copy now: {error}"))
}

fn invalid_batch(error: impl std::fmt::Display) -> CopyStatus {
    State::Refused.because(format_args!("a batch of the source cannot be stored: {error}"))
}
