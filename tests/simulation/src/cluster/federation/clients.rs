//! Publishers and readers. They go to any cluster, so mirrors have to refuse them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_broker::{CursorName, KafkaMove, MoveKafkaGroup, PositionKind, Positions, SetCursor};
use liftbridge_proto::v1::LinkedStreamStatus;
use liftbridge_transactions::{Dialect, LastMessage, Outcome};
use liftbridge_types::{Offset, PartitionId, Sequence, Stamp, StreamId};
use tokio::sync::oneshot;

use super::{Federation, STREAM};
use crate::cluster::parcel::{Encoding, Parcel};
use crate::cluster::process::Client;
use crate::cluster::transactor::{Act, Acted};
use crate::cluster::words::{PartitionKey, Target, broker, key_of};

/// A group that works in the writer only, and one that also commits once in a mirror.
pub(super) const FOLLOWING_GROUP: &str = "following";
pub(super) const DIVERGING_GROUP: &str = "apart";

#[derive(Clone, Copy, Debug)]
pub(super) struct Published {
    pub(super) site: usize,
    pub(super) partition: u32,
    /// Whether it is in a transaction that will not commit.
    pub(super) will_abort: bool,
    /// The last message of its key that its cluster had before.
    pub(super) has_read: Option<u64>,
}

/// What clients were told.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) lines: Vec<String>,
    pub(super) acked: BTreeSet<u64>,
    pub(super) status: BTreeMap<usize, Vec<LinkedStreamStatus>>,
    /// How many commands of the operator have succeeded.
    pub(super) done_count: u64,
    /// The highest position that any client has asked for.
    pub(super) position_max: Offset,
    /// The position that [`DIVERGING_GROUP`] has committed in a mirror. `None` while that is not confirmed.
    pub(super) mirror_commits: BTreeMap<(usize, Option<StreamId>, PositionKind), Option<Offset>>,
    /// The positions that the servers of each cluster keep.
    pub(super) positions: BTreeMap<(usize, u64), Vec<Positions>>,
}

pub(super) fn key_of_message(number: u64) -> u8 {
    key_of(&number.to_be_bytes())
}

impl Federation {
    pub(super) fn message(&self, number: u64) -> Published {
        self.published[usize::try_from(number).expect("there are few")]
    }

    /// Mostly a writer.
    fn some_writer(&mut self) -> usize {
        let writers = Vec::from_iter(self.sites.iter().filter(|site| site.is_writer()).map(|site| site.index));
        if writers.is_empty() || self.dice.percent(15) {
            return self.dice.index(self.sites.len());
        }
        writers[self.dice.index(writers.len())]
    }

    fn new_parcel(&mut self, site: usize, partition: u32, will_abort: bool) -> Parcel {
        let numbers = self.published.len() as u64..=self.published.len() as u64 + self.dice.below(4);
        for number in numbers.clone() {
            let known = self.ledger.history(&self.sites[site], STREAM, partition).messages.values();
            let has_read = known.map(|it| it.number).rfind(|it| key_of_message(*it) == key_of_message(number));
            self.published.push(Published { site, partition, will_abort, has_read });
        }
        Parcel::new(numbers.map(|number| ([&number.to_be_bytes()[..], &[b'.'; 40]].concat(), None)).collect())
    }

    pub(super) fn publish(&mut self, is_transaction: bool) -> String {
        let site = self.some_writer();
        let partition = u32::from(self.dice.percent(50)) % self.plan.partitions;
        let id = PartitionId::new(partition).expect("it is small");
        let Some(stream) = self.sites[site].stream().cloned() else { return "no stream".to_owned() };
        let leads = |number: &u64| stream.partition(id).is_some_and(|it| it.leader == Some(broker(*number)));
        let server = self.sites[site].servers.keys().copied().find(leads).unwrap_or(1);
        // A coordinator without syncs can forget that it has aborted one.
        let is_transaction = is_transaction && !self.sites[site].servers[&server].settings.is_lossy();
        let outcome = is_transaction.then(|| if self.dice.percent(60) { Outcome::Commit } else { Outcome::Abort });
        let mut parcel = self.new_parcel(site, partition, outcome == Some(Outcome::Abort));
        if self.dice.percent(30) {
            parcel.encoding = Encoding::Batch(["none", "lz4"][self.dice.index(2)].parse().expect("a codec"));
        }
        let numbers = parcel.number()..parcel.number() + u64::from(parcel.count());
        let reports = Arc::clone(&self.reports);
        let told = format!("publish {numbers:?} in site {site}, partition {partition}, {outcome:?}");
        let target = Target { name: stream.name.clone(), key: PartitionKey { stream: stream.id, partition: id } };
        let dialect = [Dialect::Native, Dialect::Kafka2][self.dice.index(2)];
        let length = Duration::from_millis(self.dice.below(4000) >> self.dice.below(6));
        let (hold, pause) = oneshot::channel();
        self.pauses.extend(is_transaction.then_some((self.now + length, hold)));
        self.sites[site].serve(server, |client| async move {
            let is_acked = match outcome {
                Some(outcome) => {
                    transact(&client, dialect, target, parcel, pause, outcome).await == Some(Outcome::Commit)
                }
                None => client.write(dialect, &target, &parcel).await.is_ok(),
            };
            reports.lock().acked.extend(numbers.filter(|_| is_acked));
        });
        told
    }

