//! What consumers do in a round: they read a stream from its start, work on a queue, or keep their positions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use liftbridge_client::{Offset, PartitionId, Start, Subscribe};
use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_kafka_codec::messages::{fetch, find_coordinator, offset_commit};
use liftbridge_tests::misbehaving::{HttpLink, KafkaLink, Listeners, Protocol};

use super::{Build, UNARY_CALLS};
use crate::Failure;
use crate::grpc::connection::READ;
use crate::grpc::subscribe::subscribe;
use crate::queues::{QUEUE, Retries, changes, settle};

/// The messages in the stream. No round reads more.
pub(super) const STORED: u64 = 600_000;
const FETCH_BYTES: i32 = 1024 * 1024;
/// How long a group waits for its coordinator to be loaded.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);

/// A server does not store a position that it has already.
static NEXT_POSITION: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, Debug)]
pub(super) enum Consuming {
    Subscription,
    Batches,
    Queue,
    HttpPages,
    KafkaFetches,
    SetCursors,
    FetchCursors,
    KafkaCommits,
}

impl Build {
    /// Handles about `count` messages or positions, and returns their number.
    pub(super) async fn consume(&self, way: Consuming, listeners: &Listeners, count: u64) -> Result<u64, Failure> {
        let (count, each) = (count.min(STORED), count.div_ceil(UNARY_CALLS));
        let names = (0..UNARY_CALLS).map(|number| format!("consumer-{number}"));
        let done = match way {
            Consuming::Subscription => {
                return tokio::spawn(subscribe(self.connection.clone(), count)).await?.map(|()| count);
            }
            Consuming::Batches => return self.read_batches(count).await,
            Consuming::Queue => return self.work_on_queue(count).await,
            Consuming::HttpPages => return read_pages(listeners, count).await,
            Consuming::KafkaFetches => return fetch_by_kafka(listeners, count).await,
            Consuming::SetCursors => try_join_all(names.map(|name| self.set_cursor(name, each))).await,
            Consuming::FetchCursors => try_join_all(names.map(|name| self.fetch_cursor(name, each))).await,
            Consuming::KafkaCommits => try_join_all(names.map(|name| commit_by_kafka(listeners, name, each))).await,
        };
        done.map(|_| each * UNARY_CALLS)
    }

    async fn read_batches(&self, count: u64) -> Result<u64, Failure> {
        let mut reader = self.client.read(Subscribe::new(READ).start(Start::Earliest)).await?;
        let mut read = 0;
        while read < count {
            read += reader.next().await.ok_or("the server has ended the read")??.records().count() as u64;
        }
        Ok(read)
    }

    async fn work_on_queue(&self, count: u64) -> Result<u64, Failure> {
        self.client.create_queue(QUEUE, changes(READ)).await?;
        tokio::spawn(settle(self.client.clone(), count, Retries::None)).await??;
        self.client.delete_queue(QUEUE).await?;
        Ok(count)
    }

    async fn set_cursor(&self, cursor: String, times: u64) -> Result<(), Failure> {
        for _ in 0..times {
            let position = Offset::new(NEXT_POSITION.fetch_add(1, Ordering::Relaxed));
            self.client.set_cursor(&cursor, READ, PartitionId::default(), position).await?;
        }
        Ok(())
    }

    async fn fetch_cursor(&self, cursor: String, times: u64) -> Result<(), Failure> {
        for _ in 0..times {
            self.client.fetch_cursor(&cursor, READ, PartitionId::default()).await?.ok_or("a cursor is missing")?;
        }
        Ok(())
    }
}

async fn read_pages(listeners: &Listeners, count: u64) -> Result<u64, Failure> {
    let mut link = HttpLink::open(listeners, Protocol::Http1, None).await?;
    let mut next = 0;
    while next < count {
        let page = link.get(&format!("/v1/streams/{READ}/messages?partition=0&from={next}&limit=1000")).await?;
        next += page["messages"].as_array().filter(|it| !it.is_empty()).ok_or("a page is empty")?.len() as u64;
    }
    Ok(next)
}

async fn fetch_by_kafka(listeners: &Listeners, count: u64) -> Result<u64, Failure> {
    let mut link = KafkaLink::open(listeners, None).await?;
    let mut fetch_offset = 0;
    while fetch_offset < count.cast_signed() {
        let partitions =
            vec![fetch::FetchPartition { fetch_offset, partition_max_bytes: FETCH_BYTES, ..Default::default() }];
        let topics = vec![fetch::FetchTopic { topic: READ.to_owned(), partitions, ..Default::default() }];
        let mut answer = link.call(&fetch::Request { topics, ..Default::default() }).await?;
        let partition = answer.responses.pop().and_then(|mut it| it.partitions.pop()).ok_or("no partition")?;
        partition.error_code.check().map_err(|code| format!("`Fetch`: {code}"))?;
        let mut batches = partition.records.into_bytes();
        while !batches.is_empty() {
            fetch_offset = KafkaBatch::take_from(&mut batches)?.end_offset();
        }
    }
    Ok(fetch_offset.cast_unsigned())
}

async fn commit_by_kafka(listeners: &Listeners, group_id: String, times: u64) -> Result<(), Failure> {
    let mut link = KafkaLink::open(listeners, None).await?;
    let (began, mut committed) = (Instant::now(), 0);
    while committed < times {
        let committed_offset = NEXT_POSITION.fetch_add(1, Ordering::Relaxed).cast_signed();
        let partitions = vec![offset_commit::OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let topic = offset_commit::OffsetCommitRequestTopic { name: READ.to_owned(), partitions, ..Default::default() };
        let request = offset_commit::Request { group_id: group_id.clone(), topics: vec![topic], ..Default::default() };
        let answer = link.call(&request).await?;
        match answer.topics.first().and_then(|it| it.partitions.first()).ok_or("no partition")?.error_code.check() {
            Ok(()) => committed += 1,
            // The first search for a coordinator creates the stream of the groups.
            Err(_) if committed == 0 && began.elapsed() < COORDINATOR_TIMEOUT => {
                let coordinator_keys = vec![group_id.clone()];
                link.call(&find_coordinator::Request { coordinator_keys, ..Default::default() }).await?;
            }
            Err(code) => return Err(format!("`OffsetCommit`: {code}").into()),
        }
    }
    Ok(())
}
