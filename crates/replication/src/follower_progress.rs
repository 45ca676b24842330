//! What a leader knows about one follower: how far its log reaches, which appends are unconfirmed, and when the
//! follower last had everything. The modules of [`crate::leader`] decide what follows from that for the
//! partition.

use std::collections::VecDeque;
use std::time::Duration;

use liftbridge_types::{BrokerId, BrokerIncarnation, Damage, Offset};

/// A follower reports at most this many damaged ranges. It merges any further ranges into the last one,
/// together with the readable records between them.
pub(crate) const DAMAGED_RANGES_MAX: usize = 1024;
/// How long a leader waits for a follower's first answer before it asks again. The wait doubles with each
/// question.
pub(crate) const RETRY_FIRST: Duration = Duration::from_millis(200);
/// The longest wait between two such questions.
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(5);
/// If a follower confirms nothing for this long, the leader takes what it sent for lost and asks the follower
/// again where its log ends.
pub(crate) const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a new high watermark waits for an append that can carry it. After that the leader sends it alone.
pub(crate) const NOTICE_DELAY: Duration = Duration::from_millis(5);
/// How often a follower gets the high watermark alone while its pushes are deferred. Without any message, the replicas
/// of a paused partition would close their logs.
const DEFERRED_NOTICE_INTERVAL: Duration = Duration::from_secs(3);
/// The most unconfirmed appends to one follower.
const PUSHES_MAX: usize = 256;

/// Whether the leader knows where the follower's log fits into its own.
#[derive(Debug)]
enum Agreement {
    /// Not known yet in this leadership. The leader asks again at `retry_at`, and then waits for `wait`.
    Sought { retry_at: Duration, wait: Duration },
    /// The follower's log is the beginning of the leader's log. The leader sends the records from `next` on.
    Inside { next: Offset },
}

/// One follower, as its leader knows it.
#[derive(Debug)]
pub(crate) struct FollowerProgress {
    pub(crate) id: BrokerId,
    /// The incarnation in which the broker became a replica, if it was added after the partition was created.
    /// The leader ignores messages from earlier incarnations.
    pub(crate) joined: Option<BrokerIncarnation>,
    linked: bool,
    incarnation: Option<BrokerIncarnation>,
    agreement: Agreement,
    durable_end: Option<Offset>,
    /// When the leader last accepted a message from the follower.
    heard_at: Option<Duration>,
    /// The end offset and the size of each unconfirmed append, in ascending order.
    in_flight: VecDeque<(Offset, usize)>,
    in_flight_bytes: usize,
    /// Whether the driver is reading the next records for this follower.
    reading: bool,
    /// When to ask again for a push that the driver has deferred.
    deferred_until: Option<Duration>,
    /// When the follower last confirmed an append, or when the leader sent one while no other was unconfirmed.
    confirmed_at: Duration,
    /// The high watermark the leader last sent since the two logs were found to agree.
    told: Option<Offset>,
    notice_at: Option<Duration>,
    /// When the follower was last known to have every record of the leader.
    abreast_at: Duration,
    /// A moment and the end of the leader's log at that moment. A follower that reaches this end had every
    /// record at that moment.
    mark: (Duration, Offset),
    /// The offsets that the follower reported as unreadable.
    damaged: Damage,
    /// The part of `damaged` that the leader can read.
    lacks: Damage,
    /// When the follower last reported damage, or when the leader last asked whether the damage is still there.
    /// `None` if nothing is missing.
    damaged_at: Option<Duration>,
    /// Whether the follower reported that its disk is full.
    full: bool,
}

impl FollowerProgress {
    /// A follower that has not sent a message yet.
    pub(crate) fn new(id: BrokerId, joined: Option<BrokerIncarnation>, linked: bool, elapsed: Duration) -> Self {
        Self {
            id,
            joined,
            linked,
            incarnation: None,
            agreement: Agreement::Sought { retry_at: elapsed, wait: RETRY_FIRST },
            durable_end: None,
            heard_at: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            reading: false,
            deferred_until: None,
            confirmed_at: elapsed,
            told: None,
            notice_at: None,
            abreast_at: elapsed,
            mark: (elapsed, Offset::ZERO),
            damaged: Damage::default(),
            lacks: Damage::default(),
            damaged_at: None,
            full: false,
        }
    }

