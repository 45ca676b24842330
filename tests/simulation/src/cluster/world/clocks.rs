//! Clocks that are wrong for a while, and streams whose messages are removed after some time. The rule for them is
//! in `checkers`.

use std::time::Duration;

use liftbridge_dice::Dice;
use liftbridge_types::Timestamp;

use super::World;
use crate::cluster::checkers::{Ages, LeaderClock, Stamp, Verdict};
use crate::cluster::parcel::number_of;
use crate::cluster::server::BEGINNING;
use crate::cluster::words::PartitionKey;
use crate::read_back::Seen;

/// How long messages are kept.
pub(super) const AGE_MAX: Duration = Duration::from_secs(4);
/// The largest difference between right clocks in worlds with close clocks, and by which factor it is smaller
/// there.
const SKEW_MAX: Duration = Duration::from_millis(500);
const CLOSENESS: i64 = 120;
/// A server with a wrong clock learns the time from answers that may take a second. So it may be off by half of that,
/// both when it dates a message and when it removes one.
const COMPARING_ERROR: Duration = Duration::from_secs(1);
/// A server goes by its own clock as long as that is this close to the cluster's time.
const TOLERANCE: Duration = Duration::from_secs(5);
/// After this time, every server has compared its clock with the others again.
const COMPARING_INTERVAL: Duration = Duration::from_secs(7);
/// How long all clocks are right before the next one is wrong. A server could otherwise count a late answer of the last
/// wrong clock, and see two at once.
const REST: Duration = Duration::from_secs(2);
/// How often a clock is wrong from its server's first start, in a world with close clocks.
const WRONG_START_PERCENT: u64 = 40;
/// In how many of a thousand steps a clock becomes wrong or right again.
const CHANGES_PER_THOUSAND: u64 = 15;
/// How many hours or days a clock may be wrong, and how many years it may be ahead. No clock shows a time before
/// 2025.
const HOURS_MAX: u64 = 14;
const DAYS_MAX: u64 = 180;
const YEARS_MAX: u64 = 20;
const HOUR: Duration = Duration::from_secs(3600);
/// The time between two steps while messages grow old.
const BEAT: Duration = Duration::from_millis(20);

fn nanos(hours: u64) -> i64 {
    i64::try_from(HOUR.as_nanos()).expect("an hour is short") * i64::try_from(hours).expect("they are few")
}

/// The clocks of a world.
#[derive(Debug)]
pub(super) struct Clocks {
    /// Random numbers of their own, so that runs without wrong clocks do not depend on them.
    dice: Dice,
    /// Whether right clocks are so close that the ages of messages can be checked. Only then is a clock wrong now
    /// and then.
    are_close: bool,
    /// When a wrong clock was last corrected.
    corrected_at: Option<Duration>,
    /// The furthest that a clock was ever behind, and ahead, in nanoseconds.
    extremes: (i64, i64),
}

impl Clocks {
    pub(super) fn new(seed: u64) -> Self {
        let mut dice = Dice::new(!seed);
        let are_close = dice.percent(50);
        Self { dice, are_close, corrected_at: None, extremes: (0, 0) }
    }

    /// The most by which two clocks have differed so far, also at different times.
    pub(super) fn widest_difference(&self) -> Duration {
        Duration::from_nanos(self.extremes.1.abs_diff(self.extremes.0))
    }

    /// Whether a clock was ever wrong by hours or more.
    pub(super) fn were_far_off(&self) -> bool {
        self.widest_difference() > HOUR / 2
    }

    /// By which factor right clocks are closer than in other worlds.
    pub(super) fn closeness(&self) -> i64 {
        if self.are_close { CLOSENESS } else { 1 }
    }

    /// By how much a server may overrate an age while most clocks are right. A clock is right if only its normal
    /// deviation is set. The cluster's time lies between such clocks, even if they differ by many seconds.
    pub(super) fn skew_max(&self) -> Duration {
        SKEW_MAX * u32::try_from(CLOSENESS / self.closeness()).expect("it is small") + COMPARING_ERROR
    }

