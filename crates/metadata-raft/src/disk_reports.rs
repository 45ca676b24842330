//! Decides what the metadata says about disks, from what brokers report in their heartbeats.
//!
//! This is a pure part of the controller. A disk is marked as slow or hung only if at least half of the disks do
//! better. Otherwise its leaderships would find no better place, and would go round in circles.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{BrokerId, BrokerIncarnation};

use crate::command::{BrokerLife, Command, SetDisk};
use crate::sessions::Heartbeat;
use crate::state::{Broker, Brokers, Disk, DiskSpace, DiskSpeed};

/// How long a disk must be worse than the others before it is marked. When all disks get worse together, one of them is
/// still the first to report it.
const SLOW_CONFIRMATION: Duration = Duration::from_secs(4);
const HUNG_CONFIRMATION: Duration = Duration::from_secs(1);
/// How long the last report of a fenced broker counts.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);
/// The shortest time between two entries that only change the space of a disk.
const SPACE_INTERVAL: Duration = Duration::from_millis(500);

/// The latest reports of all brokers.
#[derive(Debug, Default)]
pub(crate) struct DiskReports {
    reports: BTreeMap<BrokerId, Report>,
    next_space_at: Duration,
}

#[derive(Debug)]
struct Report {
    incarnation: BrokerIncarnation,
    disk: Disk,
    heard_at: Duration,
    /// Since when the disk has had this speed while most others did better.
    worse_since: Option<Duration>,
}

/// How many running brokers have a disk of each speed.
#[derive(Default)]
struct SpeedCounts {
    normal: usize,
    slow: usize,
    hung: usize,
}

impl SpeedCounts {
    fn is_worse_than_usual(&self, speed: DiskSpeed) -> bool {
        match speed {
            DiskSpeed::Normal => false,
            DiskSpeed::Slow => self.slow <= self.normal,
            DiskSpeed::Hung => self.hung <= self.normal + self.slow,
        }
    }
}

impl DiskReports {
    /// Records the report in a heartbeat.
    pub(crate) fn on_heartbeat(&mut self, now: Duration, beat: &Heartbeat, brokers: &Brokers) {
        let Some(disk) = beat.disk.filter(|_| brokers.in_life(&beat.life).is_some()) else { return };
        let incarnation = beat.life.incarnation;
        let is_same = |before: &&Report| before.incarnation == incarnation && before.disk.speed == disk.speed;
        let worse_since = self.reports.get(&beat.life.id).filter(is_same).and_then(|before| before.worse_since);
        self.reports.insert(beat.life.id.clone(), Report { incarnation, disk, heard_at: now, worse_since });
    }

    /// Returns the commands to propose now. Every command of an earlier call must be applied or lost by now.
    pub(crate) fn due(&mut self, now: Duration, brokers: &Brokers) -> Vec<Command> {
        self.reports.retain(|id, report| brokers.get(id).is_some_and(|broker| report.is_current(now, broker)));
        let counts = self.speed_counts(brokers);
        // With mostly slow disks each entry stalls the controller, and publishes wait for its answers.
        let are_entries_cheap = counts.normal > counts.slow + counts.hung;
        let mut commands = Vec::new();
        for (id, report) in &mut self.reports {
            let Some(marked) = brokers.get(id).map(|broker| broker.disk) else { continue };
            let is_worse = counts.is_worse_than_usual(report.disk.speed);
            report.worse_since = is_worse.then(|| report.worse_since.unwrap_or(now));
            let speed = report.speed_to_mark(now, marked.speed);
            let disk = Disk { speed, is_full: report.disk.is_full, space: report.disk.space.or(marked.space) };
            if disk.speed == marked.speed && disk.is_full == marked.is_full {
                if !are_entries_cheap || now < self.next_space_at || !is_step(marked.space, disk.space) {
                    continue;
                }
                self.next_space_at = now.saturating_add(SPACE_INTERVAL);
            }
            let broker = BrokerLife { id: id.clone(), incarnation: report.incarnation };
            commands.push(Command::SetDisk(SetDisk { broker, disk }));
        }
        commands
    }

