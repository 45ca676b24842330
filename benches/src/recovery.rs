//! Kills all three servers of a cluster, starts them together, and measures what the recovery costs.
//!
//! Each partition has three replicas and one message. The cluster is healthy when all servers are live again, and
//! each partition has a leader and all replicas in sync. Times count from the start of the processes.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_client::{AckPolicy, Client, ClusterStatus, MemberState, Outgoing, PartitionId, TroubledPage};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cluster::create;
use crate::figures::{median, to_f64};
use crate::partition_files::partition;
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const STREAM: &str = "wide";
const SERVERS: [&str; 3] = ["a", "b", "c"];
const REPLICAS: u32 = 3;
const ROUNDS_MAX: usize = 3;
/// The scheduler treats each of them like a busy process.
const BUSY_THREADS: usize = 8;
/// How many first messages are on their way at once. Each one creates files on all servers.
const PUBLISHES_AT_ONCE: usize = 32;
/// Each look makes a server walk all partitions, so more looks would slow the recovery down.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The defaults of the client are too short for the busy machine.
const CALL_TIME_MAX: Duration = Duration::from_secs(60);
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(600);

/// Measures recoveries of a large cluster beside a small one, and on a busy machine unless `only` is `quiet`.
///
/// # Errors
/// If the servers do not form a cluster, refuse a message, or do not recover.
pub fn measure(scale: &Scale, only: &str) -> Result<Vec<Row>, Failure> {
    let rounds = scale.rounds.clamp(1, ROUNDS_MAX);
    let count = scale.recovered_partitions;
    let small = Cluster::start(count / 10)?.recover_often(rounds)?;
    let mut cluster = Cluster::start(count)?;
    let quiet = cluster.recover_often(rounds)?;
    let name = format!("recovery: {count} partitions, quiet");
    let time = Row::new(format!("{name}, healthy, beside {}", count / 10), quiet.healthy_seconds, Unit::Seconds);
    let mut rows = vec![time.beside(small.healthy_seconds).bound(Bound::AtMost(2.0))];
    rows.extend(quiet.rows(&name));
    if only != "quiet" {
        let busy = on_a_busy_machine(|| cluster.recover_often(rounds))?;
        let name = format!("recovery: {count} partitions, busy");
        let time = Row::new(format!("{name}, healthy, beside quiet"), busy.healthy_seconds, Unit::Seconds);
        rows.push(time.beside(quiet.healthy_seconds).bound(Bound::AtMost(5.0)));
        rows.extend(busy.rows(&name));
    }
    Ok(rows)
}

fn on_a_busy_machine<T>(work: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..BUSY_THREADS {
            scope.spawn(|| {
                while !std::hint::black_box(&is_over).load(Ordering::Relaxed) {
                    std::hint::black_box(());
                }
            });
        }
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        result
    })
}

#[derive(Debug)]
struct Recovery {
    healthy_seconds: f64,
    even_seconds: f64,
    entry_count: u64,
    fencing_count: u64,
    line_count: u64,
}

impl Recovery {
    fn rows(&self, name: &str) -> [Row; 4] {
        let count = |what, count| Row::new(format!("{name}, {what}"), to_f64(count), Unit::Count);
        [
            Row::new(format!("{name}, leaderships even"), self.even_seconds, Unit::Seconds).bound(Bound::AtMost(60.0)),
            count("metadata entries", self.entry_count).bound(Bound::AtMost(999.0)),
            count("running servers fenced", self.fencing_count).bound(Bound::AtMost(0.0)),
            count("lines in the logs", self.line_count),
        ]
    }
}

struct Cluster {
    servers: Vec<ServerProcess>,
    runtime: Runtime,
    directory: TempDir,
}

impl Cluster {
    fn start(partitions: u32) -> Result<Self, Failure> {
        let mut cluster = Self { servers: Vec::new(), runtime: Runtime::new()?, directory: directory::scratch()? };
        for id in SERVERS {
            let mut arguments = vec!["--cluster-listen=127.0.0.1:0".to_owned()];
            if let Some(founder) = cluster.servers.first() {
                arguments.push(format!("--join={}", founder.peer_address()?));
            }
            cluster.servers.push(cluster.start_server(id, arguments)?);
        }
        let client = cluster.connect()?;
        cluster.runtime.block_on(async {
            create(&client, STREAM, partitions, REPLICAS).await?;
            let ids = stream::iter((0..partitions).filter_map(PartitionId::new));
            let publishes = ids.map(|id| client.publish(STREAM, Outgoing::new("x").partition(id).ack(AckPolicy::All)));
            publishes.buffer_unordered(PUBLISHES_AT_ONCE).map_ok(drop).try_collect::<()>().await?;
            Ok::<_, Failure>(())
        })?;
        cluster.wait_until(&client, |status| is_healthy(status) && is_even(status))?;
        Ok(cluster)
    }

    fn start_server(&self, id: &str, mut arguments: Vec<String>) -> Result<ServerProcess, Failure> {
        arguments.push(format!("--id={id}"));
        ServerProcess::logging(&self.directory.path().join(id), &self.log_of(id), &arguments)
    }

    fn log_of(&self, id: &str) -> PathBuf {
        self.directory.path().join(format!("{id}.log"))
    }

