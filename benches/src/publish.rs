//! Measures publishers that each wait until their message is synced. The reference is a loop that syncs every
//! message separately.
//!
//! The broker shares one sync among all waiting publishers. The benchmark shows how much this gains, and how much
//! latency it costs. Its unit is a sync of the same disk, once with a single message and once with as many as all
//! publishers wait for at the same time.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use liftbridge_auth::Authorized;
use liftbridge_broker::{Broker, BrokerConfig, CreateStream, Publish, PublishReply, ReplicationFactor, Shutdown};
use liftbridge_client::{Client, NewStream, Outgoing};
use liftbridge_commitlog::DiskVolume;
use liftbridge_types::{AckPolicy, BrokerId, Message, SettingOverrides, StreamName, Subject};
use tokio::runtime::Runtime;

use crate::figures::{median, medians, per_second};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

pub(crate) const STREAM: &str = "synced";
pub(crate) const PUBLISHERS: usize = 64;
const VALUE_BYTES: usize = 1024;
const VALUE: Bytes = Bytes::from_static(&[7; VALUE_BYTES]);

/// Measures publishing in this process and over gRPC.
///
/// # Errors
/// If the disk fails, or a message is refused.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let broker = runtime.block_on(start_broker(&directory.path().join("broker")))?;
    let server = ServerProcess::liftbridged(&directory.path().join("server"))?;
    let clients = runtime.block_on(connect(&server))?;
    let in_process: Vec<_> = (0..PUBLISHERS).map(|_| InProcess(broker.clone())).collect();
    let mut syncs = File::create(directory.path().join("syncs"))?;

    let measured = medians(scale.rounds, || {
        let ours = runtime.block_on(publish_from_all(&in_process, scale.publish_time))?;
        let reference = sync_each(&mut syncs, &VALUE, scale.publish_time)?;
        let shared = sync_each(&mut syncs, &[7; PUBLISHERS * VALUE_BYTES], scale.publish_time)?;
        let grpc = runtime.block_on(publish_from_all(&clients, scale.publish_time))?;
        Ok([ours.rate, ours.p50_ms, reference.rate, reference.p50_ms, shared.p50_ms, grpc.rate, grpc.p50_ms])
    })?;
    runtime.block_on(broker.shutdown(Shutdown::Fast));

    let [rate, p50, sync_rate, sync_p50, shared_sync_p50, grpc_rate, grpc_p50] = measured;
    Ok(vec![
        Row::new("publish: 64 wait for ALL, 1 KiB", rate, Unit::MessagesPerSecond)
            .beside(sync_rate)
            .bound(Bound::AtLeast(20.0)),
        Row::new("publish: 64 wait for ALL, p50, in syncs of 64", p50, Unit::Milliseconds)
            .beside(shared_sync_p50)
            .bound(Bound::AtMost(3.0)),
        Row::new("publish: 64 wait for ALL, p50, in syncs of one", p50, Unit::Milliseconds).beside(sync_p50),
        Row::new("publish: the same over gRPC", grpc_rate, Unit::MessagesPerSecond).beside(sync_rate),
        Row::new("publish: the same over gRPC, p50", grpc_p50, Unit::Milliseconds).beside(sync_p50),
    ])
}

/// The speed of one side of the comparison.
pub(crate) struct Pace {
    pub(crate) rate: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
}

impl Pace {
    fn of(times: Vec<Duration>, elapsed: Duration) -> Self {
        let rate = per_second(times.len() as u64, elapsed);
        let mut times_ms: Vec<f64> = times.iter().map(|time| time.as_secs_f64() * 1e3).collect();
        times_ms.sort_unstable_by(f64::total_cmp);
        let p99_ms = times_ms.get(times_ms.len() * 99 / 100).copied().unwrap_or_default();
        Self { rate, p50_ms: median(times_ms), p99_ms }
    }
}

/// Stores one message and returns when it is safely stored.
pub(crate) trait Publisher: Clone + Send + Sync + 'static {
    fn publish(&self) -> BoxFuture<'_, Result<(), Failure>>;
}

/// A publisher in the same process as the broker.
#[derive(Clone)]
struct InProcess(Broker);

impl Publisher for InProcess {
    fn publish(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let (reply, outcome) = PublishReply::one();
            let request =
                Publish::new(STREAM.into(), 0, Message { value: VALUE, ..Message::default() }, AckPolicy::All);
            self.0.publishing().publish(Authorized::internal(request), reply).await;
            outcome.await??;
            Ok(())
        })
    }
}

/// A publisher with its own connection.
impl Publisher for Client {
    fn publish(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            self.publish(STREAM, Outgoing::new(VALUE).ack(AckPolicy::All)).await?;
            Ok(())
        })
    }
}

/// All publishers publish one message after another for this time.
pub(crate) async fn publish_from_all(publishers: &[impl Publisher], time: Duration) -> Result<Pace, Failure> {
    publish_during(publishers, async {
        tokio::time::sleep(time).await;
        Ok(())
    })
    .await
}

/// All publishers publish one message after another until a future is ready.
pub(crate) async fn publish_during(
    publishers: &[impl Publisher],
    happens: impl Future<Output = Result<(), Failure>>,
) -> Result<Pace, Failure> {
    let (start, is_over) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let publish = |publisher| tokio::spawn(publish_until(publisher, Arc::clone(&is_over)));
    let tasks: Vec<_> = publishers.iter().cloned().map(publish).collect();
    let happened = happens.await;
    is_over.store(true, Ordering::Relaxed);
    happened?;
    let mut times = Vec::new();
    for of_one in try_join_all(tasks).await? {
        times.extend(of_one?);
    }
    Ok(Pace::of(times, start.elapsed()))
}

async fn publish_until(publisher: impl Publisher, is_over: Arc<AtomicBool>) -> Result<Vec<Duration>, Failure> {
    let mut times = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let sent = Instant::now();
        publisher.publish().await?;
        times.push(sent.elapsed());
    }
    Ok(times)
}

/// The least work with which every write is synced separately.
fn sync_each(file: &mut File, bytes: &[u8], time: Duration) -> Result<Pace, Failure> {
    let start = Instant::now();
    let mut times = Vec::new();
    while start.elapsed() < time {
        let begun = Instant::now();
        file.write_all(bytes)?;
        file.sync_data()?;
        times.push(begun.elapsed());
    }
    Ok(Pace::of(times, start.elapsed()))
}

pub(crate) async fn start_broker(directory: &Path) -> Result<Broker, Failure> {
    std::fs::create_dir(directory)?;
    let volume = Arc::new(DiskVolume::new(directory));
    let broker = Broker::start(BrokerConfig::new(volume, BrokerId::new("bench")?)).await?;
    let stream = CreateStream {
        name: StreamName::new(STREAM)?,
        subject: Subject::new(STREAM)?,
        group: None,
        partitions: 1,
        replication_factor: ReplicationFactor::Count(1),
        overrides: SettingOverrides::default(),
    };
    broker.streams().create_stream(Authorized::internal(stream)).await?;
    Ok(broker)
}

/// The clients are not idempotent, like the publishers in this process. `idempotence` measures what stamps cost.
pub(crate) async fn connect(server: &ServerProcess) -> Result<Vec<Client>, Failure> {
    let connecting =
        (0..PUBLISHERS).map(|_| Client::builder([server.address().to_string()]).without_idempotence().connect());
    let clients = try_join_all(connecting).await?;
    for client in clients.iter().take(1) {
        client.create_stream(NewStream::new(STREAM)).await?;
    }
    Ok(clients)
}