    /// By how much a server's time may be ahead of all clocks. Only one whose own clock is too far off goes by the
    /// answers of the others, and it cannot know when in a round trip they were given.
    fn lead_max(&self) -> Duration {
        let error = COMPARING_ERROR / 2;
        if self.widest_difference() + error > TOLERANCE { error } else { Duration::ZERO }
    }

    /// How long the messages of a new stream are kept; `None` = without a limit.
    pub(super) fn age_of_messages(&mut self) -> Option<Duration> {
        (self.are_close && self.dice.percent(60)).then_some(AGE_MAX)
    }

    /// A random error of a clock, in nanoseconds: ahead by hours, days or years, or behind by hours or days.
    fn error(&mut self) -> i64 {
        let hours = match self.dice.below(6) {
            0..=2 => 1 + self.dice.below(HOURS_MAX),
            3 | 4 => 24 * (1 + self.dice.below(DAYS_MAX)),
            _ => return nanos(24 * 365 * (1 + self.dice.below(YEARS_MAX))),
        };
        if self.dice.percent(50) { nanos(hours) } else { -nanos(hours) }
    }
}

impl World {
    /// Sets one server's clock to a wrong time now and then, and later right again.
    pub(super) fn disturb_clocks(&mut self) {
        if !self.clocks.are_close || self.clocks.dice.below(1000) >= CHANGES_PER_THOUSAND {
            return;
        }
        if self.servers.values().any(|server| server.clock_error != 0) {
            return self.set_clocks_right();
        }
        let numbers = self.numbers(|_| true);
        let number = numbers[self.clocks.dice.index(numbers.len())];
        if self.may_falsify_clock() {
            let error = self.clocks.error();
            self.falsify_clock(number, error);
        }
    }

    fn may_falsify_clock(&self) -> bool {
        let has_rested = self.clocks.corrected_at.is_none_or(|at| self.now >= at + REST);
        has_rested && self.servers.values().all(|server| server.clock_error == 0)
    }

    fn falsify_clock(&mut self, number: u64, error: i64) {
        let Some(server) = self.servers.get_mut(&number) else { return };
        server.clock_error = error;
        let wall = server.wall(self.now);
        self.trace.tell(format!("{:?} the clock of server {number} is set to {wall}", self.now));
        self.count(if self.servers[&number].process.is_some() {
            "clocks set wrong"
        } else {
            "clocks wrong at a start"
        });
        self.compare_clocks();
    }

    /// In some worlds, a minority of the first servers starts with wrong clocks.
    pub(super) fn start_with_wrong_clocks(&mut self) {
        if self.clocks.are_close && self.clocks.dice.percent(WRONG_START_PERCENT) {
            let numbers = self.numbers(|_| true);
            for _ in 0..(numbers.len() - 1) / 2 {
                let number = numbers[self.clocks.dice.index(numbers.len())];
                let error = self.clocks.error();
                self.falsify_clock(number, error);
            }
        }
    }

    /// The same for a server that joins during the faults.
    pub(super) fn join_with_wrong_clock(&mut self, number: u64) {
        let is_allowed = self.clocks.are_close && self.mended_at.is_zero() && self.may_falsify_clock();
        if is_allowed && self.clocks.dice.percent(WRONG_START_PERCENT) {
            let error = self.clocks.error();
            self.falsify_clock(number, error);
        }
    }

    pub(super) fn set_clock_ahead(&mut self, number: u64) {
        let error = self.clocks.error().abs();
        self.falsify_clock(number, error);
    }

    /// While a cluster is founded, a wrong clock may be the only one, or one of two. Waits until that is forgotten.
    pub(super) fn let_clocks_be_compared(&mut self) -> Verdict {
        let end = self.now + if self.clocks.were_far_off() { COMPARING_INTERVAL } else { Duration::ZERO };
        while self.now < end {
            self.run_servers(BEAT)?;
        }
        Ok(())
    }