    fn connect(&self) -> Result<Client, Failure> {
        let addresses = self.servers.iter().map(|server| server.address().to_string());
        let patient = Client::builder(addresses)
            .connect_timeout(CALL_TIME_MAX)
            .request_timeout(CALL_TIME_MAX)
            .ack_timeout(CALL_TIME_MAX);
        Ok(self.runtime.block_on(patient.connect())?)
    }

    /// The median of each time, and the largest of each count.
    fn recover_often(&mut self, rounds: usize) -> Result<Recovery, Failure> {
        let all = (0..rounds).map(|_| self.recover()).collect::<Result<Vec<_>, _>>()?;
        let largest = |count: fn(&Recovery) -> u64| all.iter().map(count).max().unwrap_or_default();
        Ok(Recovery {
            healthy_seconds: median(all.iter().map(|one| one.healthy_seconds).collect()),
            even_seconds: median(all.iter().map(|one| one.even_seconds).collect()),
            entry_count: largest(|one| one.entry_count),
            fencing_count: largest(|one| one.fencing_count),
            line_count: largest(|one| one.line_count),
        })
    }

    fn recover(&mut self) -> Result<Recovery, Failure> {
        let index_before = self.metadata_index(&self.connect()?)?;
        let addresses = self.servers.iter().map(ServerProcess::peer_address).collect::<Result<Vec<_>, _>>()?;
        self.servers.drain(..).try_for_each(ServerProcess::kill)?;
        let began = Instant::now();
        // No server is ready before a second one runs.
        self.servers = std::thread::scope(|scope| {
            let cluster = &*self;
            let start = |(id, address)| {
                scope.spawn(move || cluster.start_server(id, vec![format!("--cluster-listen={address}")]))
            };
            let starting = Vec::from_iter(SERVERS.into_iter().zip(addresses).map(start));
            starting
                .into_iter()
                .map(|thread| thread.join().map_err(|_| "a start panicked")?)
                .collect::<Result<_, Failure>>()
        })?;
        let client = self.connect()?;
        // Until the servers have registered again, the metadata shows the healthy cluster from before the kill.
        let is_new = |status: &ClusterStatus| status.members.iter().all(|member| member.incarnation > index_before);
        self.wait_until(&client, |status| is_new(status) && is_healthy(status))?;
        let healthy_seconds = began.elapsed().as_secs_f64();
        self.wait_until(&client, |status| is_healthy(status) && is_even(status))?;
        let even_seconds = began.elapsed().as_secs_f64();
        let entry_count = self.metadata_index(&client)? - index_before;
        let mut recovery = Recovery { healthy_seconds, even_seconds, entry_count, fencing_count: 0, line_count: 0 };
        for id in SERVERS {
            let log = std::fs::read_to_string(self.log_of(id))?;
            recovery.fencing_count += fencings_of(id, &log)?;
            recovery.line_count += log.lines().count() as u64;
        }
        eprintln!("  {recovery:.1?}");
        Ok(recovery)
    }

    fn wait_until(&self, client: &Client, is_so: impl Fn(&ClusterStatus) -> bool) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            match self.runtime.block_on(client.cluster_status(TroubledPage { skipped: 0, max: 1 })) {
                Ok(status) if is_so(&status) => return Ok(()),
                last if began.elapsed() > RECOVERY_TIME_MAX => return Err(format!("no recovery: {last:?}").into()),
                _ => std::thread::sleep(LOOK_EVERY),
            }
        }
    }

    /// How many entries the metadata log has had. The id of a new stream is the index of its entry, and begins the name
    /// of its directory. The entries of this stream count too.
    fn metadata_index(&self, client: &Client) -> Result<u64, Failure> {
        let name = format!("mark-{}", rand::random::<u64>());
        self.runtime.block_on(create(client, &name, 1, REPLICAS))?;
        self.runtime.block_on(client.publish(&name, Outgoing::new("x").ack(AckPolicy::All)))?;
        let path = partition(&self.directory.path().join(SERVERS[0]), &name)?;
        self.runtime.block_on(client.delete_stream(&name))?;
        let id = path.parent().and_then(|stream| stream.file_name()?.to_str()?.split('-').next());
        Ok(id.ok_or("a stream's directory has no id")?.parse()?)
    }
}

fn is_healthy(status: &ClusterStatus) -> bool {
    let are_live = status.members.iter().all(|member| member.state == MemberState::Live);
    are_live && !status.cut_off && status.counts.leaderless == 0 && status.counts.under_replicated == 0
}

/// Whether the servers' leaderships differ by at most a hundredth of all, and one for each stream.
fn is_even(status: &ClusterStatus) -> bool {
    let led = || status.members.iter().map(|member| member.partitions_led);
    let spread = led().max().unwrap_or_default() - led().min().unwrap_or_default();
    spread <= status.counts.partitions / 100 + status.counts.streams
}

/// How often a server's log says that it was fenced since it has registered.
fn fencings_of(id: &str, log: &str) -> Result<u64, Failure> {
    let registered = log.rsplit_once(&format!("broker registered broker={id}"));
    let (_, since) = registered.ok_or("a server has not logged its registration")?;
    Ok(since.matches(&format!("broker is fenced broker={id}")).count() as u64)
}
