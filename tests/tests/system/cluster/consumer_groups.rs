//! A consumer group while its members come and go, one is frozen, and its coordinator is killed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_client::{
    AckPolicy, Client, ConsumerOptions, NewStream, Offset, Outgoing, PartitionId, ReplicationFactor,
};
use liftbridge_tests::admin::admin;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, next_check, within};
use parking_lot::{Condvar, Mutex};

const GROUP: &str = "workers";
const STREAM: &str = "jobs";
const PARTITIONS: u32 = 6;
/// Messages published in each part of the test.
const BATCH: u32 = 120;
/// How often something is looked at again.
const LOOK: Duration = Duration::from_millis(20);

/// Which workers have processed each message, and how many times.
type Processed = Arc<Mutex<BTreeMap<String, Vec<&'static str>>>>;

/// A consumer on a thread and runtime of its own, so that it can be frozen with its signs of life, as a stopped process
/// is.
struct Worker {
    control: Arc<Control>,
    thread: std::thread::JoinHandle<()>,
}

#[derive(Default)]
struct Control {
    is_frozen: Mutex<bool>,
    thawed: Condvar,
    is_over: AtomicBool,
}

impl Worker {
    fn start(name: &'static str, addresses: &[String], processed: &Processed) -> Self {
        let control = Arc::new(Control::default());
        let (of_worker, addresses, processed) = (Arc::clone(&control), addresses.to_vec(), Arc::clone(processed));
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(of_worker.work(name, addresses, processed));
        });
        Self { control, thread }
    }

    fn freeze(&self) {
        *self.control.is_frozen.lock() = true;
    }

    fn thaw(&self) {
        *self.control.is_frozen.lock() = false;
        self.control.thawed.notify_all();
    }

    async fn close(self) {
        self.control.is_over.store(true, Ordering::SeqCst);
        let joined = tokio::task::spawn_blocking(move || self.thread.join());
        within("the end of a worker", joined).await.expect("it is joined").expect("it did not panic");
    }
}

impl Control {
    async fn work(&self, name: &'static str, addresses: Vec<String>, processed: Processed) {
        let client = Client::builder(addresses).connect().await.expect("a server is there");
        let options = ConsumerOptions::new([STREAM]).id(name).commit_every(Duration::from_millis(100));
        let joined = async {
            loop {
                match client.join_group(GROUP, options.clone()).await {
                    Ok(consumer) => return consumer,
                    Err(error) => assert!(error.retryable(), "{name}: {error}"),
                }
            }
        };
        let mut consumer = within("a member", joined).await;
        while !self.is_over.load(Ordering::SeqCst) {
            let next = tokio::time::timeout(LOOK, consumer.next()).await;
            self.stay_frozen();
            // What cannot be read or committed while servers are away is tried again.
            let Ok(Ok(message)) = next else { continue };
            let value = String::from_utf8_lossy(&message.value).into_owned();
            processed.lock().entry(value).or_default().push(name);
        }
        consumer.close().await.expect("the group is left");
    }

    /// Blocks the whole runtime, not only the task that waits.
    fn stay_frozen(&self) {
        let mut is_frozen = self.is_frozen.lock();
        while *is_frozen {
            self.thawed.wait(&mut is_frozen);
        }
    }
}

struct Work {
    client: Client,
    published: u32,
    processed: Processed,
}

impl Work {
    async fn publish(&mut self) {
        for _ in 0..BATCH {
            let partition = PartitionId::new(self.published % PARTITIONS).unwrap();
            let message =
                Outgoing::new(self.published.to_string()).partition(partition).ack(AckPolicy::All).at_least_once();
            let stored = async {
                while self.client.publish(STREAM, message.clone()).await.is_err() {
                    next_check().await;
                }
            };
            within("a stored message", stored).await;
            self.published += 1;
        }
    }

    async fn until(&self, what: &str, is_so: impl AsyncFn() -> bool) {
        let mut looks = tokio::time::interval(LOOK);
        within(what, async {
            while !is_so().await {
                looks.tick().await;
            }
        })
        .await;
    }

