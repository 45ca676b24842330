//! What the fetchers and link controllers on this server have last seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::{Backlog, CopyPiece, Gap, LinkFact, LinkedStreamStatus, MirroredPartition, StoredFeed};
use liftbridge_types::{Offset, StreamId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::copy_call::CallHealth;
use crate::facts::Cause;
use crate::rules::backlogs;
use crate::state::{CopyStatus, Severity, State, waiting};

const RATE_WINDOW: Duration = Duration::from_secs(2);
/// A source sends a sign of life each 10 seconds.
const SILENCE_THRESHOLD: Duration = Duration::from_secs(15);
/// A source that has told its ends within this time is not asked for them.
const SURVEY_THRESHOLD: Duration = Duration::from_millis(500);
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
        let fetchers = self
            .fetchers
            .iter()
            .filter(|(key, stats)| mirrors.contains(&key.stream.get()) && stats.lock().is_in_step());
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
    /// The last known high watermark of the partition in the source.
    pub(crate) source_end: Offset,
    backlog: Backlog,
    /// Whether `backlog` has the offset at which the copy goes on.
    has_position: bool,
    /// When the source has told the backlog. `None` if contact was lost since.
    told_at: Option<Instant>,
    fell_behind: Arc<Notify>,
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
            backlog: Backlog::default(),
            has_position: false,
            told_at: None,
            fell_behind: Arc::default(),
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
    pub(crate) fn on_new_fetcher(&mut self, now: Timestamp) {
        self.lose_contact(now);
        if matches!(self.state(), State::Copying | State::Switching) {
            self.phase = Phase::starting();
        }
    }

    pub(crate) fn state(&self) -> State {
        match &self.phase {
            Phase::Copying => State::Copying,
            Phase::Stopped(status) => status.state,
        }
    }

    /// Whether the source has agreed with this log lately. A fetcher that polls for a final end has just heard that.
    fn is_in_step(&self) -> bool {
        matches!(self.state(), State::Copying | State::Switching) && self.silence().is_zero()
    }

    /// Whether it has all that can travel. Then the source tells each change by itself.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.phase == Phase::Copying && self.backlog.ends.as_ref().is_some_and(|it| self.backlog.next >= it.decided_end)
    }

    /// It is notified when [`Self::has_caught_up`] no longer holds.
    pub(crate) fn fell_behind(&self) -> Arc<Notify> {
        Arc::clone(&self.fell_behind)
    }

    pub(crate) fn needs_survey(&self) -> bool {
        !self.has_caught_up()
            && self.state() != State::Switching
            && self.told_at.is_none_or(|time| time.elapsed() > SURVEY_THRESHOLD)
    }

    /// Each attempt begins at another server of the source.
    pub(crate) fn next_server_index(&mut self) -> usize {
        self.server_index += 1;
        self.server_index - 1
    }

    /// The source has agreed to go on. Its first piece says how much is missing, also if the copy stops there.
    pub(crate) fn on_opened(&mut self, first: &CopyPiece, call: &Arc<CallHealth>, now: Timestamp) {
        self.on_backlog(backlogs::of_piece(first, first.start, now), now);
        self.call = Some(Arc::clone(call));
    }

    /// A piece has arrived, and is not stored yet.
    pub(crate) fn on_received(&mut self, piece: &CopyPiece, now: Timestamp) {
        self.on_backlog(backlogs::of_piece(piece, self.backlog.next, now), now);
    }

    pub(crate) fn on_backlog(&mut self, backlog: Backlog, now: Timestamp) {
        self.told_at = Some(Instant::now());
        // Pieces and surveys overtake each other. The ends of one slot never fall.
        let reach = |it: &Backlog| it.ends.as_ref().map(|ends| [ends.high_watermark, ends.decided_end]);
        if self.phase == Phase::Copying && reach(&backlog) < reach(&self.backlog) {
            return;
        }

        self.source_end = Offset::new(backlog.ends.as_ref().map_or(0, |ends| ends.high_watermark));
        self.backlog = backlog;
        if backlogs::count(&self.backlog) > 0 {
            self.behind_since.get_or_insert(now);
        }
        if !self.has_caught_up() {
            self.fell_behind.notify_one();
        }
    }

    /// A survey has not brought the ends of the partition.
    pub(crate) fn on_no_answer(&mut self) {
        if self.needs_survey() {
            self.told_at = None;
        }
    }

    fn lose_contact(&mut self, now: Timestamp) {
        self.backlog.as_of = self.backlog(now).as_of;
        self.told_at = None;
    }

    fn has_contact(&self) -> bool {
        (self.told_at.is_some() || self.has_caught_up()) && self.silence().is_zero()
    }

    /// What the copy is known to lack. Without contact, that may be only a part.
    pub(crate) fn backlog(&self, now: Timestamp) -> Backlog {
        let mut backlog = self.backlog.clone();
        backlog.is_partial |= !self.has_contact();
        if let Some(call) = self.call.as_ref().filter(|_| self.has_caught_up()) {
            backlog.as_of = Some(now.minus(call.silence()).as_nanos());
        }
        backlog
    }

    pub(crate) fn source_gaps(&self) -> Vec<Gap> {
        self.backlog.ends.as_ref().map(|ends| ends.gaps.clone()).unwrap_or_default()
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
        self.on_progress(Offset::new(piece.next), bytes, time, now);
    }

    /// All before `next` is stored, which may be only a part of a piece. `time` is that of the last message.
    pub(crate) fn on_progress(&mut self, next: Offset, bytes: u64, time: Option<Timestamp>, now: Timestamp) {
        backlogs::advance(&mut self.backlog, next);
        self.behind_since = time.or(self.behind_since).or(Some(now));
        self.measure_lag(now);
        if backlogs::count(&self.backlog) == 0 {
            self.behind_since = None;
        }
        self.copied_bytes += bytes;
        self.rate.at(now, RATE_WINDOW).current += bytes;
    }

    pub(crate) fn on_stopped(&mut self, status: CopyStatus, now: Timestamp) {
        let state = status.state;
        if self.state() != state {
            self.since = now;
            self.lose_contact(now);
        }
        let before = std::mem::replace(&mut self.phase, Phase::Stopped(status));
        self.fell_behind.notify_one();
        let silence = self.call.take().map(|call| call.silence()).unwrap_or_default();
        self.behind_since.get_or_insert(now.minus(silence));
        let has_stopped = before == Phase::Copying && !matches!(state, State::Switching | State::TakingOver);
        self.restarts += u64::from(has_stopped);
    }

    /// The backlog of a copy that stands still, if it is worth a commit: it is the last one that the source has told,
    /// or it has doubled.
    pub(crate) fn backlog_to_save(&self, mut saved: Backlog) -> Option<Backlog> {
        if self.is_in_step() {
            return None;
        }
        backlogs::advance(&mut saved, Offset::new(self.backlog.next));
        let before = backlogs::count(&saved);
        let count = backlogs::count(&self.backlog);
        // A copy that is refused again and again has contact in between.
        let is_last = !self.has_contact() && self.state() != State::Refused;
        let is_worth_it = if is_last { count != before } else { count > before.saturating_mul(2) };
        (self.has_position && is_worth_it).then(|| self.backlog.clone())
    }

    /// The source's offset at which the copy goes on.
    pub(crate) fn position(&self) -> Option<Offset> {
        self.has_position.then(|| Offset::new(self.backlog.next))
    }

    /// Sets the position, and takes what an earlier leader has saved unless the source has told this one more.
    pub(crate) fn on_position(&mut self, next: Offset, saved: StoredFeed) {
        if self.backlog.ends.is_none() {
            self.source_end = Offset::new(saved.source_end);
            // Older servers save only the end.
            let of_end = Backlog { ends: Some(backlogs::ends_at(saved.source_end)), ..Backlog::default() };
            self.backlog = saved.backlog.unwrap_or(of_end);
            backlogs::advance(&mut self.backlog, next);
            // The copy has caught up since, at a time that was not saved.
            if backlogs::count(&self.backlog) == 0 {
                self.backlog.as_of = None;
            }
        }
        backlogs::advance(&mut self.backlog, next);
        self.has_position = true;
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
        // A user can keep a transaction open, and must not degrade the cluster by that.
        let is_only_held_back = status.held_back_messages > 0 && self.has_caught_up() && self.has_contact();
        StatusEntry { status, severity: if is_only_held_back { Severity::Warning } else { severity } }
    }

    fn status(&mut self, now: Timestamp) -> LinkedStreamStatus {
        let is_silent = self.phase == Phase::Copying && !self.silence().is_zero();
        let CopyStatus { state, detail, .. } =
            if is_silent { waiting("the source is silent") } else { self.phase.status() };
        let backlog = self.backlog(now);
        LinkedStreamStatus {
            state: state.name().to_owned(),
            detail,
            since: self.since.as_nanos(),
            lag_messages: backlogs::count(&backlog),
            held_back_messages: backlogs::held_back(&backlog),
            is_lag_partial: backlog.is_partial,
            lag_as_of: backlog.as_of.filter(|_| backlog.is_partial),
            counted_partitions: 1,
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
        stats.on_received(&piece(10, 30), at(100));
        stats.on_piece(&piece(10, 30), 1, Some(at(40)), at(100));
        assert_eq!(lag(&mut stats, 101), (20, 61_000));
        stats.on_stopped(waiting("cut"), at(102));
        stats.on_stopped(waiting("still cut"), at(103));
        stats.on_piece(&piece(30, 30), 1, Some(at(99)), at(104));
        assert_eq!(lag(&mut stats, 200), (0, 0));
        stats.on_stopped(waiting("cut"), at(200));
        assert_eq!(stats.backlog_to_save(Backlog::default()), None);
        assert_eq!(lag(&mut stats, 205), (0, 5000));
        assert_eq!((stats.status(at(205)).worst_lag_ms, stats.status(at(205)).restarts), (61_000, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn the_lag_includes_the_silence_before_a_dead_connection_was_noticed() {
        let mut stats = FetcherStats::new(at(100));
        stats.on_opened(&CopyPiece::default(), &Arc::new(CallHealth::new()), at(100));
        stats.on_piece(&CopyPiece::default(), 0, None, at(100));
        tokio::time::advance(Duration::from_secs(8)).await;
        stats.on_stopped(waiting("the source has stopped answering"), at(108));
        assert_eq!(stats.status(at(110)).lag_ms, 10_000);
    }

    /// A copy that has reached offset 10. A transaction holds back the rest up to `end`.
    fn held_back_up_to(end: u64) -> FetcherStats {
        let mut stats = FetcherStats::new(at(100));
        let mut ends = backlogs::ends_at(end);
        ends.decided_end = 10;
        let first = CopyPiece { start: 10, next: 10, end: 10, ends: Some(ends), ..CopyPiece::default() };
        stats.on_position(Offset::new(10), StoredFeed::default());
        stats.on_opened(&first, &Arc::new(CallHealth::new()), at(100));
        stats.on_piece(&first, 0, None, at(100));
        stats
    }

    #[test]
    fn the_backlog_is_saved_once_for_a_stop_and_another_leader_recalls_it() {
        let mut stats = held_back_up_to(30);
        assert_eq!(stats.backlog_to_save(Backlog::default()), None);
        stats.on_stopped(waiting("cut"), at(101));
        let saved = stats.backlog_to_save(Backlog::default()).unwrap();
        assert_eq!(stats.backlog_to_save(saved.clone()), None);

        let mut later = FetcherStats::new(at(103));
        later.on_position(Offset::new(10), StoredFeed { backlog: Some(saved), ..StoredFeed::default() });
        let row = later.status(at(103));
        assert_eq!(row.lag_messages, 20);
        assert!(row.is_lag_partial && row.lag_as_of.is_some());
    }

    #[test]
    fn an_open_transaction_is_lag_but_no_fault_and_costs_no_question() {
        let mut stats = held_back_up_to(30);
        let StatusEntry { status, severity } = stats.status_entry(0, at(160));
        assert_eq!([status.lag_messages, status.held_back_messages, status.lag_ms], [20, 20, 60_000]);
        assert_eq!(severity, Severity::Warning);
        assert!(!status.is_lag_partial && stats.has_caught_up());
    }

    #[test]
    fn a_switch_that_polls_is_in_step_and_saves_nothing() {
        let mut stats = held_back_up_to(30);
        stats.on_stopped(State::Switching.because(""), at(101));
        assert!(stats.is_in_step());
        assert_eq!(stats.backlog_to_save(Backlog::default()), None);
        stats.on_new_fetcher(at(102));
        assert!(!stats.is_in_step());
    }

    #[test]
    fn an_older_source_may_have_more_than_it_tells() {
        let mut stats = held_back_up_to(10);
        stats.on_received(&CopyPiece { end: 10, ..CopyPiece::default() }, at(101));
        assert!(stats.status(at(101)).is_lag_partial);
    }
}
