//! What the fetchers and link controllers on this server have last seen.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::{CopyPiece, LinkFact, LinkedStreamStatus, MirroredPartition};
use liftbridge_types::{Offset, StreamId, Timestamp};
use parking_lot::Mutex;

use crate::copy_call::CallHealth;
use crate::facts::Cause;
use crate::state::{CopyStatus, Severity, State, waiting};

const RATE_WINDOW: Duration = Duration::from_secs(2);
/// A source sends a sign of life each 10 seconds.
const SILENCE_THRESHOLD: Duration = Duration::from_secs(15);
const DAY: Duration = Duration::from_hours(24);

#[derive(Debug, Default)]
pub(crate) struct LocalStatus {
    pub(crate) fetchers: BTreeMap<FetcherKey, Arc<Mutex<FetcherStats>>>,
    /// By link. Only the controller has them.
    pub(crate) entries: BTreeMap<String, Vec<StatusEntry>>,
}

/// What one fetcher, one link controller or the metadata says about a stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatusEntry {
    pub(crate) status: LinkedStreamStatus,
    pub(crate) severity: Severity,
}

impl LocalStatus {
    /// The partitions of these mirrors that copy now.
    pub(crate) fn in_sync_partitions(&self, mirrors: &BTreeSet<u64>) -> Vec<MirroredPartition> {
        let copies = |stats: &FetcherStats| stats.phase == Phase::Copying && stats.silence().is_zero();
        let fetchers =
            self.fetchers.iter().filter(|(key, stats)| mirrors.contains(&key.stream.get()) && copies(&stats.lock()));
        fetchers
            .map(|(key, _)| MirroredPartition { stream_id: key.stream.get(), partition: key.source_partition })
            .collect()
    }
}

/// One partition of a source, in one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct FetcherKey {
    pub(crate) stream: StreamId,
    /// The identity of the stream in the source.
    pub(crate) identity: i64,
    pub(crate) source_partition: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    Copying,
    Stopped(CopyStatus),
}

impl Phase {
    fn starting() -> Self {
        Self::Stopped(waiting("the copy is about to begin"))
    }

    fn status(&self) -> CopyStatus {
        match self {
            Self::Copying => State::Copying.because(""),
            Self::Stopped(status) => status.clone(),
        }
    }
}

/// How one fetcher is doing.
#[derive(Debug)]
pub(crate) struct FetcherStats {
    phase: Phase,
    /// When the present state began.
    since: Timestamp,
    /// The call that brings its pieces.
    call: Option<Arc<CallHealth>>,
    /// The last known end of the partition in the source.
    pub(crate) source_end: Offset,
    /// The source's offset at which the copy goes on.
    next: Offset,
    /// Whether the source's end was noted since the last stored piece.
    is_end_saved: bool,
    /// The time of the last copied message while there are more, or that of the last contact.
    behind_since: Option<Timestamp>,
    pub(crate) copied_bytes: u64,
    pub(crate) missed_offsets: u64,
    /// How many records of the source have lost against a local write.
    pub(crate) conflicts: u64,
    /// How often a running copy has stopped, other than for a switch or a takeover.
    restarts: u64,
    server_index: usize,
    rate: WindowedValue,
    worst_lag_ms: WindowedValue,
}

/// A number for the present span of time, and for the one before.
#[derive(Debug, Default)]
struct WindowedValue {
    /// The number of the present span, counted from 1970.
    number: u128,
    previous: u64,
    current: u64,
}

impl WindowedValue {
    /// Moves on to the span that has `now`.
    fn at(&mut self, now: Timestamp, span: Duration) -> &mut Self {
        let number = now.since(Timestamp::EPOCH).as_millis() / span.as_millis();
        match number.abs_diff(self.number) {
            0 => {}
            1 => *self = Self { number, previous: self.current, current: 0 },
            _ => *self = Self { number, previous: 0, current: 0 },
        }
        self
    }
}