    /// Whether a server may have gone by a wrong clock although most were right. Older releases do not tell their time.
    pub(super) fn may_trust_wrong_clock(&self) -> bool {
        self.upgrade.is_some() && self.clocks.were_far_off()
    }

    /// Notes how wrong the clocks are.
    pub(super) fn compare_clocks(&mut self) {
        for off in self.servers.values().map(|server| server.clock_off + server.clock_error) {
            self.clocks.extremes = (self.clocks.extremes.0.min(off), self.clocks.extremes.1.max(off));
        }
        self.rules.queued.on_clocks_moved(self.fastest_clock().plus(self.clocks.lead_max()));
    }

    /// The latest time that a server's clock shows now.
    pub(super) fn fastest_clock(&self) -> Timestamp {
        self.servers.values().map(|server| server.wall(self.now)).max().expect("a world has servers")
    }

    /// The earliest time that a server's clock showed at `time`, if none was set since.
    pub(super) fn slowest_clock_at(&self, time: Duration) -> Timestamp {
        self.servers.values().map(|server| server.wall(time)).min().expect("a world has servers")
    }

    /// Sets all clocks right.
    pub(super) fn set_clocks_right(&mut self) {
        for server in self.servers.values_mut().filter(|server| server.clock_error != 0) {
            server.clock_error = 0;
            self.clocks.corrected_at = Some(self.now);
            self.trace.tell(format!("{:?} the clock of server {} is right again", self.now, server.number));
        }
    }

    /// Notes the age of a committed message, as it is stored. Before the commit, another message may take its offset.
    pub(super) fn note_age(&mut self, partition: PartitionKey, seen: &Seen) {
        if let Some(published_at) =
            self.when_published(&seen.value).filter(|_| !self.reserved.contains(&partition.stream))
        {
            let by_right_clock = BEGINNING.plus(published_at);
            let clock = if seen.time.plus(HOUR / 2) < by_right_clock {
                LeaderClock::Behind
            } else if seen.time > by_right_clock.plus(HOUR / 2) {
                LeaderClock::Ahead
            } else {
                LeaderClock::Right
            };
            self.rules.ages.on_committed(partition, seen.offset, Stamp { published_at, clock });
        }
    }

    /// Waits until retention must have removed all messages from before the clocks were right, and checks that.
    pub(super) fn let_messages_grow_old(&mut self) -> Result<(), String> {
        if self.aging.is_empty() {
            return Ok(());
        }
        // The first cleaning notices messages with wrong times, and their age counts from then. Their file may take
        // as long again until it is closed.
        let interval = self.servers[&1].settings.cleaner_interval;
        let kept_max = 2 * AGE_MAX + 3 * interval + 2 * SKEW_MAX;
        let end = self.mended_at + kept_max;
        while self.now < end {
            self.beat(BEAT)?;
        }
        let oldest = self.now - kept_max;
        let Some(state) = self.furthest_state() else { return Ok(()) };
        for stream in state.streams().iter().filter(|stream| self.aging.contains(&stream.id)) {
            for (id, _) in stream.numbered_partitions() {
                let key = PartitionKey { stream: stream.id, partition: id };
                for number in self.numbers(|server| !self.is_rotten(server.number)) {
                    if let Some(contents) = self.contents(number, key)?.filter(|_| !self.is_given_up(key)) {
                        Ages::check_old(key, &contents, |value| self.when_last_sent(value), oldest)
                            .map_err(|broken| format!("server {number}: {broken}"))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// The time at which the message with this value was last sent. That may be the time at which it was stored.
    fn when_last_sent(&self, value: &[u8]) -> Option<Duration> {
        self.producers.sent_at.get(&number_of(value)?).copied().or_else(|| self.when_published(value))
    }

    /// The time at which the message with this value was first published.
    fn when_published(&self, value: &[u8]) -> Option<Duration> {
        let number = number_of(value)?;
        self.published_at.get(usize::try_from(number.checked_sub(1)?).ok()?).copied()
    }
}