    /// The end of the follower's records on stable storage, limited to the leader's log. `None` while it is
    /// unknown.
    pub(crate) fn durable_end(&self) -> Option<Offset> {
        self.durable_end
    }

    /// The follower's incarnation, as its last accepted message gave it.
    pub(crate) fn incarnation(&self) -> Option<BrokerIncarnation> {
        self.incarnation
    }

    /// When the leader last accepted a message from the follower. `None` if it has accepted none in this
    /// leadership.
    pub(crate) fn heard_at(&self) -> Option<Duration> {
        self.heard_at
    }

    /// Whether there is a connection to the follower.
    pub(crate) fn is_linked(&self) -> bool {
        self.linked
    }

    /// Whether the follower has damaged records that the leader can still read and that are not repaired yet.
    /// Records that the leader cannot read either do not count, because the leader cannot repair them.
    pub(crate) fn is_damaged(&self) -> bool {
        !self.lacks.is_empty()
    }

    /// The offsets that the follower cannot read and the leader can.
    pub(crate) fn lacks(&self) -> &Damage {
        &self.lacks
    }

    /// The part of `offsets` that the follower can read, or may still receive.
    pub(crate) fn can_read(&self, offsets: &Damage) -> Damage {
        offsets.without(&self.damaged)
    }

    /// Whether the follower certainly has none of the records at `offsets`: it reported them as damaged, or its
    /// log ends before them. The answer is `false` if the report may cover readable records too. That is so if
    /// the follower reported the most ranges allowed, or that it cannot work at all.
    pub(crate) fn has_lost(&self, offsets: &Damage) -> bool {
        let ranges = self.damaged.ranges();
        let is_exact = ranges.len() < DAMAGED_RANGES_MAX && ranges.last().is_none_or(|range| range.end < Offset::MAX);
        let mut left = self.can_read(offsets);
        self.durable_end.filter(|_| is_exact).is_some_and(|end| {
            left.truncate(end);
            left.is_empty()
        })
    }

    /// Whether the follower reported that its disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    /// Whether the follower could lead, as far as the leader knows: it is connected, its log is readable, and
    /// it has room for more records.
    pub(crate) fn is_able(&self) -> bool {
        self.linked && self.is_inside() && !self.is_damaged() && !self.full
    }

    /// Since when the follower has not had every record of the leader. `None` if it has them all.
    pub(crate) fn behind_since(&self, log_end: Offset) -> Option<Duration> {
        (!self.is_abreast(log_end)).then_some(self.abreast_at)
    }

    /// Whether the follower's log is known to be the beginning of the leader's log.
    pub(crate) fn is_inside(&self) -> bool {
        matches!(self.agreement, Agreement::Inside { .. })
    }

    /// The offset from which the leader sends records next. `None` while the follower's log is not known to be
    /// the beginning of the leader's.
    pub(crate) fn next(&self) -> Option<Offset> {
        match self.agreement {
            Agreement::Inside { next } => Some(next),
            Agreement::Sought { .. } => None,
        }
    }

    /// Whether the follower may join the in-sync replicas. For that it must have every record before `needed`.
    pub(crate) fn is_eligible(&self, needed: Offset) -> bool {
        self.is_able() && self.durable_end.is_some_and(|end| end >= needed)
    }

    /// Whether the follower has to leave the in-sync replicas: it has lacked records for longer than `lag_max`,
    /// or its log is damaged, or its disk is full.
    pub(crate) fn is_lagging(&self, log_end: Offset, now: Duration, lag_max: Duration) -> bool {
        let lags = !self.is_abreast(log_end) && now.saturating_sub(self.abreast_at) > lag_max;
        self.is_damaged() || self.full || lags
    }

