//! Decides whether this server's disk is normal, slow or hung.
//!
//! Time is counted in checks of the disk, not by a clock. While the process is paused or gets no processor, it makes no
//! checks. So such a pause counts as one check, however long it was, and the disk is not blamed for it.

use liftbridge_metadata_raft::DiskSpeed;

/// The number of checks in `clustering.disk.timeout`.
pub(crate) const CHECKS_PER_TIMEOUT: u32 = 20;
const TIMEOUT: u64 = CHECKS_PER_TIMEOUT as u64;
/// The sync of a large file may take long on a healthy disk. It gets this much time while other syncs return.
const BUSY_TIMEOUT: u64 = 3 * TIMEOUT;
/// A sync is slow from this duration on.
const SLOW_SYNC: u64 = TIMEOUT / 5;
/// A disk is slow if so many of the recent samples were slow. A single stall gives one or two slow samples.
const SLOW_SAMPLES_MIN: usize = 3;
const RECENT_SAMPLES: usize = 6;
/// How long syncs must be quick until the disk is normal again. The time doubles with each relapse. Otherwise a disk
/// that is slow only under load would lose and regain its leaderships all the time.
const RECOVERY_MIN: u64 = 2 * TIMEOUT;
const RECOVERY_MAX: u64 = 64 * TIMEOUT;

/// What one check finds. All durations are numbers of checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskCheck {
    /// The age of the oldest write or sync that has not returned.
    pub(crate) write_age: Option<u64>,
    /// The age of the oldest operation on a directory that has not returned.
    pub(crate) directory_age: Option<u64>,
    /// The mean duration of the syncs that have returned since the previous check. This is one sample.
    pub(crate) sync_mean: Option<u64>,
}

/// What the checks so far say about the disk.
#[derive(Debug, Default)]
pub(crate) struct DiskHistory {
    speed: DiskSpeed,
    now: u64,
    /// Which of the recent samples were slow, the newest first.
    slow_samples: [bool; RECENT_SAMPLES],
    /// The last check that had a sample.
    synced_at: u64,
    /// The last check at which an operation had taken the whole timeout.
    timed_out_at: u64,
    /// The last check at which the disk was not quick.
    delayed_at: u64,
    recovered_at: u64,
    /// How long the disk must be quick this time.
    recovery: u64,
}

impl DiskHistory {
    /// Adds a check, and returns the speed of the disk.
    pub(crate) fn add(&mut self, check: DiskCheck) -> DiskSpeed {
        self.now += 1;
        if let Some(mean) = check.sync_mean {
            self.synced_at = self.now;
            self.slow_samples.rotate_right(1);
            self.slow_samples[0] = mean >= SLOW_SYNC;
        }
        if check.write_age.max(check.sync_mean) >= Some(TIMEOUT) {
            self.timed_out_at = self.now;
            self.delayed_at = self.now;
        }
        // Half of the limit, so that a disk near the limit does not change its speed back and forth.
        if check.sync_mean >= Some(SLOW_SYNC / 2) {
            self.delayed_at = self.now;
        }
        let speed = self.speed_after(check);
        if self.speed == DiskSpeed::Normal && speed != DiskSpeed::Normal {
            let is_relapse = self.now - self.recovered_at < RECOVERY_MAX;
            let wanted = if is_relapse { 2 * self.recovery } else { 0 };
            self.recovery = wanted.clamp(RECOVERY_MIN, RECOVERY_MAX);
        } else if self.speed != DiskSpeed::Normal && speed == DiskSpeed::Normal {
            self.recovered_at = self.now;
        }
        self.speed = speed;
        speed
    }

    /// Whether the server should sync a file of its own, because the disk is suspect and nothing else measures it.
    pub(crate) fn needs_probe(&self, check: DiskCheck) -> bool {
        let is_suspect = self.speed != DiskSpeed::Normal
            || self.slow_samples.contains(&true)
            || check.directory_age >= Some(SLOW_SYNC);
        is_suspect && check.write_age.is_none() && check.sync_mean.is_none()
    }