    /// Commits a position in partition 0.
    pub(super) fn commit_position(&mut self) -> String {
        let site = self.dice.index(self.sites.len());
        let kind = [PositionKind::Cursor, PositionKind::Kafka][self.dice.index(2)];
        let Some(offset) =
            self.ledger.history(&self.sites[site], STREAM, 0).messages.keys().nth_back(self.dice.index(3)).copied()
        else {
            return "no message".to_owned();
        };
        let place = (site, self.sites[site].stream().map(|stream| stream.id), kind);
        let is_writer = self.sites[site].is_writer();
        let mut reports = self.reports.lock();
        if !is_writer && (reports.mirror_commits.contains_key(&place) || self.dice.percent(80)) {
            return "no position".to_owned();
        }
        reports.mirror_commits.extend((!is_writer).then_some((place, None)));
        reports.position_max = reports.position_max.max(offset);
        drop(reports);
        let group = if is_writer && self.dice.percent(50) { FOLLOWING_GROUP } else { DIVERGING_GROUP };
        let reports = Arc::clone(&self.reports);
        self.serve(site, |client| async move {
            if commit(&client, kind, group, offset).await && !is_writer {
                reports.lock().mirror_commits.insert(place, Some(offset));
            }
        });
        format!("commit {kind:?} `{group}` at {offset} in site {site}")
    }

    /// Asks all servers for their positions, and each cluster for the status of its links.
    pub(super) fn poll_status(&mut self) {
        for site in 0..self.sites.len() {
            for server in self.sites[site].servers.keys().copied() {
                let reports = Arc::clone(&self.reports);
                self.sites[site].serve(server, |client| async move {
                    let kept = client.broker.links().local_positions(&[STREAM.to_owned()].into()).await;
                    reports.lock().positions.insert((site, server), kept.groups);
                });
            }
            let reports = Arc::clone(&self.reports);
            self.serve(site, |client| async move {
                let status = client.links.status().await;
                reports.lock().status.insert(site, status);
            });
        }
    }
}

/// Returns the outcome if it was confirmed.
async fn transact(
    client: &Client,
    dialect: Dialect,
    target: Target,
    mut parcel: Parcel,
    pause: oneshot::Receiver<()>,
    outcome: Outcome,
) -> Option<Outcome> {
    let Acted::Opened(producer) = client.act(dialect, None, Act::Open { timeout: Duration::from_secs(3) }).await else {
        return None;
    };
    parcel.stamp = Some(Stamp::new(producer.id, producer.epoch, Sequence::default()));
    let sequence = Sequence::default().plus(parcel.count()).previous();
    let last = LastMessage { stream: STREAM.to_owned(), partition: target.key.partition, sequence };
    matches!(client.act(dialect, Some(producer), Act::Write(target, parcel)).await, Acted::Stored).then_some(())?;
    let _ = pause.await;
    let end = Act::End(outcome, Vec::from_iter((dialect == Dialect::Native).then_some(last)));
    matches!(client.act(dialect, Some(producer), end).await, Acted::Ended(_)).then_some(outcome)
}

async fn commit(client: &Client, kind: PositionKind, group: &str, offset: Offset) -> bool {
    let group = group.to_owned();
    let stream = STREAM.to_owned();
    if kind == PositionKind::Kafka {
        let moves = vec![KafkaMove { stream, partition: 0, offset: Some(offset) }];
        return client.broker.kafka().move_group(Authorized::internal(MoveKafkaGroup { group, moves })).await.is_ok();
    }
    let name = CursorName { cursor: group, stream, partition: 0 };
    let position = offset.get().cast_signed();
    let set = SetCursor {
        name,
        position,
        stream: None,
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    client.broker.cursors().set_cursor(client.admit(set)).await.is_ok()
}