    /// When the follower will count as lagging if it makes no progress. `None` while it has every record.
    pub(crate) fn lagging_at(&self, log_end: Offset, lag_max: Duration) -> Option<Duration> {
        let behind = !self.is_abreast(log_end);
        behind.then(|| self.abreast_at.saturating_add(lag_max).saturating_add(Duration::from_nanos(1)))
    }

    fn is_abreast(&self, log_end: Offset) -> bool {
        self.linked && self.durable_end.is_some_and(|end| end >= log_end)
    }

    /// The connection to the follower opened or closed. Appends that were unconfirmed when it closed may be
    /// lost.
    pub(crate) fn on_link(&mut self, up: bool, log_end: Offset, now: Duration) {
        if self.is_abreast(log_end) {
            self.abreast_at = now;
        }
        self.linked = up;
        self.seek(now);
    }

    /// Starts over: the leader has to ask the follower where its log ends.
    pub(crate) fn seek(&mut self, now: Duration) {
        self.agreement = Agreement::Sought { retry_at: now, wait: RETRY_FIRST };
        self.forget_in_flight();
        self.reading = false;
        self.notice_at = None;
    }

    /// Whether the leader has to ask the follower now where its log ends. If so, the question counts as asked.
    pub(crate) fn is_to_be_asked(&mut self, now: Duration) -> bool {
        if !self.linked {
            return false;
        }
        if self.is_inside() && !self.in_flight.is_empty() && now >= self.confirmed_at.saturating_add(CONFIRM_TIMEOUT) {
            self.seek(now);
        }
        // The follower's report that its damage is repaired may have been lost.
        if self.is_inside() && self.ask_after_damage_at().is_some_and(|at| now >= at) {
            self.damaged_at = Some(now);
            return true;
        }
        match &mut self.agreement {
            Agreement::Sought { retry_at, wait } if now >= *retry_at => {
                *retry_at = now.saturating_add(*wait);
                *wait = wait.saturating_mul(2).min(RETRY_MAX);
                true
            }
            Agreement::Sought { .. } | Agreement::Inside { .. } => false,
        }
    }

    /// When the leader has to send this follower a message even if no event happens. `None` if it never has to.
    pub(crate) fn speak_at(&self) -> Option<Duration> {
        if !self.linked {
            return None;
        }
        match self.agreement {
            Agreement::Sought { retry_at, .. } => Some(retry_at),
            Agreement::Inside { .. } => {
                let confirm_at =
                    (!self.in_flight.is_empty()).then(|| self.confirmed_at.saturating_add(CONFIRM_TIMEOUT));
                [confirm_at, self.notice_at, self.deferred_until, self.ask_after_damage_at()]
                    .into_iter()
                    .flatten()
                    .min()
            }
        }
    }

    fn ask_after_damage_at(&self) -> Option<Duration> {
        self.damaged_at.map(|at| at.saturating_add(RETRY_MAX))
    }

    /// Whether a message from this incarnation of the follower counts. A newer incarnation than the known one
    /// voids everything known about the follower.
    pub(crate) fn admit(&mut self, incarnation: BrokerIncarnation, now: Duration) -> bool {
        if self.joined.is_some_and(|joined| incarnation < joined) {
            return false;
        }
        match self.incarnation {
            Some(known) if incarnation < known => return false,
            Some(known) if incarnation == known => {}
            Some(_) | None => self.begin_incarnation(incarnation, now),
        }
        self.heard_at = Some(now);
        true
    }

    /// The controller has registered this incarnation of the follower. If the leader only knows an earlier one, it asks
    /// the follower again, because the first report of the new one may be lost. Otherwise it would go on proposing the
    /// earlier incarnation as in sync, and the controller would refuse every set with it.
    pub(crate) fn on_registered(&mut self, incarnation: BrokerIncarnation, now: Duration) {
        if self.incarnation.is_some_and(|known| known < incarnation) {
            self.begin_incarnation(incarnation, now);
        }
    }

