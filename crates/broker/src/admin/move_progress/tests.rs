//! The estimates for moves with given sizes and rates.

use std::num::NonZero;

use liftbridge_metadata_raft::{Move, MoveOrigin, PartitionName};
use liftbridge_partition::{CopyRates, MoveTraffic, NewReplica};

use super::agreed::{AgreedMove, MoveWait};
use super::*;

#[derive(Default)]
struct Scene {
    moves: Vec<AgreedMove>,
    reports: BTreeMap<BrokerId, ServerReport>,
}

fn server(id: &str) -> BrokerId {
    BrokerId::new(id).unwrap()
}

impl Scene {
    /// Adds the move of a partition of 1,000 bytes. If it runs, 200 are copied.
    fn with(mut self, stage: MoveStage, from: &str, to: &str) -> Self {
        let stream_id = StreamId::new(1);
        let partition = PartitionId::new(self.moves.len().try_into().unwrap()).unwrap();
        self.reports.entry(server(from)).or_default().sizes.insert((stream_id, partition), 1000);
        let mut wait = MoveWait::Slot;
        if stage == MoveStage::Running {
            self.reports.entry(server(to)).or_default().sizes.insert((stream_id, partition), 200);
            wait = MoveWait::Copy(vec![server(to)]);
        }
        let job = Move {
            partition: PartitionName { stream: StreamName::new("orders").unwrap(), stream_id, partition },
            from: [server(from)].into(),
            to: [server(to)].into(),
            reason: MoveReason::Requested,
            origin: MoveOrigin::Operator,
            stage,
        };
        self.moves.push(AgreedMove { job, leader: Some(server(from)), receivers: vec![server(to)], wait });
        self
    }

    fn running() -> Self {
        Self::default().with(MoveStage::Running, "a", "b")
    }

    fn measured(rates: CopyRates) -> Self {
        let mut scene = Self::running();
        let name = &scene.moves[0].job.partition;
        let replica = NewReplica { stream: name.stream_id, partition: name.partition, server: server("b") };
        scene.reports.entry(server("a")).or_default().move_traffic =
            MoveTraffic { bytes_per_second: Some(rates.sent), is_throttled: false, copies: [(replica, rates)].into() };
        scene
    }

    fn report(&self, limit: u64) -> MovesReport {
        Estimate::new(&self.moves, &self.reports, NonZero::new(limit)).report()
    }

    fn seconds_left(&self, limit: u64) -> Option<u64> {
        self.report(limit).time_left.map(|time| time.as_secs())
    }
}

#[test]
fn before_any_measurement_the_time_follows_from_the_limit_of_the_busiest_server() {
    assert_eq!(Scene::running().seconds_left(0), None);
    assert_eq!(Scene::running().seconds_left(300), Some(3));
    for (from, to, seconds) in [("c", "d", 8), ("b", "a", 8), ("a", "c", 16), ("c", "b", 16)] {
        let report = Scene::running().with(MoveStage::Running, from, to).report(100);
        assert_eq!(report.time_left, Some(Duration::from_secs(seconds)));
        assert_eq!(report.moves[0].time_left, report.time_left);
        assert_eq!(report.bytes_per_second, None);
    }
}

#[test]
fn a_measured_rate_counts_only_below_the_limit_and_less_what_producers_write() {
    let scene = Scene::measured(CopyRates { sent: 250, written: 50 });
    assert_eq!([0, 1000, 150].map(|limit| scene.seconds_left(limit)), [Some(4), Some(4), Some(8)]);
}

#[test]
fn a_copy_that_waits_to_send_a_large_batch_has_a_time() {
    let mut scene = Scene::measured(CopyRates { sent: 0, written: 0 });
    assert_eq!(scene.seconds_left(10), None);
    scene.reports.entry(server("a")).or_default().move_traffic.is_throttled = true;
    assert_eq!(scene.seconds_left(10), Some(80));
}

#[test]
fn a_move_that_producers_outrun_says_so_and_has_no_time() {
    let scene = Scene::measured(CopyRates { sent: 100, written: 150 });
    let report = scene.report(100);
    assert_eq!(
        report.moves[0].waits_for,
        "a higher limit: producers write 150 bytes per second, and the limit leaves 100 for the copy to `b`"
    );
    assert_eq!([report.time_left, report.moves[0].time_left], [None; 2]);
    assert!(scene.report(0).moves[0].waits_for.starts_with("the copy to `b`, which falls behind"));
}

#[test]
fn the_figures_of_a_silent_server_are_unknown() {
    let mut scene = Scene::running();
    scene.reports.remove(&server("b"));
    let report = scene.report(100);
    assert_eq!(report.moves[0].waits_for, "`b`, which does not answer");
    assert_eq!(report.moves[0].bytes_total, Some(1000));
    assert_eq!([report.moves[0].bytes_copied, report.bytes_left, scene.seconds_left(100)], [None; 3]);
}

#[test]
fn the_sums_cover_the_queued_moves_that_the_list_leaves_out() {
    let scene = (0..2000).fold(Scene::running(), |scene, _| scene.with(MoveStage::Queued, "a", "b"));
    let report = scene.report(100);
    assert_eq!(report.moves.len(), MOVES_LISTED_MAX);
    assert_eq!([report.running_count, report.queued_count], [1, 2000]);
    assert_eq!(report.bytes_left, Some(2_000_800));
    assert_eq!(scene.seconds_left(100), Some(20_008));
    assert_eq!([report.moves[0].time_left, report.moves[1].time_left], [Some(Duration::from_secs(8)), None]);
}

#[test]
fn a_move_to_an_offline_replica_names_the_reason_and_has_no_time() {
    let mut scene = Scene::running();
    let name = &scene.moves[0].job.partition;
    let offline = [((name.stream_id, name.partition), "no master key".to_owned())];
    scene.reports.entry(server("b")).or_default().offline = offline.into();
    scene.moves[0].note_offline_replica(&scene.reports);
    let report = scene.report(100);
    assert_eq!(report.moves[0].waits_for, "`b`, whose replica is offline: no master key");
    assert_eq!([report.time_left, report.moves[0].time_left], [None; 2]);
}