    fn speed_counts(&self, brokers: &Brokers) -> SpeedCounts {
        let mut counts = SpeedCounts::default();
        for (id, broker) in brokers.iter() {
            // A new controller has not heard from every broker yet.
            let marked = (!broker.fenced).then_some(broker.disk.speed);
            match self.reports.get(id).map(|report| report.disk.speed).or(marked) {
                Some(DiskSpeed::Normal) => counts.normal += 1,
                Some(DiskSpeed::Slow) => counts.slow += 1,
                Some(DiskSpeed::Hung) => counts.hung += 1,
                None => {}
            }
        }
        counts
    }
}

impl Report {
    fn is_current(&self, now: Duration, broker: &Broker) -> bool {
        let is_gone = broker.fenced && now.saturating_sub(self.heard_at) > REPORT_AGE_MAX;
        broker.incarnation == self.incarnation && !is_gone
    }

    fn speed_to_mark(&self, now: Duration, marked: DiskSpeed) -> DiskSpeed {
        let Some(since) = self.worse_since else { return DiskSpeed::Normal };
        let confirmation = if self.disk.speed == DiskSpeed::Hung { HUNG_CONFIRMATION } else { SLOW_CONFIRMATION };
        let is_confirmed = marked == DiskSpeed::Hung || now.saturating_sub(since) >= confirmation;
        if is_confirmed { self.disk.speed } else { marked }
    }
}

/// Whether a heartbeat must not renew its session, because the disk hangs. The broker is then fenced like a dead one,
/// when its lease is over. It cannot hand anything over itself, because it cannot store the metadata.
pub(crate) fn is_from_hung_disk(beat: &Heartbeat, brokers: &Brokers) -> bool {
    let is_out = |broker: &Broker| broker.fenced || broker.disk.speed == DiskSpeed::Hung;
    beat.disk.is_some_and(|disk| disk.speed == DiskSpeed::Hung) && brokers.in_life(&beat.life).is_some_and(is_out)
}

/// Whether the space has changed enough for an entry.
fn is_step(before: Option<DiskSpace>, after: Option<DiskSpace>) -> bool {
    let Some((before, after)) = before.zip(after) else { return before != after };
    let step = (after.capacity_bytes / 100 * u64::from(DiskSpace::STEP_PERCENT)).max(1);
    before.used_bytes.abs_diff(after.used_bytes) >= step || before.capacity_bytes.abs_diff(after.capacity_bytes) >= step
}

#[cfg(test)]
mod tests {
    use super::DiskSpeed::{Hung, Normal, Slow};
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::test_commands::broker;
    use crate::{BALANCING_LEVEL, LogIndex};

    const IDS: [&str; 3] = ["1", "2", "3"];

    struct Fixture {
        cluster: Cluster,
        reports: DiskReports,
        now: Duration,
        entry_count: usize,
    }

    impl Fixture {
        fn new() -> Self {
            let mut cluster = Cluster::of(3);
            cluster.state.feature_level = BALANCING_LEVEL;
            Self { cluster, reports: DiskReports::default(), now: Duration::ZERO, entry_count: 0 }
        }

        fn beat(&self, id: &str, disk: Disk) -> Heartbeat {
            Heartbeat { life: self.cluster.life(id), applied: LogIndex::default(), disk: Some(disk) }
        }

        /// The first brokers report these disks for so long. Returns the number of all entries so far.
        fn report(&mut self, disks: &[Disk], millis: u64) -> usize {
            for _ in 0..millis / 100 {
                self.now += Duration::from_millis(100);
                for (id, disk) in IDS.iter().zip(disks) {
                    self.reports.on_heartbeat(self.now, &self.beat(id, *disk), &self.cluster.state.brokers);
                }
                for command in self.reports.due(self.now, &self.cluster.state.brokers) {
                    self.cluster.done(command);
                    self.entry_count += 1;
                }
            }
            self.entry_count
        }