    fn begin_incarnation(&mut self, incarnation: BrokerIncarnation, now: Duration) {
        self.incarnation = Some(incarnation);
        self.durable_end = None;
        self.set_damaged(Damage::default(), &Damage::default(), now);
        self.full = false;
        self.seek(now);
    }

    /// The follower's log ends at `end` and is the beginning of the leader's log. The follower gets the records
    /// after `end`.
    pub(crate) fn agree(&mut self, end: Offset, now: Duration) {
        self.agreement = Agreement::Inside { next: end };
        self.forget_in_flight();
        self.reading = false;
        self.confirmed_at = now;
        self.full = false;
        self.told = None;
        self.notice_at = None;
    }

    /// The follower has every record before `end` on stable storage. The leader's log ends at `log_end`.
    pub(crate) fn confirm(&mut self, end: Offset, log_end: Offset, now: Duration) {
        let end = self.durable_end.map_or(end, |before| before.max(end)).min(log_end);
        self.durable_end = Some(end);
        while let Some((_, bytes)) = self.in_flight.pop_front_if(|(pushed, _)| *pushed <= end) {
            self.in_flight_bytes = self.in_flight_bytes.saturating_sub(bytes);
            self.confirmed_at = now;
        }
        let (at, marked) = self.mark;
        if end >= marked {
            self.abreast_at = self.abreast_at.max(at);
            self.mark = (now, log_end);
        }
        if end >= log_end {
            self.abreast_at = now;
        }
    }

    /// The follower knows this high watermark. A late answer to an earlier message also confirms a high watermark that
    /// was sent alone, even if that was lost. So the leader sends it again if no further answer is due.
    pub(crate) fn confirm_high_watermark(&mut self, known: Offset, now: Duration) {
        if let Some(told) = self.told.filter(|told| known < *told && self.in_flight.is_empty()) {
            self.told = Some(known);
            self.plan_notice(told, now);
        }
    }

    /// The leader's log, which ended at `log_end`, has grown.
    pub(crate) fn on_appended(&mut self, log_end: Offset, now: Duration) {
        if self.is_abreast(log_end) {
            self.abreast_at = now;
        }
    }

    /// The follower's disk is full. It gets no records until it reports that there is room. That report may be
    /// lost, so the leader asks from time to time.
    pub(crate) fn set_full(&mut self, now: Duration) {
        self.seek(now);
        self.agreement = Agreement::Sought { retry_at: now.saturating_add(RETRY_MAX), wait: RETRY_MAX };
        self.full = true;
    }

    /// Replaces the set of offsets that the follower cannot read. `unreadable` is what the leader itself cannot
    /// read.
    pub(crate) fn set_damaged(&mut self, damaged: Damage, unreadable: &Damage, now: Duration) {
        self.damaged = damaged;
        self.damaged_at = None;
        self.compare_damage(unreadable, now);
    }

    /// Recomputes what the follower lacks. The leader cannot read `unreadable` either, so no follower can get
    /// those records from it.
    pub(crate) fn compare_damage(&mut self, unreadable: &Damage, now: Duration) {
        self.lacks = self.damaged.without(unreadable);
        self.damaged_at = self.damaged_at.or(Some(now)).filter(|_| !self.lacks.is_empty());
    }

    /// The start and the number of bytes to read for this follower now. `None` if there is nothing to send. The
    /// read counts as started.
    pub(crate) fn start_push(&mut self, log_end: Offset, window_bytes: usize) -> Option<(Offset, usize)> {
        let next = self.next()?;
        let room = window_bytes.saturating_sub(self.in_flight_bytes);
        if !self.linked || self.reading || next >= log_end || room == 0 || self.in_flight.len() >= PUSHES_MAX {
            return None;
        }
        self.reading = true;
        self.deferred_until = None;
        Some((next, room))
    }

