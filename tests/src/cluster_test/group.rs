//! A consumer group that reads all messages during the whole run, while its members join, leave and die. It notes
//! the messages that the members processed, and the cluster's answers about the group. `checker` has the rules for
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_client::{Client, Consumer, ConsumerError, ConsumerOptions, PartitionId};
use liftbridge_dice::Dice;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Failure;
use super::ledger::Told;
use super::workload::{Load, RETRY_EVERY, every};

const GROUP: &str = "cluster-test";
const MEMBERS: u64 = 3;
const COMMIT_EVERY: Duration = Duration::from_millis(500);
/// The shortest stay of a member, and how much longer it may be, in seconds.
const STAY_MIN: u64 = 5;
const STAY_SPREAD: u64 = 20;
/// How often the cluster is asked about the group.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// How long members may take to process the remaining messages after the load has ended and the cluster is whole.
const REST_MAX: Duration = Duration::from_secs(60);

/// The partitions of each member.
pub(super) type Assigned = BTreeMap<String, Vec<String>>;

/// What the group did.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupWork {
    /// The offsets that were processed, by partition.
    pub(super) processed: Vec<BTreeSet<u64>>,
    /// Every position that the cluster reported, in order, by partition. A repeated position is noted once.
    pub(super) positions: Vec<Vec<u64>>,
    /// All assignments that the cluster reported for each epoch. There should be one.
    pub(super) assigned: BTreeMap<u64, BTreeSet<Assigned>>,
}

/// A running group.
#[derive(Debug)]
pub(super) struct Group {
    work: Arc<Mutex<GroupWork>>,
    end: watch::Sender<bool>,
    members: JoinSet<()>,
    watchers: JoinSet<()>,
}

impl Group {
    /// Starts the members, and the tasks that ask the cluster about the group.
    pub(super) fn start(client: &Client, load: &Load) -> Self {
        let count = usize::try_from(load.partitions).expect("there are few partitions");
        let nothing = GroupWork {
            processed: vec![BTreeSet::new(); count],
            positions: vec![Vec::new(); count],
            assigned: BTreeMap::new(),
        };
        let (work, (end, over)) = (Arc::new(Mutex::new(nothing)), watch::channel(false));
        let (mut members, mut watchers) = (JoinSet::new(), JoinSet::new());
        for number in 0..MEMBERS {
            let member =
                Member { client: client.clone(), load: load.clone(), work: Arc::clone(&work), over: over.clone() };
            members.spawn(member.come_and_go(Dice::new(load.seed ^ number.wrapping_add(1))));
        }
        watchers.spawn(watch_positions(client.clone(), load.clone(), Arc::clone(&work)));
        watchers.spawn(watch_assignment(client.clone(), load.clone(), Arc::clone(&work)));
        Self { work, end, members, watchers }
    }

    /// Gives the members some time to process the remaining acknowledged messages, and ends them. Returns what the
    /// group did.
    pub(super) async fn finish(mut self, told: &Told) -> Result<GroupWork, Failure> {
        let until = Instant::now() + REST_MAX;
        let mut looks = every(ASK_EVERY);
        while self.work.lock().unprocessed(told).next().is_some() && Instant::now() < until {
            looks.tick().await;
        }
        self.end.send_replace(true);
        let ended = tokio::time::timeout(REST_MAX, async { while self.members.join_next().await.is_some() {} }).await;
        ended.map_err(|_| Failure(format!("a member of the group hangs: it has not ended within {REST_MAX:?}")))?;
        self.watchers.shutdown().await;
        Ok(std::mem::take(&mut *self.work.lock()))
    }
}

impl GroupWork {
    /// The acknowledged messages that no member has processed, as partition and offset.
    pub(super) fn unprocessed(&self, told: &Told) -> impl Iterator<Item = (usize, u64)> {
        let partitions = self.processed.iter().zip(&told.acked).enumerate();
        partitions.flat_map(|(partition, (processed, acked))| {
            let missing = acked.iter().map(|acked| acked.offset).filter(|offset| !processed.contains(offset));
            missing.map(move |offset| (partition, offset))
        })
    }
}