    fn speed_after(&self, check: DiskCheck) -> DiskSpeed {
        let do_syncs_return = self.now - self.synced_at < TIMEOUT / 2;
        if check.write_age >= Some(if do_syncs_return { BUSY_TIMEOUT } else { TIMEOUT }) {
            return DiskSpeed::Hung;
        }
        if check.sync_mean.is_none() {
            return self.speed;
        }
        let slow_count = self.slow_samples.iter().filter(|is_slow| **is_slow).count();
        match self.speed {
            DiskSpeed::Hung if self.now - self.timed_out_at < TIMEOUT => DiskSpeed::Hung,
            DiskSpeed::Hung | DiskSpeed::Slow if self.now - self.delayed_at < self.recovery => DiskSpeed::Slow,
            _ if slow_count >= SLOW_SAMPLES_MIN => DiskSpeed::Slow,
            _ => DiskSpeed::Normal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: DiskCheck = DiskCheck { write_age: None, directory_age: None, sync_mean: None };

    /// Adds the checks during and after one sync. Returns the speed at the end.
    fn sync(history: &mut DiskHistory, duration: u64) -> DiskSpeed {
        for age in 0..duration {
            history.add(DiskCheck { write_age: Some(age), ..IDLE });
        }
        history.add(DiskCheck { sync_mean: Some(duration), ..IDLE })
    }

    fn slow_down(history: &mut DiskHistory) {
        assert_eq!([6; 3].map(|it| sync(history, it)), [DiskSpeed::Normal, DiskSpeed::Normal, DiskSpeed::Slow]);
    }

    fn quick_syncs_until(history: &mut DiskHistory, speed: DiskSpeed) -> u64 {
        (1..10_000).find(|_| sync(history, 0) == speed).unwrap()
    }

    #[test]
    fn a_write_hangs_after_the_timeout_and_later_if_other_syncs_return() {
        for (sync_mean, expected) in [(None, TIMEOUT), (Some(0), BUSY_TIMEOUT)] {
            let mut history = DiskHistory::default();
            let check = |age| DiskCheck { write_age: Some(age), sync_mean, ..IDLE };
            assert_eq!((0..100).find(|age| history.add(check(*age)) == DiskSpeed::Hung), Some(expected));
        }
    }

    #[test]
    fn rare_stalls_change_nothing() {
        let mut history = DiskHistory::default();
        for duration in [15, 15, 0, 0, 0, 0].repeat(5) {
            assert_eq!(sync(&mut history, duration), DiskSpeed::Normal);
        }
    }

    #[test]
    fn a_hung_disk_recovers_in_two_steps() {
        let mut history = DiskHistory::default();
        assert_eq!([25; 3].map(|it| sync(&mut history, it)), [DiskSpeed::Hung; 3]);
        assert_eq!(quick_syncs_until(&mut history, DiskSpeed::Slow), TIMEOUT);
        assert_eq!(quick_syncs_until(&mut history, DiskSpeed::Normal), TIMEOUT);
    }

    #[test]
    fn a_disk_stays_slow_while_it_is_idle_or_just_below_the_limit() {
        let mut history = DiskHistory::default();
        slow_down(&mut history);
        assert!((0..100).all(|_| history.add(IDLE) == DiskSpeed::Slow));
        assert!((0..100).all(|_| sync(&mut history, SLOW_SYNC - 1) == DiskSpeed::Slow));
    }

    #[test]
    fn each_relapse_doubles_the_recovery_until_it_is_forgotten() {
        let mut history = DiskHistory::default();
        for timeouts in [2, 4, 8, 16, 32, 64, 64] {
            slow_down(&mut history);
            assert_eq!(quick_syncs_until(&mut history, DiskSpeed::Normal), timeouts * TIMEOUT);
        }
        assert!((0..RECOVERY_MAX).all(|_| history.add(IDLE) == DiskSpeed::Normal));
        slow_down(&mut history);
        assert_eq!(quick_syncs_until(&mut history, DiskSpeed::Normal), RECOVERY_MIN);
    }

    #[test]
    fn only_a_suspect_and_idle_disk_is_probed() {
        let mut history = DiskHistory::default();
        assert!(!history.needs_probe(IDLE));
        assert!(history.needs_probe(DiskCheck { directory_age: Some(SLOW_SYNC), ..IDLE }));
        sync(&mut history, SLOW_SYNC);
        assert!(history.needs_probe(IDLE));
        assert!(!history.needs_probe(DiskCheck { write_age: Some(0), ..IDLE }));
    }
}