    async fn until_all_processed(&self, what: &str) {
        let all = self.published as usize;
        self.until(what, async || self.processed.lock().len() == all).await;
    }

    async fn members(&self) -> Vec<String> {
        let described = self.client.describe_group(GROUP).await.ok().flatten();
        described.map_or_else(Vec::new, |(_, members)| members.into_iter().map(|member| member.id).collect())
    }

    async fn positions(&self) -> Vec<Option<Offset>> {
        let mut positions = Vec::new();
        for partition in (0..PARTITIONS).filter_map(PartitionId::new) {
            let position = async {
                loop {
                    match self.client.fetch_group_position(GROUP, STREAM, partition).await {
                        Ok(position) => return position,
                        Err(error) => assert!(error.retryable(), "{error}"),
                    }
                }
            };
            positions.push(within("a position", position).await);
        }
        positions
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_message_or_position_is_lost_when_members_join_leave_or_freeze_or_a_server_is_killed() {
    let options =
        Options::default().with_config("groups.consumer.timeout: 3s").with_config("groups.coordinator.timeout: 3s");
    let mut cluster = Cluster::start(3, &options).await;
    let addresses: Vec<String> = cluster.members.iter().map(|member| member.running().grpc.to_string()).collect();
    let client = Client::builder(addresses.clone()).connect().await.unwrap();
    let stream = NewStream::new(STREAM).partitions(PARTITIONS).replication_factor(ReplicationFactor::Count(3));
    client.create_stream(stream).await.unwrap();
    let processed = Processed::default();
    let mut work = Work { client, published: 0, processed: Arc::clone(&processed) };

    let first = Worker::start("first", &addresses, &processed);
    work.publish().await;
    work.until_all_processed("one member does it all").await;
    let second = Worker::start("second", &addresses, &processed);
    work.until("two members", async || work.members().await.len() == 2).await;
    work.publish().await;
    work.until_all_processed("two members share it").await;

    let coordinator = work.client.describe_group(GROUP).await.unwrap().unwrap().0.coordinator.expect("one is there");
    cluster.member(&coordinator).kill().await;
    work.publish().await;
    work.until_all_processed("another server coordinates").await;
    cluster.member(&coordinator).restart().await;

    second.freeze();
    work.until("the frozen one is put out", async || work.members().await == ["first"]).await;
    work.publish().await;
    work.until_all_processed("who is left takes over").await;
    let before = work.positions().await;
    second.thaw();
    work.until("it comes back", async || work.members().await.len() == 2).await;
    first.close().await;
    work.publish().await;
    work.until_all_processed("it goes on alone").await;
    let after = work.positions().await;
    assert!(before.iter().zip(&after).all(|(before, after)| before <= after), "{before:?} {after:?}");
    second.close().await;

    let all = u64::from(work.published / PARTITIONS);
    let positions = work.positions().await;
    assert!(positions.iter().all(|position| position.is_some_and(|end| end.get() >= all)), "{positions:?}");
    let third = Worker::start("third", &addresses, &processed);
    work.publish().await;
    work.until_all_processed("the next one goes on").await;
    third.close().await;
    let old = processed
        .lock()
        .iter()
        .filter(|(value, by)| by.contains(&"third") && value.parse::<u32>().unwrap() < work.published - BATCH)
        .count();
    assert_eq!(old, 0, "what was committed is not processed again");
}

/// No server can tell where a partition without a leader ends. The lag in the others is still worth knowing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_of_a_group_is_told_although_a_partition_has_no_leader() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let client = Client::builder([cluster.members[0].running().grpc.to_string()]).connect().await.unwrap();
    let stream = NewStream::new(STREAM).partitions(3).replication_factor(ReplicationFactor::Count(1));
    client.create_stream(stream).await.unwrap();
    cluster.members[2].kill().await;
    let lag = admin(cluster.members[0].running(), &["groups", "lag", GROUP, "--stream", STREAM]).await.succeeded();
    let mut told: Vec<_> = lag.lines().skip(1).filter_map(|row| row.split_whitespace().nth(4)).collect();
    told.sort_unstable();
    assert_eq!(told, ["0", "0", "unknown"], "{lag}");
}