struct Member {
    client: Client,
    load: Load,
    work: Arc<Mutex<GroupWork>>,
    over: watch::Receiver<bool>,
}

impl Member {
    /// Joins the group for a while, leaves it or just ends, and joins again under another name. After the load has
    /// ended, the member stays.
    async fn come_and_go(mut self, mut dice: Dice) {
        let options = ConsumerOptions::new([self.load.stream.clone()]).commit_every(COMMIT_EVERY);
        let mut trying = every(RETRY_EVERY);
        while !*self.over.borrow() {
            trying.tick().await;
            let mut consumer = match self.client.join_group(GROUP, options.clone()).await {
                Ok(consumer) => consumer,
                Err(error) => {
                    self.load.ledger.failed(reason(&error));
                    continue;
                }
            };
            let stays = Duration::from_secs(STAY_MIN + dice.below(STAY_SPREAD));
            self.work(&mut consumer, Instant::now() + stays).await;
            if dice.percent(50)
                && let Err(error) = consumer.close().await
            {
                self.load.ledger.failed(reason(&error));
            }
        }
    }

    async fn work(&mut self, consumer: &mut Consumer, until: Instant) {
        let mut load_over = self.load.over.clone();
        let goes = async move {
            tokio::time::sleep_until(until).await;
            // After the load has ended, the members stay to process the remaining messages.
            if *load_over.borrow_and_update() {
                std::future::pending::<()>().await;
            }
        };
        tokio::pin!(goes);
        loop {
            let next = tokio::select! {
                next = consumer.next() => next,
                () = &mut goes => return,
                _ = self.over.wait_for(|over| *over) => return,
            };
            match next {
                Ok(message) => {
                    let partition = usize::try_from(message.partition.get()).expect("partition numbers are small");
                    self.work.lock().processed[partition].insert(message.offset.get());
                }
                Err(error) => self.load.ledger.failed(reason(&error)),
            }
        }
    }
}

/// The operation in which a member failed.
fn reason(error: &ConsumerError) -> &'static str {
    match error {
        ConsumerError::Join(_) => "member: could not join",
        ConsumerError::Leave(_) => "member: could not leave",
        ConsumerError::Read { .. } => "member: could not read",
        ConsumerError::Commit { .. } => "member: could not commit",
    }
}

/// Keeps asking for the group's positions.
async fn watch_positions(client: Client, load: Load, work: Arc<Mutex<GroupWork>>) {
    let mut asking = every(ASK_EVERY);
    loop {
        asking.tick().await;
        for partition in (0..load.partitions).filter_map(PartitionId::new) {
            let Ok(Some(position)) = client.fetch_group_position(GROUP, &load.stream, partition).await else {
                continue;
            };
            let index = usize::try_from(partition.get()).expect("partition numbers are small");
            let told = &mut work.lock().positions[index];
            if told.last() != Some(&position.get()) {
                told.push(position.get());
            }
        }
    }
}

/// Keeps asking for the group's assignment.
async fn watch_assignment(client: Client, load: Load, work: Arc<Mutex<GroupWork>>) {
    let mut asking = every(ASK_EVERY);
    loop {
        asking.tick().await;
        let (group, members) = match client.describe_group(GROUP).await {
            Ok(Some(described)) => described,
            Ok(None) => continue,
            Err(error) => {
                load.ledger.failed(&format!("group: {:?}", error.code));
                continue;
            }
        };
        let assigned = members.into_iter().map(|member| {
            (member.id, member.partitions.iter().map(|partition| partition.partition.to_string()).collect())
        });
        work.lock().assigned.entry(group.epoch).or_default().insert(assigned.collect());
    }
}