impl FetcherStats {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            phase: Phase::starting(),
            since: now,
            call: None,
            source_end: Offset::ZERO,
            next: Offset::ZERO,
            is_end_saved: false,
            behind_since: Some(now),
            copied_bytes: 0,
            missed_offsets: 0,
            conflicts: 0,
            restarts: 0,
            server_index: 0,
            rate: WindowedValue::default(),
            worst_lag_ms: WindowedValue::default(),
        }
    }

    /// A new fetcher may have another source. It must not count as in sync before it has compared its log with that.
    pub(crate) fn on_new_fetcher(&mut self) {
        if self.phase == Phase::Copying {
            self.phase = Phase::starting();
        }
    }

    /// Each attempt begins at another server of the source.
    pub(crate) fn next_server_index(&mut self) -> usize {
        self.server_index += 1;
        self.server_index - 1
    }

    /// The source has agreed to go on. Its first piece says how much is missing, also if the copy stops there.
    pub(crate) fn on_opened(&mut self, first: &CopyPiece, call: &Arc<CallHealth>) {
        self.next = Offset::new(first.start);
        self.source_end = Offset::new(first.end);
        self.call = Some(Arc::clone(call));
    }

    /// How long the source has sent nothing. It is zero up to `SILENCE_THRESHOLD`, and without a call.
    fn silence(&self) -> Duration {
        self.call.as_ref().map(|call| call.silence()).filter(|silence| *silence > SILENCE_THRESHOLD).unwrap_or_default()
    }

    /// `time` is that of the piece's last message.
    pub(crate) fn on_piece(&mut self, piece: &CopyPiece, bytes: u64, time: Option<Timestamp>, now: Timestamp) {
        if std::mem::replace(&mut self.phase, Phase::Copying) != Phase::Copying {
            self.since = now;
        }
        self.source_end = Offset::new(piece.end);
        self.is_end_saved = false;
        self.on_progress(Offset::new(piece.next), bytes, time, now);
    }

    /// All before `next` is stored, which may be only a part of a piece. `time` is that of the last message.
    pub(crate) fn on_progress(&mut self, next: Offset, bytes: u64, time: Option<Timestamp>, now: Timestamp) {
        self.next = next;
        self.behind_since = time.or(self.behind_since).or(Some(now));
        self.measure_lag(now);
        if self.next >= self.source_end {
            self.behind_since = None;
        }
        self.copied_bytes += bytes;
        self.rate.at(now, RATE_WINDOW).current += bytes;
    }

    pub(crate) fn on_stopped(&mut self, status: CopyStatus, now: Timestamp) {
        let state = status.state;
        let before = std::mem::replace(&mut self.phase, Phase::Stopped(status));
        if before.status().state != state {
            self.since = now;
        }
        let silence = self.silence();
        self.behind_since.get_or_insert(now.minus(silence));
        self.call = None;
        let has_stopped = before == Phase::Copying && !matches!(state, State::Switching | State::TakingOver);
        self.restarts += u64::from(has_stopped);
    }

    /// The source's end if the copy stands before it. It is noted once for each stop, because that is a write.
    pub(crate) fn end_to_save(&self) -> Option<Offset> {
        (!self.is_end_saved && self.next < self.source_end).then_some(self.source_end)
    }

    pub(crate) fn on_end_saved(&mut self) {
        self.is_end_saved = true;
    }

    /// Takes what an earlier leader has noted as missing, unless the source has told this one.
    pub(crate) fn restore_lag(&mut self, missing: Range<Offset>) {
        if self.source_end == Offset::ZERO && !missing.is_empty() {
            self.next = missing.start;
            self.source_end = missing.end;
        }
    }

    /// Returns the lag in milliseconds, and notes it if it is the worst of the day.
    fn measure_lag(&mut self, now: Timestamp) -> u64 {
        let lag = self.behind_since.map(|since| now.since(since)).unwrap_or_default().max(self.silence());
        let lag = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
        let worst = &mut self.worst_lag_ms.at(now, DAY).current;
        *worst = lag.max(*worst);
        lag
    }

    pub(crate) fn status_entry(&mut self, source_partition: u32, now: Timestamp) -> StatusEntry {
        let mut status = self.status(now);
        let CopyStatus { state, detail, severity, fact, .. } = self.phase.status();
        if state.needs_operator() {
            let fact = match fact {
                Some(fact) => *fact,
                None => Cause::Other { detail: &detail }.into_fact(),
            };
            status.facts.push(LinkFact { partition: Some(source_partition), state: state.name().to_owned(), ..fact });
        }
        StatusEntry { status, severity }
    }

    fn status(&mut self, now: Timestamp) -> LinkedStreamStatus {
        let is_silent = self.phase == Phase::Copying && !self.silence().is_zero();
        let CopyStatus { state, detail, .. } =
            if is_silent { waiting("the source is silent") } else { self.phase.status() };
        LinkedStreamStatus {
            state: state.name().to_owned(),
            detail,
            since: self.since.as_nanos(),
            lag_messages: self.source_end.since(self.next),
            lag_ms: self.measure_lag(now),
            worst_lag_ms: self.worst_lag_ms.previous.max(self.worst_lag_ms.current),
            bytes_per_second: self.rate.at(now, RATE_WINDOW).previous / RATE_WINDOW.as_secs(),
            copied_bytes: self.copied_bytes,
            missed_offsets: self.missed_offsets,
            conflicts: self.conflicts,
            restarts: self.restarts,
            ..LinkedStreamStatus::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::EPOCH.plus(Duration::from_secs(seconds))
    }

    #[test]
    fn the_lag_is_the_age_of_what_is_missing_or_the_time_without_contact() {
        let mut stats = FetcherStats::new(at(100));
        let piece = |next, end| CopyPiece { next, end, ..CopyPiece::default() };
        let lag = |stats: &mut FetcherStats, now| (stats.status(at(now)).lag_messages, stats.status(at(now)).lag_ms);
        stats.on_piece(&piece(10, 30), 1, Some(at(40)), at(100));
        assert_eq!(lag(&mut stats, 101), (20, 61_000));
        stats.on_stopped(waiting("cut"), at(102));
        stats.on_stopped(waiting("still cut"), at(103));
        stats.on_piece(&piece(30, 30), 1, Some(at(99)), at(104));
        assert_eq!(lag(&mut stats, 200), (0, 0));
        stats.on_stopped(waiting("cut"), at(200));
        assert_eq!(stats.end_to_save(), None);
        assert_eq!(lag(&mut stats, 205), (0, 5000));
        assert_eq!((stats.status(at(205)).worst_lag_ms, stats.status(at(205)).restarts), (61_000, 2));
    }

    #[test]
    fn the_end_of_the_source_is_noted_once_for_each_stop_and_another_leader_recalls_it() {
        let mut stats = FetcherStats::new(at(100));
        let first = CopyPiece { start: 10, end: 30, ..CopyPiece::default() };
        stats.on_stopped(waiting("no leader"), at(100));
        stats.on_opened(&first, &Arc::new(CallHealth::new()));
        stats.on_stopped(waiting("cut"), at(101));
        assert_eq!(stats.end_to_save(), Some(Offset::new(30)));
        stats.on_end_saved();
        assert_eq!(stats.end_to_save(), None);
        stats.on_piece(&CopyPiece { next: 20, end: 40, ..first }, 1, None, at(102));
        assert_eq!(stats.end_to_save(), Some(Offset::new(40)));

        let mut later = FetcherStats::new(at(103));
        later.restore_lag(Offset::new(20)..Offset::new(40));
        assert_eq!(later.status(at(103)).lag_messages, 20);
    }
}
