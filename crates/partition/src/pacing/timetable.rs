//! Decides when the next step of background work may begin. All times are the clock's elapsed time.

use std::time::Duration;

/// The longest wait of the step that is next in line. So at least ten steps begin in each second.
pub(super) const REST_MAX: Duration = Duration::from_millis(100);
/// The journal counts as busy for so long after a round.
const BUSY_TIME: Duration = Duration::from_millis(200);
/// A sync that a step has delayed earns a rest of this many times the delay. So about 1 ack in 50 waits for a step.
const REST_PER_DELAY: u32 = 50;
/// A sync counts as delayed by what it takes beyond twice the usual time and this.
const JITTER: Duration = Duration::from_millis(1);
/// The usual time of a sync follows about this many of the last ones.
const USUAL_SYNC_COUNT: u32 = 64;

/// What a step takes from the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effort {
    /// It mostly waits for the disk. It rests only while the journal is busy.
    Disk,
    /// It also keeps a processor busy, which readers need too. All such steps together get half of the time.
    DiskAndProcessor,
}

#[derive(Debug, Default)]
pub(super) struct Timetable {
    /// How long a sync of the journal takes while nothing disturbs it.
    usual_sync_time: Option<Duration>,
    last_round_at: Option<Duration>,
    running_count: usize,
    last_step_ended_at: Option<Duration>,
    disk_rests_until: Duration,
    processor_rests_until: Duration,
}

impl Timetable {
    /// Whether publishers have lately waited for the journal.
    pub(super) fn is_busy(&self, now: Duration) -> bool {
        self.last_round_at.is_some_and(|at| now.saturating_sub(at) < BUSY_TIME)
    }

    /// A round of the journal has ended now.
    pub(super) fn on_round(&mut self, began: Duration, now: Duration) {
        let took = now.saturating_sub(began);
        let usual = self.usual_sync_time.unwrap_or(took);
        let undelayed = took.min(usual.saturating_mul(2).saturating_add(JITTER));
        self.last_round_at = Some(now);
        if self.running_count > 0 || self.last_step_ended_at.is_some_and(|at| at > began) {
            let rest = took.saturating_sub(undelayed).saturating_mul(REST_PER_DELAY);
            self.disk_rests_until = self.disk_rests_until.max(now).saturating_add(rest).min(now + REST_MAX);
        } else {
            self.usual_sync_time = Some((usual * (USUAL_SYNC_COUNT - 1) + undelayed) / USUAL_SYNC_COUNT);
        }
    }

    /// How much longer a step has to wait for the journal, if it is next in line since `since`.
    pub(super) fn disk_wait(&self, since: Duration, now: Duration) -> Duration {
        if !self.is_busy(now) {
            return Duration::ZERO;
        }
        let latest = since + REST_MAX;
        let end = if self.running_count > 0 { latest } else { self.disk_rests_until.min(latest) };
        end.saturating_sub(now)
    }

    /// How long a step with this effort has to wait for the processor.
    pub(super) fn processor_wait(&self, effort: Effort, now: Duration) -> Duration {
        match effort {
            Effort::Disk => Duration::ZERO,
            Effort::DiskAndProcessor => self.processor_rests_until.saturating_sub(now),
        }
    }

    pub(super) fn has_running_step(&self) -> bool {
        self.running_count > 0
    }

    pub(super) fn begin_step(&mut self) {
        self.running_count += 1;
    }

    /// Each step earns a rest of its own length. If other work keeps the machine busy, both get longer.
    pub(super) fn end_step(&mut self, effort: Effort, began: Duration, now: Duration) {
        let worked = now.saturating_sub(began);
        let rest = worked.min(REST_MAX);
        self.running_count -= 1;
        self.last_step_ended_at = Some(now);
        self.disk_rests_until = self.disk_rests_until.max(now + rest);
        if effort == Effort::DiskAndProcessor {
            self.processor_rests_until = began.max(self.processor_rests_until) + worked + rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// A journal whose syncs take a millisecond. The last one has ended at 1,000 ms.
    fn busy() -> Timetable {
        let mut timetable = Timetable::default();
        timetable.on_round(ms(999), ms(1000));
        timetable
    }

    #[test]
    fn steps_rest_only_while_the_journal_is_busy() {
        let mut timetable = busy();
        timetable.begin_step();
        assert_eq!(timetable.disk_wait(ms(1000), ms(1001)), ms(99), "one step runs at a time");
        timetable.end_step(Effort::Disk, ms(1000), ms(1004));
        assert_eq!(timetable.disk_wait(ms(1004), ms(1004)), ms(4));
        timetable.begin_step();
        assert_eq!(timetable.disk_wait(ms(1200), ms(1200)), ms(0));
    }

    #[test]
    fn a_delayed_sync_lengthens_the_rest_only_if_a_step_ran_beside_it() {
        let mut timetable = busy();
        timetable.begin_step();
        timetable.end_step(Effort::Disk, ms(1000), ms(1001));
        timetable.on_round(ms(1000), ms(1004));
        assert_eq!(timetable.disk_wait(ms(1004), ms(1004)), ms(50));
        timetable.on_round(ms(1060), ms(1100));
        assert_eq!(timetable.disk_wait(ms(1100), ms(1100)), ms(0));
    }

    #[test]
    fn no_delays_keep_a_step_waiting_beyond_the_longest_rest() {
        let mut timetable = busy();
        timetable.begin_step();
        for end in (1020..=1100).step_by(20) {
            timetable.on_round(ms(end - 20), ms(end));
        }
        assert_eq!(timetable.disk_wait(ms(1000), ms(1100)), ms(0));
    }

    #[test]
    fn a_disk_that_has_become_slower_for_good_is_not_blamed_on_the_steps() {
        let mut timetable = busy();
        (0..200).for_each(|count| timetable.on_round(ms(1000 + 10 * count), ms(1010 + 10 * count)));
        timetable.begin_step();
        timetable.end_step(Effort::Disk, ms(3000), ms(3001));
        timetable.on_round(ms(3000), ms(3010));
        assert_eq!(timetable.disk_wait(ms(3010), ms(3010)), ms(0));
    }

    /// How many steps of 10 ms this many threads do within a second, if they work whenever they may.
    fn steps_in_a_second(thread_count: usize) -> usize {
        let mut timetable = Timetable::default();
        let mut free_at = vec![Duration::ZERO; thread_count];
        let mut count = 0;
        while let Some(at) = free_at.iter_mut().min().filter(|at| **at < ms(1000)) {
            let end = *at + ms(10);
            timetable.begin_step();
            timetable.end_step(Effort::DiskAndProcessor, *at, end);
            *at = end + timetable.processor_wait(Effort::DiskAndProcessor, end);
            count += 1;
        }
        count
    }

    #[test]
    fn several_threads_take_no_more_of_the_processors_than_one() {
        assert_eq!(steps_in_a_second(1), 50);
        for thread_count in [2, 3, 8] {
            let count = steps_in_a_second(thread_count);
            assert!((50..50 + thread_count).contains(&count), "{count} by {thread_count}");
        }
    }

    #[test]
    fn what_took_long_costs_no_longer_rest_than_the_bound() {
        let mut timetable = Timetable::default();
        timetable.begin_step();
        timetable.end_step(Effort::DiskAndProcessor, ms(0), ms(3000));
        assert_eq!(timetable.processor_wait(Effort::DiskAndProcessor, ms(3000)), REST_MAX);
    }
}
