//! Measures how fast a link catches up, and what idle mirrors cost. Both clusters have one server, which syncs before
//! each commit. `conformance/kafka/test_link_speed.py` has the long and lossy links.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use liftbridge_client::{
    AckPolicy, Client, LinkChange, LinkOptions, LinkTarget, LinkedStream, NewStream, Outgoing, Record,
};
use liftbridge_types::PartitionId;
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second, to_f64};
use crate::idempotence::{BATCH_ACKS_MAX, rate_of};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const LINK: &str = "source";
const VALUE: [u8; 256] = [b'v'; 256];
const KEY_COUNT: u64 = 10_000;
const PARTITIONS_OF_STREAM: u32 = 100;
/// The default of `limits.links.bytes`.
const LINK_MEBIBYTES_MAX: f64 = 256.0;
const LOOK_EVERY: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_mins(5);
/// After this time, servers have closed the files of unused partitions.
const SETTLING: Duration = Duration::from_secs(45);

/// A source, and a cluster with a link to it.
struct Pair {
    servers: [ServerProcess; 2],
    source: Client,
    target: Client,
    _directories: [tempfile::TempDir; 2],
}

/// Measures a mirror, both kinds of merge, and idle mirrors.
///
/// # Errors
/// If a server fails, or a copy does not finish.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let runtime = Runtime::new()?;
    let [published, mirrored, merged, latest, memory] = medians(scale.rounds, || {
        let time = scale.publish_time;
        runtime.block_on(runtime.spawn(async move { Pair::start().await?.catch_up(time).await }))?
    })?;
    let ratio = |name: &str, ours, reference, least| {
        Row::new(format!("links: {name}"), ours, Unit::MessagesPerSecond).beside(reference).bound(Bound::AtLeast(least))
    };
    let mut rows = vec![
        ratio("a mirror catches up, beside publishing batches", mirrored, published, 0.5),
        ratio("a merge, beside a mirror", merged, mirrored, 0.3),
        ratio("a merge with `latest`, beside a mirror", latest, mirrored, 0.15),
        Row::new("links: most memory for these", memory, Unit::Mebibytes).bound(Bound::AtMost(LINK_MEBIBYTES_MAX)),
    ];
    rows.extend(runtime.block_on(async { Pair::start().await?.idle(scale).await })?);
    Ok(rows)
}

fn options(pattern: &str, rename: &str, conflicts: &str) -> LinkOptions {
    let mut options = LinkOptions::default();
    (options.pattern, options.rename, options.conflicts) = (pattern.into(), rename.into(), conflicts.into());
    options
}

impl Pair {
    async fn start() -> Result<Self, Failure> {
        let directories = [directory::scratch()?, directory::scratch()?];
        let servers =
            [ServerProcess::liftbridged(directories[0].path())?, ServerProcess::liftbridged(directories[1].path())?];
        let [source, target] =
            servers.each_ref().map(|server| Client::builder([server.address().to_string()]).connect());
        let (source, target, mut address) = (source.await?, target.await?, LinkTarget::default());
        address.servers.push(servers[0].address().to_string());
        target.links().change(LINK, LinkChange::Add(address)).await?;
        Ok(Self { servers, source, target, _directories: directories })
    }

    /// The rates of publishing and of the three copies, and the growth of the memory in the cluster that stores.
    async fn catch_up(self, time: Duration) -> Result<[f64; 5], Failure> {
        self.source.create_stream(NewStream::new("orders")).await?;
        let producer = self.source.producer_for("orders").ack(AckPolicy::All).build().await?;
        let keys = Vec::from_iter((0..KEY_COUNT).map(|key| format!("key-{key}")));
        let key_of = |number: u64| keys[usize::try_from(number % KEY_COUNT).unwrap_or_default()].as_bytes();
        let published =
            rate_of(|number| producer.send(Record::new(&VALUE).key(key_of(number))), BATCH_ACKS_MAX, time).await?;
        let memory_before = self.servers[1].resident_kib()?;
        let mirrored = self.copy(LinkChange::Mirror(options("orders", "copy", ""))).await?;
        let merged = self.copy(LinkChange::Merge(options("orders", "copy", "all"))).await?;
        let latest = self.copy(LinkChange::Merge(options("orders", "copy", "latest"))).await?;
        let memory = to_f64(self.servers[1].peak_resident_kib()?.saturating_sub(memory_before)) / 1024.0;
        Ok([published, mirrored, merged, latest, memory])
    }

    /// The messages per second from the command until all are committed here. The copy is deleted afterwards.
    async fn copy(&self, change: LinkChange) -> Result<f64, Failure> {
        let (count, began) = (committed(&self.source, "orders").await?, Instant::now());
        self.target.links().change(LINK, change).await?;
        while committed(&self.target, "copy").await? < count {
            wait(began).await?;
        }
        let rate = per_second(count, began.elapsed());
        self.target.links().change(LINK, LinkChange::Remove(Some("orders".to_owned()))).await?;
        self.target.delete_stream("copy").await?;
        Ok(rate)
    }

    /// Each partition has had a message.
    async fn idle(self, scale: &Scale) -> Result<Vec<Row>, Failure> {
        let names =
            Vec::from_iter((0..scale.idle_streams / PARTITIONS_OF_STREAM).map(|number| format!("idle-{number}")));
        for name in &names {
            self.source.create_stream(NewStream::new(name).partitions(PARTITIONS_OF_STREAM)).await?;
            let publish = |partition| self.source.publish_acked(name, Outgoing::new("once").partition(partition));
            try_join_all((0..PARTITIONS_OF_STREAM).filter_map(PartitionId::new).map(publish)).await?;
        }
        let began = Instant::now();
        self.target.links().change(LINK, LinkChange::Mirror(options("idle-*", "", ""))).await?;
        let is_done = |row: &&LinkedStream| row.state == "copying" && row.lag_messages == 0;
        while self.target.links().status().await?.iter().filter(is_done).count() < names.len() {
            tokio::time::sleep(Duration::from_millis(500)).await;
            wait(began).await?;
        }
        let name = |what| format!("links: {} idle partitions, {what}", scale.idle_streams);
        let mut rows =
            vec![Row::new(name("until all are mirrored".to_owned()), began.elapsed().as_secs_f64(), Unit::Seconds)];
        tokio::time::sleep(SETTLING.min(scale.idle_time * 5)).await;
        let before = [self.servers[0].processor_time()?, self.servers[1].processor_time()?];
        tokio::time::sleep(scale.idle_time).await;
        for ((server, before), side) in self.servers.iter().zip(before).zip(["source", "mirror"]) {
            let used = server.processor_time()?.saturating_sub(before).as_secs_f64() * 1e3;
            let row =
                Row::new(name(format!("processor of the {side} in {:?}", scale.idle_time)), used, Unit::Milliseconds);
            rows.push(row.bound(Bound::AtMost(scale.idle_time.as_secs_f64() * 1e3 * 0.02)));
            rows.push(Row::new(
                name(format!("memory of the {side}")),
                to_f64(server.resident_kib()?) / 1024.0,
                Unit::Mebibytes,
            ));
        }
        Ok(rows)
    }
}

async fn wait(began: Instant) -> Result<(), Failure> {
    tokio::time::sleep(LOOK_EVERY).await;
    if began.elapsed() < TIMEOUT { Ok(()) } else { Err("a copy does not finish".into()) }
}

async fn committed(client: &Client, stream: &str) -> Result<u64, Failure> {
    Ok(client.fetch_partition_metadata(stream, PartitionId::default()).await?.high_watermark.get())
}