    /// The driver has read the records up to `end` and sent them together with this high watermark.
    pub(crate) fn on_pushed(&mut self, end: Offset, bytes: usize, high_watermark: Offset, now: Duration) {
        // Two reports of the same position start the same push twice. The push after them is still being read.
        let is_repeated = bytes > 0 && self.next().is_some_and(|next| end <= next);
        if is_repeated || !std::mem::take(&mut self.reading) {
            return;
        }
        let Agreement::Inside { next } = &mut self.agreement else { return };
        if bytes == 0 {
            // The leader cannot read these records, so trying again at once would not help.
            self.agreement = Agreement::Sought { retry_at: now.saturating_add(RETRY_MAX), wait: RETRY_MAX };
            return;
        }
        *next = end;
        if self.in_flight.is_empty() {
            self.confirmed_at = now;
        }
        self.in_flight.push_back((end, bytes));
        self.in_flight_bytes = self.in_flight_bytes.saturating_add(bytes);
        self.on_told(high_watermark);
    }

    /// The driver has sent nothing, and wants to be asked again at `until`.
    pub(crate) fn on_push_deferred(&mut self, until: Duration) {
        if std::mem::take(&mut self.reading) {
            self.deferred_until = Some(until);
            let notice_at = self.confirmed_at.saturating_add(DEFERRED_NOTICE_INTERVAL);
            self.notice_at = self.in_flight.is_empty().then_some(notice_at);
        }
    }

    /// Whether a deferred push is due. If so, it no longer counts as deferred.
    pub(crate) fn end_deferral(&mut self, now: Duration) -> bool {
        self.deferred_until.take_if(|until| now >= *until).is_some()
    }

    /// The follower was sent this high watermark.
    fn on_told(&mut self, high_watermark: Offset) {
        self.told = Some(high_watermark);
        self.notice_at = None;
    }

    /// The leader has sent this high watermark without records. The follower confirms it like an append of zero
    /// bytes.
    pub(crate) fn on_noticed(&mut self, high_watermark: Offset, now: Duration) {
        self.on_told(high_watermark);
        let Some(next) = self.next() else { return };
        if self.in_flight.is_empty() {
            self.confirmed_at = now;
        }
        self.in_flight.push_back((next, 0));
    }

    /// Whether the follower still has to learn that its log agrees with the leader's, and no append is about to
    /// tell it.
    pub(crate) fn is_to_be_greeted(&self, log_end: Offset) -> bool {
        self.linked && self.told.is_none() && self.next().is_some_and(|next| next >= log_end)
    }

    /// The follower may not know this high watermark. Plans to send it alone, [`NOTICE_DELAY`] from now, unless
    /// an append carries it before.
    pub(crate) fn plan_notice(&mut self, high_watermark: Offset, now: Duration) {
        if self.is_inside() && self.told < Some(high_watermark) && self.notice_at.is_none() {
            self.notice_at = Some(now.saturating_add(NOTICE_DELAY));
        }
    }

    /// Whether the leader has to send the high watermark alone now.
    pub(crate) fn is_notice_due(&self, now: Duration) -> bool {
        self.linked && self.is_inside() && self.notice_at.is_some_and(|at| now >= at)
    }

    fn forget_in_flight(&mut self) {
        self.in_flight.clear();
        self.in_flight_bytes = 0;
    }

    /// Releases memory that a burst of appends has left allocated.
    pub(crate) fn shrink(&mut self) {
        self.in_flight.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_that_is_reported_twice_does_not_pause_the_copy() {
        let now = Duration::ZERO;
        let at = |count| Offset::ZERO.plus(count);
        let mut follower = FollowerProgress::new(BrokerId::new("b").unwrap(), None, true, now);
        for _ in 0..2 {
            follower.agree(at(0), now);
            assert_eq!(follower.start_push(at(9), 1000), Some((at(0), 1000)));
        }
        follower.on_pushed(at(3), 100, at(9), now);
        assert_eq!(follower.start_push(at(9), 1000), Some((at(3), 900)));

        follower.on_pushed(at(3), 100, at(9), now);
        follower.on_pushed(at(6), 100, at(9), now);

        assert_eq!(follower.start_push(at(9), 1000), Some((at(6), 800)));
    }
}
