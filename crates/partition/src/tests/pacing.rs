//! Background work beside publishers. The clock stands still, so the journal stays busy until a test moves it.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_commitlog::{FaultyVolume, MemoryVolume, Volume};
use liftbridge_types::AckPolicy;

use crate::pacing::Effort;
use crate::testing::{GatedVolume, Node, PartitionTesting};

const GARBAGE: &str = "garbage";

fn busy_node(volume: &(impl Volume + Clone + 'static)) -> Node {
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    node.host.server.pacer.time_round(|| ());
    node
}

/// While another step runs, each of these files costs the longest rest. All of them would take 100 seconds.
fn write_garbage(volume: &dyn Volume) {
    let directory = volume.directory(&format!("{GARBAGE}/0"));
    for number in 0..1000 {
        directory.create(&number.to_string()).unwrap().append(0, &mut [IoSlice::new(b"deleted")]).unwrap();
    }
}

fn has_garbage(volume: &dyn Volume) -> bool {
    volume.list_directories("").unwrap().iter().any(|name| name == GARBAGE)
}

#[test]
fn an_idle_server_removes_files_at_once() {
    let volume = MemoryVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    write_garbage(&volume);
    node.host.remove_garbage(GARBAGE.to_owned()).unwrap();
    assert!(!has_garbage(&volume));
}

#[test]
fn a_removal_yields_to_publishers_until_its_deadline() {
    let volume = MemoryVolume::default();
    let node = busy_node(&volume);
    let pacer = &node.host.server.pacer;
    let _other_work = pacer.step(Effort::Disk, || true);
    write_garbage(&volume);
    node.host.remove_garbage(GARBAGE.to_owned()).unwrap();
    assert!(has_garbage(&volume));

    pacer.time_round(|| node.clock.advance(Duration::from_secs(10)));
    assert!(pacer.must_yield());
    node.host.server.remover.stop(true);
    assert!(!has_garbage(&volume));
}

#[test]
fn a_stop_finishes_the_removals_that_wait() {
    let volume = MemoryVolume::default();
    let node = busy_node(&volume);
    let _other_work = node.host.server.pacer.step(Effort::Disk, || true);
    write_garbage(&volume);
    node.host.remove_garbage(GARBAGE.to_owned()).unwrap();
    node.host.stop(true);
    assert!(!has_garbage(&volume));
}

#[test]
fn no_work_yields_on_a_filling_disk() {
    let volume = FaultyVolume::new(1);
    let node = busy_node(&volume);
    assert!(node.host.server.pacer.must_yield());
    volume.limit_free_bytes(Some(1024));
    assert!(!node.host.server.pacer.must_yield());
}

#[test]
fn a_step_begins_beside_one_that_never_ends() {
    let node = busy_node(&MemoryVolume::default());
    let pacer = &node.host.server.pacer;
    let _hung = pacer.step(Effort::Disk, || true);
    let has_waited = AtomicBool::new(false);
    let is_urgent = || {
        has_waited.store(true, Ordering::Relaxed);
        false
    };
    drop(pacer.step(Effort::Disk, is_urgent));
    assert!(has_waited.into_inner());
}

#[tokio::test]
async fn a_log_that_is_being_closed_takes_no_log_worker() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |config| config.log_workers = 1);
    node.host.allow_journal();
    let running = node.open(0);
    running.publish_and_wait("a", AckPolicy::All).await.unwrap();

    // A pause syncs the log's own file, which the gate holds up.
    let closing = node.open(1);
    closing.publish_and_wait("a", AckPolicy::All).await.unwrap();
    volume.close_gate();
    let paused = closing.pause();
    volume.wait_for_sync();
    running.publish_and_wait("b", AckPolicy::All).await.unwrap();
    volume.open_gate();
    paused.await;
}

#[tokio::test(start_paused = true)]
async fn work_that_must_not_block_rests_for_a_bounded_time() {
    let node = busy_node(&MemoryVolume::default());
    let began = tokio::time::Instant::now();
    node.host.yield_to_publishers().await;
    assert_eq!(began.elapsed(), Duration::ZERO, "no step has earned a rest");
    let _hung = node.host.server.pacer.step_at_once(Effort::Disk);
    node.host.yield_to_publishers().await;
    assert_eq!(began.elapsed(), Duration::from_millis(100));
}
