//! Measures how long publishers are interrupted when one of three servers leaves, either because it is killed or
//! because it is asked to stop.
//!
//! These results have no reference, because they consist of timeouts and not of work. Each server leads a third of
//! all partitions. The publishers write to some partitions of the leaving server. Each one waits for the ack of a
//! message before it sends the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use liftbridge_client::{AckPolicy, Client, Outgoing, PartitionId};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::{create, in_sync, number_of, start_cluster};
use crate::figures::to_f64;
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const STREAM: &str = "led";
const REPLICAS: u32 = 3;
/// The number of partitions of the leaving server that have a publisher.
const PUBLISHED: usize = 8;
/// How long the publishers run before the server leaves.
const BEFORE: Duration = Duration::from_secs(1);
/// How long a publisher waits for an ack, and how long it waits after an error before it tries again.
const ACK_TIME_MAX: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// The longest time that the benchmark waits for anything.
const TIME_MAX: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Measures a killed and a stopped server.
///
/// # Errors
/// If the servers do not form a cluster, or partitions stay without a leader.
pub(super) fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let killed = leave(scale.led_partitions, ServerProcess::kill)?;
    let stopped = leave(scale.led_partitions, ServerProcess::terminate)?;
    let led = killed.led;
    Ok(vec![
        Row::new(format!("cluster: a server that leads {led} is killed, no ack for"), killed.pause_s, Unit::Seconds)
            .bound(Bound::AtMost(3.0)),
        Row::new(format!("cluster: the {led} partitions are all led again after"), killed.led_again_s, Unit::Seconds)
            .bound(Bound::AtMost(5.0)),
        Row::new(
            format!("cluster: a server that leads {} is stopped, no ack for", stopped.led),
            stopped.pause_s * 1e3,
            Unit::Milliseconds,
        )
        .bound(Bound::AtMost(500.0)),
        Row::new("cluster: publishes that fail meanwhile", stopped.failed, Unit::Count).bound(Bound::AtMost(0.0)),
    ])
}

/// The results for one server that left.
struct Left {
    /// The number of partitions that it led.
    led: usize,
    /// The longest time without an ack in one of its partitions.
    pause_s: f64,
    /// The time from when it was told to leave until other servers led all its partitions.
    led_again_s: f64,
    /// The number of failed publishes.
    failed: f64,
}

/// Starts a cluster and lets one server leave it.
fn leave(led: u32, go: impl FnOnce(ServerProcess) -> Result<(), Failure>) -> Result<Left, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let mut cluster = start_cluster(directory.path())?;
    let addresses: Vec<String> = cluster.iter().map(|server| server.address().to_string()).collect();
    let client = runtime.block_on(Client::builder(addresses.clone()).connect())?;
    runtime.block_on(create(&client, STREAM, led * REPLICAS, REPLICAS))?;
    runtime.block_on(in_sync(&client, STREAM, 3))?;
    let metadata = runtime.block_on(client.fetch_metadata(&[STREAM]))?;
    let partitions = || metadata.streams.iter().flat_map(|stream| &stream.partitions);
    // The last server leaves. The first one may be the controller, and then the cluster would also have to elect
    // another controller.
    let leaving = cluster.len() - 1;
    let is_leaving = |id: &str| number_of(id, &metadata, &cluster).is_ok_and(|number| number == leaving);
    let id = metadata.brokers.iter().find(|broker| is_leaving(&broker.id)).ok_or("a server is unknown")?.id.clone();
    let mine: Vec<PartitionId> =
        partitions().filter(|partition| partition.leader.as_ref() == Some(&id)).map(|partition| partition.id).collect();

    let over = watch::Sender::new(false);
    let failed = Arc::new(AtomicU64::new(0));
    let servers = addresses.iter().take(leaving).cloned().collect::<Vec<_>>();
    let publishing: Vec<_> = mine
        .iter()
        .take(PUBLISHED)
        .map(|partition| {
            let publisher = publish(addresses.clone(), *partition, Arc::clone(&failed), over.subscribe());
            runtime.spawn(publisher)
        })
        .collect();
    std::thread::sleep(BEFORE);
    let begun = Instant::now();
    let server = cluster.remove(leaving);
    let going = std::thread::scope(|scope| {
        let led_again = scope.spawn(|| runtime.block_on(led_by_others(&servers, &id)));
        go(server)?;
        led_again.join().map_err(|_| "watching the leaders failed")?
    });
    let led_again = going?;
    std::thread::sleep(BEFORE);
    over.send_replace(true);
    let mut pause = Duration::ZERO;
    for acks in runtime.block_on(try_join_all(publishing))? {
        pause = pause.max(longest_gap(&acks?, begun)?);
    }
    Ok(Left {
        led: mine.len(),
        pause_s: pause.as_secs_f64(),
        led_again_s: led_again.saturating_duration_since(begun).as_secs_f64(),
        failed: to_f64(failed.load(Ordering::Relaxed)),
    })
}

/// Publishes to one partition until `over` is true. Returns the time of each ack.
async fn publish(
    servers: Vec<String>,
    partition: PartitionId,
    failed: Arc<AtomicU64>,
    over: watch::Receiver<bool>,
) -> Result<Vec<Instant>, Failure> {
    // An idempotent client would repeat messages with an unknown outcome, and so hide failures that are to be counted.
    let builder = Client::builder(servers).without_idempotence();
    let client = builder.ack_timeout(ACK_TIME_MAX).request_timeout(ACK_TIME_MAX).connect().await?;
    let mut acks = Vec::new();
    while !*over.borrow() {
        let message = Outgoing::new("on").partition(partition).ack(AckPolicy::All);
        match client.publish(STREAM, message).await {
            Ok(_) => acks.push(Instant::now()),
            Err(_) => {
                failed.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
    Ok(acks)
}

/// Returns the time at which the remaining servers first reported that other servers than `id` lead all partitions.
async fn led_by_others(servers: &[String], id: &str) -> Result<Instant, Failure> {
    let client = Client::builder(servers.iter().cloned()).connect().await?;
    let mut looks = tokio::time::interval(LOOK_EVERY);
    let until = Instant::now() + TIME_MAX;
    while Instant::now() < until {
        looks.tick().await;
        let Ok(metadata) = client.fetch_metadata(&[STREAM]).await else { continue };
        let mut partitions = metadata.streams.iter().flat_map(|stream| &stream.partitions).peekable();
        let others_lead = |leader: &Option<String>| leader.as_ref().is_some_and(|leader| leader != id);
        if partitions.peek().is_some() && partitions.all(|partition| others_lead(&partition.leader)) {
            return Ok(Instant::now());
        }
    }
    Err("partitions stay without a leader".into())
}

/// The longest time between two successive acks. Only acks after `begun` end such a gap.
fn longest_gap(acks: &[Instant], begun: Instant) -> Result<Duration, Failure> {
    let gaps = acks.windows(2).filter(|pair| pair[1] > begun).map(|pair| pair[1] - pair[0]);
    Ok(gaps.max().ok_or("nothing was acknowledged any more")?)
}