        fn marks_after(&mut self, speeds: &[DiskSpeed], millis: u64) -> [DiskSpeed; 3] {
            self.report(&Vec::from_iter(speeds.iter().map(|speed| Disk { speed: *speed, ..Disk::default() })), millis);
            IDS.map(|id| self.cluster.state.brokers.get(&broker(id)).unwrap().disk.speed)
        }
    }

    #[test]
    fn one_slow_disk_is_marked_after_a_while_and_stays_so_under_a_new_controller() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.marks_after(&[Slow, Normal, Normal], 4000), [Normal; 3]);
        assert_eq!(fixture.marks_after(&[Slow, Normal, Normal], 100), [Slow, Normal, Normal]);
        fixture.reports = DiskReports::default();
        assert_eq!(fixture.marks_after(&[Slow], 100), [Slow, Normal, Normal]);
        assert_eq!(fixture.marks_after(&[Normal; 3], 100), [Normal; 3]);
        assert_eq!(fixture.entry_count, 2);
    }

    #[test]
    fn when_all_disks_get_worse_neither_the_first_nor_the_last_is_marked() {
        for (speed, lead_millis) in [(Slow, 3500), (Hung, 900)] {
            let mut fixture = Fixture::new();
            fixture.marks_after(&[speed, Normal, Normal], lead_millis);
            fixture.marks_after(&[speed; 3], 60_000);
            fixture.marks_after(&[speed, Normal, Normal], lead_millis);
            assert_eq!(fixture.entry_count, 0, "{speed:?}");
        }
    }

    #[test]
    fn a_mark_goes_when_most_disks_are_slow_but_a_hung_one_among_them_is_marked() {
        let mut fixture = Fixture::new();
        fixture.marks_after(&[Slow, Normal, Normal], 5000);
        assert_eq!(fixture.marks_after(&[Slow, Slow, Normal], 100), [Normal; 3]);
        assert_eq!(fixture.marks_after(&[Slow, Hung, Slow], 9000), [Normal, Hung, Normal]);
    }

    #[test]
    fn the_disks_of_dead_brokers_are_no_better_place() {
        let mut fixture = Fixture::new();
        fixture.marks_after(&[Normal; 3], 100);
        fixture.cluster.fence("2");
        fixture.cluster.fence("3");
        assert_eq!(fixture.marks_after(&[Slow], 9000), [Normal; 3]);
    }

    #[test]
    fn a_session_is_renewed_until_the_disk_is_marked_as_hung_and_when_it_answers_again() {
        let mut fixture = Fixture::new();
        let [hung, slow] = [Hung, Slow].map(|speed| fixture.beat("1", Disk { speed, ..Disk::default() }));
        assert!(!is_from_hung_disk(&hung, &fixture.cluster.state.brokers));
        fixture.marks_after(&[Hung, Normal, Normal], 1100);
        assert!(is_from_hung_disk(&hung, &fixture.cluster.state.brokers));
        assert!(!is_from_hung_disk(&slow, &fixture.cluster.state.brokers));
    }

    #[test]
    fn space_is_committed_in_steps_and_one_disk_at_a_time_but_a_full_disk_at_once() {
        let used = |used_bytes| Disk { space: Some(DiskSpace { capacity_bytes: 1000, used_bytes }), ..Disk::default() };
        let mut fixture = Fixture::new();
        assert_eq!(fixture.report(&[used(500); 3], 500), 1);
        assert_eq!(fixture.report(&[used(500); 3], 9000), 3);
        assert_eq!(fixture.report(&[used(519), used(481), Disk::default()], 9000), 3);
        assert_eq!(fixture.report(&[Disk { speed: Slow, ..used(900) }; 3], 9000), 3);
        assert_eq!(fixture.report(&[used(520), used(500), used(500)], 100), 4);
        assert_eq!(fixture.report(&[Disk { is_full: true, ..used(520) }; 3], 100), 7);
    }
}
