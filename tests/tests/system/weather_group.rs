//! Real readings shared by a consumer group while its members come, leave and die: each airport's in their order, each
//! reading at least once, and none again that was committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_client::{
    AckPolicy, Client, Consumer, ConsumerEvent, ConsumerOptions, NewStream, Outgoing, PartitionId,
};
use liftbridge_client::{PartitionName, partition_of_key};
use liftbridge_tests::server::{Options, Server, within};
use liftbridge_tests::weather::Weather;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const STREAM: &str = "weather";
const PARTITIONS: u32 = 6;
/// Messages after which a member commits.
const COMMIT_AFTER: usize = 20;

/// What all members together have done.
#[derive(Debug, Default)]
struct Harvest {
    /// The readings in the order in which they were processed for the first time, by airport.
    by_airport: BTreeMap<String, Vec<String>>,
    known: BTreeSet<String>,
    /// Messages processed, those that were processed again included.
    processed: usize,
    /// Up to where each partition is committed, as members were told.
    committed: BTreeMap<PartitionId, u64>,
}

impl Harvest {
    fn take_in(&mut self, reading: String) {
        self.processed += 1;
        if self.known.insert(reading.clone()) {
            self.by_airport.entry(Weather::origin(&reading).to_owned()).or_default().push(reading);
        }
    }
}

/// How a member ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Stays,
    Leaves,
    Dies,
}

/// A member at work until it is told how to end.
struct Member {
    end: watch::Sender<End>,
    task: JoinHandle<()>,
}

impl Member {
    async fn start(client: &Client, harvest: &Arc<Mutex<Harvest>>) -> Self {
        let options = ConsumerOptions::new([STREAM]).commit_on_request();
        let consumer = client.join_group("harvesters", options).await.unwrap();
        let (end, ending) = watch::channel(End::Stays);
        Self { end, task: tokio::spawn(work(consumer, Arc::clone(harvest), ending)) }
    }

    async fn end(self, how: End) {
        self.end.send_replace(how);
        within("the end of a member", self.task).await.unwrap();
    }
}

async fn work(mut consumer: Consumer, harvest: Arc<Mutex<Harvest>>, mut ending: watch::Receiver<End>) {
    // Up to where each partition was committed before this member began it, and how far it has come itself.
    let (mut floors, mut reached) = (BTreeMap::new(), BTreeMap::new());
    let mut since_commit = 0;
    let end = loop {
        let committed = harvest.lock().committed.clone();
        let event = tokio::select! {
            event = consumer.next_event() => event,
            end = ending.wait_for(|end| *end != End::Stays) => break *end.unwrap(),
        };
        match event.unwrap() {
            ConsumerEvent::Assigned(gained) => {
                for PartitionName { partition, .. } in gained {
                    floors.insert(partition, committed.get(&partition).copied().unwrap_or(0));
                }
            }
            ConsumerEvent::Revoked(lost) => {
                commit(&mut consumer, &harvest, &reached).await;
                reached.retain(|partition, _| lost.iter().all(|lost| lost.partition != *partition));
            }
            ConsumerEvent::Message(message) => {
                let (partition, offset) = (message.partition, message.offset.get());
                assert!(offset >= floors[&partition], "{offset} of partition {partition} was committed before");
                harvest.lock().take_in(String::from_utf8(message.value.to_vec()).unwrap());
                reached.insert(partition, offset + 1);
                since_commit += 1;
                if since_commit == COMMIT_AFTER {
                    since_commit = 0;
                    commit(&mut consumer, &harvest, &reached).await;
                }
            }
        }
    };
    if end == End::Leaves {
        commit(&mut consumer, &harvest, &reached).await;
        consumer.close().await.unwrap();
    }
}

async fn commit(consumer: &mut Consumer, harvest: &Mutex<Harvest>, reached: &BTreeMap<PartitionId, u64>) {
    consumer.commit().await.unwrap();
    let committed = &mut harvest.lock().committed;
    for (partition, end) in reached {
        let known = committed.entry(*partition).or_default();
        *known = (*known).max(*end);
    }
}

async fn publish(client: &Client, readings: &[String]) {
    for reading in readings {
        let airport = Weather::origin(reading);
        let partition = partition_of_key(airport.as_bytes(), PARTITIONS);
        let message = Outgoing::new(reading.clone()).key(airport.to_owned()).partition(partition).ack(AckPolicy::All);
        client.publish(STREAM, message).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_shares_the_readings_while_its_members_come_leave_and_die() {
    let directory = TempDir::new().unwrap();
    let weather = Weather::load(directory.path());
    // Each reading once, so that one that is processed twice is known by its text.
    let mut known = BTreeSet::new();
    let mut expected: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for reading in weather.readings.iter().filter(|reading| known.insert(*reading)) {
        expected.entry(Weather::origin(reading).to_owned()).or_default().push(reading.clone());
    }
    let options = Options::default().with_config("groups.consumer.timeout: 1s");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    client.create_stream(NewStream::new(STREAM).partitions(PARTITIONS)).await.unwrap();
    let harvest = Arc::new(Mutex::new(Harvest::default()));
    let all_in = async |count: usize| {
        let mut looks = tokio::time::interval(std::time::Duration::from_millis(10));
        let all = async {
            while harvest.lock().known.len() < count {
                looks.tick().await;
            }
        };
        within("every reading is processed", all).await;
    };

    let ends = [End::Leaves, End::Dies, End::Leaves, End::Leaves];
    let mut done = 0;
    let mut members = Vec::new();
    for _ in 0..3 {
        members.push(Member::start(&client, &harvest).await);
    }
    for (leg, end) in ends.into_iter().enumerate() {
        // A part of each airport's readings, so that every partition that a member leaves behind has some to read.
        for readings in expected.values() {
            let part = readings.chunks(readings.len().div_ceil(ends.len())).nth(leg).unwrap_or_default();
            publish(&client, part).await;
            done += part.len();
        }
        all_in(done).await;
        members.remove(0).end(end).await;
        members.push(Member::start(&client, &harvest).await);
    }
    for member in members {
        member.end(End::Leaves).await;
    }

    let harvest = harvest.lock();
    assert!(harvest.by_airport == expected, "each airport's readings come in their order");
    let committed: u64 = harvest.committed.values().sum();
    assert_eq!(committed, known.len() as u64, "everything is committed in the end");
}
