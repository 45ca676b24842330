//! Measures what happens if one more consumer joins a large group: how long the group needs to settle, how many
//! partitions move to another consumer, and how much work the coordinating server has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use liftbridge_client::{Client, Consumer, ConsumerError, ConsumerEvent, ConsumerOptions, NewStream, PartitionId};
use tokio::runtime::Runtime;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::figures::{medians, to_f64};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const GROUP: &str = "crowd";
const STREAM: &str = "shared";
const MEMBERS: u32 = 100;
const PARTITIONS: u32 = 1000;
/// How often a member asks for its partitions if the server's timeout is the default of 15 s.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// How long a group may take to settle. After that the measurement fails.
const REST_MAX: Duration = Duration::from_secs(60);

/// The most rounds. Each round takes several heartbeats.
const ROUNDS_MAX: usize = 3;

/// The partitions that each member reads, as the members report them.
type Reading = BTreeMap<u32, BTreeSet<PartitionId>>;

/// Measures one more consumer that joins a hundred others, which share a thousand partitions.
///
/// # Errors
/// If the server does not start or refuses a request, or if the group does not settle.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let server = ServerProcess::liftbridged(directory.path())?;
    let runtime = Runtime::new()?;
    let mut crowd = runtime.block_on(Crowd::gather(&server))?;
    let [processor_ms, seconds, moved] =
        medians(scale.rounds.min(ROUNDS_MAX), || runtime.block_on(crowd.take_one_more_in(&server)))?;
    let one_more = |what: &str| format!("groups: one more than {MEMBERS} on {PARTITIONS} partitions, {what}");
    Ok(vec![
        Row::new(one_more("processor of its coordinator"), processor_ms, Unit::Milliseconds).bound(Bound::AtMost(10.0)),
        Row::new(one_more("until all is read, beside a heartbeat"), seconds, Unit::Seconds)
            .beside(HEARTBEAT.as_secs_f64())
            .bound(Bound::AtMost(2.0)),
        Row::new(one_more("partitions that change hands"), moved, Unit::Count).bound(Bound::AtMost(10.0)),
    ])
}

struct Crowd {
    client: Client,
    reading: Arc<watch::Sender<Reading>>,
    members: Vec<Member>,
    joined: u32,
}

struct Member {
    /// Dropping this value makes the member leave.
    stays: oneshot::Sender<()>,
    work: JoinHandle<Result<(), ConsumerError>>,
}

impl Crowd {
    /// Creates a hundred members that share all partitions.
    async fn gather(server: &ServerProcess) -> Result<Self, Failure> {
        let client = Client::builder([server.address().to_string()]).connect().await?;
        client.create_stream(NewStream::new(STREAM).partitions(PARTITIONS)).await?;
        let (reading, members) = (Arc::new(watch::Sender::default()), Vec::new());
        let mut crowd = Self { client, reading, members, joined: 0 };
        let joins = (0..MEMBERS).map(|_| crowd.client.join_group(GROUP, ConsumerOptions::new([STREAM])));
        for consumer in try_join_all(joins).await? {
            crowd.put_to_work(consumer);
        }
        crowd.rest().await?;
        Ok(crowd)
    }

    /// Lets one more consumer join. Returns the processor time of the server for the join in milliseconds, the
    /// seconds until every partition has exactly one reader again, and the number of partitions that moved.
    async fn take_one_more_in(&mut self, server: &ServerProcess) -> Result<[f64; 3], Failure> {
        let before = self.reading.borrow().clone();
        let (begun, busy) = (Instant::now(), server.processor_time()?);
        let consumer = self.client.join_group(GROUP, ConsumerOptions::new([STREAM])).await?;
        let busy = server.processor_time()?.saturating_sub(busy);
        self.put_to_work(consumer);
        self.rest().await?;
        let took = begun.elapsed();
        let is_new = |(member, read): (&u32, &BTreeSet<PartitionId>)| {
            before.get(member).map_or(read.len(), |known| read.difference(known).count())
        };
        let moved: usize = self.reading.borrow().iter().map(is_new).sum();
        // Another member leaves, so that each round begins with the same number.
        if let Some(Member { stays, work }) = self.members.pop() {
            drop(stays);
            work.await??;
            self.reading.send_modify(|reading| drop(reading.pop_last()));
            self.rest().await?;
        }
        Ok([busy.as_secs_f64() * 1e3, took.as_secs_f64(), to_f64(u64::try_from(moved)?)])
    }

    fn put_to_work(&mut self, consumer: Consumer) {
        self.reading.send_modify(|reading| drop(reading.insert(self.joined, BTreeSet::new())));
        let (stays, leaves) = oneshot::channel();
        let work = tokio::spawn(work(self.joined, consumer, Arc::clone(&self.reading), leaves));
        self.members.push(Member { stays, work });
        self.joined += 1;
    }

    /// Waits until every member reads some partitions, and every partition has exactly one reader.
    async fn rest(&self) -> Result<(), Failure> {
        let mut reading = self.reading.subscribe();
        let is_shared = |reading: &Reading| {
            let count: usize = reading.values().map(BTreeSet::len).sum();
            let read: BTreeSet<&PartitionId> = reading.values().flatten().collect();
            let all = usize::try_from(PARTITIONS).unwrap_or(usize::MAX);
            (count, read.len()) == (all, all) && reading.values().all(|read| !read.is_empty())
        };
        tokio::time::timeout(REST_MAX, reading.wait_for(is_shared))
            .await
            .map_err(|_| "the group does not settle")??;
        Ok(())
    }
}

/// Works as a member until `leaves` ends, and reports the partitions that it reads.
async fn work(
    number: u32,
    mut consumer: Consumer,
    reading: Arc<watch::Sender<Reading>>,
    mut leaves: oneshot::Receiver<()>,
) -> Result<(), ConsumerError> {
    loop {
        let event = tokio::select! {
            event = consumer.next_event() => event?,
            _ = &mut leaves => return consumer.close().await,
        };
        reading.send_modify(|reading| {
            let Some(read) = reading.get_mut(&number) else { return };
            match event {
                ConsumerEvent::Assigned(gained) => read.extend(gained.iter().map(|name| name.partition)),
                ConsumerEvent::Revoked(lost) => {
                    read.retain(|partition| lost.iter().all(|name| name.partition != *partition))
                }
                ConsumerEvent::Message(_) => {}
            }
        });
    }
}
