//! A job that copies one stream into another with transactions. It has its own streams, so its cost does not grow with
//! the other load. `checker` has the rules for it.
//!
//! The [`MessageId`] of an output names its origin: `publisher` and `sequence` are the partition and the offset of the
//! input, and `attempt` is the number of the transaction.

mod member;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_client::{AckPolicy, Client, Offset, Outgoing, PartitionId};
use liftbridge_dice::Dice;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::member::Member;
use super::Failure;
use super::checker::Copy;
use super::message_id::MessageId;
use super::nodes::Nodes;
use super::plan::Storage;
use super::read_back::{Record, read_copies};
use super::readers::Readers;
use super::run::create_stream;
use super::workload::{Load, every, reason};
use crate::api::wire;

const INPUT: &str = "job-input";
const OUTPUT: &str = "job-output";
const PARTITIONS: u32 = 3;
const NAMES: [&str; 2] = ["job-1", "job-2"];
/// Each partition of the input gets so many messages at a time, and so often.
const BURST: usize = 3;
const BURST_EVERY: Duration = Duration::from_millis(150);
/// How long the job may take for the remaining inputs, after the load has ended and the cluster is whole.
const REST_MAX: Duration = Duration::from_secs(90);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The place of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Input {
    pub(super) partition: u16,
    pub(super) offset: u32,
}

/// What the job was told, and what its readers got.
#[derive(Debug, Default)]
pub(super) struct JobWork {
    pub(super) acked: BTreeSet<Input>,
    /// The outputs of the transactions whose outcome a member has heard.
    pub(super) committed: BTreeSet<MessageId>,
    pub(super) aborted: BTreeSet<MessageId>,
    /// The outputs that readers got during the run, by partition.
    pub(super) seen: Vec<Vec<Record>>,
    /// The outputs that the replicas deliver at the end, by partition.
    pub(super) copies: Vec<Vec<Copy>>,
    pub(super) counts: JobCounts,
    pub(super) last_transaction: u16,
    pub(super) last_commit: Duration,
}

/// The figures for the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct JobCounts {
    pub(super) copied: u64,
    pub(super) commits: u64,
    pub(super) aborts: u64,
    pub(super) processes: u64,
    /// The longest time without a commit.
    pub(super) silence: Duration,
}

/// A running job.
#[derive(Debug)]
pub(super) struct CopyJob {
    client: Client,
    work: Arc<Mutex<JobWork>>,
    readers: Readers,
    feeders: JoinSet<()>,
    members: JoinSet<()>,
}

impl CopyJob {
    /// Creates the streams, and starts their publishers, the members and the readers.
    pub(super) async fn start(nodes: &Nodes, storage: Storage, load: &Load) -> Result<Self, Failure> {
        let outside = create_stream(nodes, Storage::Local, INPUT, PARTITIONS).await?;
        let client = create_stream(nodes, storage, OUTPUT, PARTITIONS).await?;
        let (work, mut dice) = (Arc::default(), Dice::new(load.seed));
        let readers = Readers::start(&outside, &Load { stream: OUTPUT.into(), partitions: PARTITIONS, ..load.clone() });
        let feeder = |partition| feed(outside.clone(), load.clone(), partition, Arc::clone(&work));
        let feeders = (0..PARTITIONS).filter_map(PartitionId::new).map(feeder).collect();
        let member = |name| Member { name, client: client.clone(), load: load.clone(), work: Arc::clone(&work) };
        let members = NAMES.into_iter().map(|name| member(name).come_and_go(Dice::new(dice.number()))).collect();
        Ok(Self { client, work, readers, feeders, members })
    }

    /// Gives the job some time for the remaining inputs, ends it, and reads the output from all replicas.
    pub(super) async fn finish(mut self, nodes: &Nodes) -> Result<JobWork, Failure> {
        let (until, mut looks) = (Instant::now() + REST_MAX, every(LOOK_EVERY));
        self.feeders.shutdown().await;
        while !self.work.lock().uncopied(&self.readers.seen()).is_empty() && Instant::now() < until {
            looks.tick().await;
        }
        self.members.shutdown().await;
        // An open transaction would hide the outputs behind it.
        for name in NAMES {
            self.client.transactional(name).open().await.map_err(|error| Failure::new(name, error))?;
        }
        let mut work = std::mem::take(&mut *self.work.lock());
        let identify = |message: &wire::Message| MessageId::of(&message.key, &message.value);
        // The last markers may still be on their way to a replica or a reader.
        loop {
            let read = read_copies(nodes, OUTPUT, &identify).await.map(|copies| work.copies = copies);
            work.seen = self.readers.seen();
            let mut partitions = work.copies.iter().zip(&work.seen);
            let agree = partitions.all(|(copies, seen)| copies.iter().all(|copy| copy.records.len() == seen.len()));
            if (read.is_ok() && agree && work.unseen_commits().is_empty()) || Instant::now() >= until {
                return read.map(|()| work);
            }
            looks.tick().await;
        }
    }
}

impl JobWork {
    /// The acknowledged inputs that have none of these outputs.
    pub(super) fn uncopied(&self, outputs: &[Vec<Record>]) -> BTreeSet<Input> {
        &self.acked - &outputs.iter().flatten().filter_map(|record| record.id).map(Input::of).collect()
    }

    /// The committed outputs that no reader got.
    pub(super) fn unseen_commits(&self) -> BTreeSet<MessageId> {
        &self.committed - &self.seen.iter().flatten().filter_map(|record| record.id).collect()
    }
}

impl Input {
    fn at(partition: PartitionId, offset: Offset) -> Self {
        Self {
            partition: partition.get().try_into().expect("there are few partitions"),
            offset: offset.get().try_into().expect("no run has so many inputs"),
        }
    }

    pub(super) fn of(output: MessageId) -> Self {
        Self { partition: output.publisher, offset: output.sequence }
    }

    pub(super) fn output(self, transaction: u16) -> MessageId {
        MessageId { publisher: self.partition, sequence: self.offset, attempt: transaction }
    }
}

async fn feed(client: Client, load: Load, partition: PartitionId, work: Arc<Mutex<JobWork>>) {
    let mut pause = every(BURST_EVERY);
    while !load.is_over() {
        let publish = |_| client.publish(INPUT, Outgoing::new("input").partition(partition).ack(AckPolicy::All));
        for answer in join_all((0..BURST).map(publish)).await {
            match answer {
                Ok(ack) => work.lock().acked.extend(ack.map(|ack| Input::at(partition, ack.offset))),
                Err(error) => load.ledger.failed(&format!("input of the job, {}", reason(&error))),
            }
        }
        pause.tick().await;
    }
}
