//! Moves a partition to another server under a throttle, while clients publish to another stream on all three servers.
//!
//! The rate is the size of the partition's log, divided by the time from the request until the new replica is in sync.

use std::time::{Duration, Instant};

use liftbridge_client::{BalancingChange, Client, PartitionInfo, ReplicaChange};
use tokio::runtime::Runtime;

use crate::cluster::{connect, create, fill, number_of, start_cluster};
use crate::figures::{medians, per_second, to_f64};
use crate::partition_files::{log_bytes, partition};
use crate::publish::{publish_during, publish_from_all};
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

pub(crate) const MOVED: &str = "moved";
const MEBIBYTE: u64 = 1024 * 1024;
const LIMIT_BYTES_PER_SECOND: u64 = 8 * MEBIBYTE;
const ROUNDS_MAX: usize = 3;
const LOOK_EVERY: Duration = Duration::from_millis(50);
const MOVE_TIME_MAX: Duration = Duration::from_secs(300);

/// Measures the rate of the move beside its limit, and the publishers' rate beside the one without a move.
///
/// # Errors
/// If the servers do not form a cluster, refuse a message, or do not finish the move.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let cluster = start_cluster(directory.path())?;
    let addresses = Vec::from_iter(cluster.iter().map(|server| server.address().to_string()));
    let publishers = runtime.block_on(connect(&addresses, 3))?;
    let client = publishers.first().ok_or("there are no publishers")?;
    let mut throttle = BalancingChange::default();
    throttle.is_on = Some(false);
    throttle.bytes_per_second = Some(LIMIT_BYTES_PER_SECOND);
    runtime.block_on(client.set_balancing(throttle))?;
    runtime.block_on(create(client, MOVED, 1, 1))?;
    runtime.block_on(fill(&cluster, MOVED, LIMIT_BYTES_PER_SECOND * scale.move_time.as_secs()))?;
    let metadata = runtime.block_on(client.fetch_metadata(&[MOVED]))?;
    let leader = runtime.block_on(moved_partition(client))?.leader.ok_or("the partition has no leader")?;
    let data = directory.path().join(format!("member-{}", number_of(&leader, &metadata, &cluster)?));
    let bytes = log_bytes(&partition(&data, MOVED)?);

    let [rate, during, without] = medians(scale.rounds.min(ROUNDS_MAX), || {
        let without = runtime.block_on(publish_from_all(&publishers, scale.move_time / 2))?;
        let mut time = Duration::ZERO;
        let during = runtime.block_on(publish_during(&publishers, async {
            time = move_away(client).await?;
            Ok(())
        }))?;
        Ok([per_second(bytes, time) / to_f64(MEBIBYTE), during.rate, without.rate])
    })?;
    let throttled =
        |name| Row::new(name, rate, Unit::MebibytesPerSecond).beside(to_f64(LIMIT_BYTES_PER_SECOND / MEBIBYTE));
    Ok(vec![
        throttled("moves: a throttled move keeps its limit").bound(Bound::AtMost(1.1)),
        throttled("moves: a throttled move uses its limit").bound(Bound::AtLeast(0.9)),
        Row::new("moves: 256 wait for ALL during the move, 1 KiB", during, Unit::MessagesPerSecond)
            .beside(without)
            .bound(Bound::AtLeast(0.8)),
    ])
}

async fn moved_partition(client: &Client) -> Result<PartitionInfo, Failure> {
    let streams = client.fetch_metadata(&[MOVED]).await?.streams;
    Ok(streams.into_iter().flat_map(|stream| stream.partitions).next().ok_or("the stream is gone")?)
}

/// Moves the only replica to another server. Returns how long that took.
pub(crate) async fn move_away(client: &Client) -> Result<Duration, Failure> {
    let before = moved_partition(client).await?;
    let mut servers = client.fetch_metadata(&[MOVED]).await?.brokers.into_iter().map(|broker| broker.id);
    let target = vec![servers.find(|id| !before.replicas.contains(id)).ok_or("there is no other server")?];
    let change = ReplicaChange::Partition { stream: MOVED.to_owned(), partition: before.id, servers: target.clone() };
    let began = Instant::now();
    client.move_replicas(change, false).await?;
    while !moved_partition(client).await?.isr.iter().any(|id| target.contains(id)) {
        look_again(began).await?;
    }
    let time = began.elapsed();
    while moved_partition(client).await?.replicas != target {
        look_again(began).await?;
    }
    Ok(time)
}

async fn look_again(began: Instant) -> Result<(), Failure> {
    tokio::time::sleep(LOOK_EVERY).await;
    if began.elapsed() > MOVE_TIME_MAX { Err("the move did not end".into()) } else { Ok(()) }
}
