//! Several replicas of one partition, each on a server of its own. The test controls the network between them and
//! plays the controller.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::Volume;
use liftbridge_replication::{Assignment, BrokerLife, InSyncChange};
use liftbridge_types::{BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionEpoch};
use parking_lot::Mutex;

use crate::host_config::HostConfig;
use crate::links::{PartitionLinks, PartitionMessage};
use crate::partition::Partition;
use crate::partition_spec::PartitionSpec;
use crate::replica::{MetadataChange, MetadataRequests};
use crate::testing::{Node, PartitionTesting, spec};
use crate::turn::PeerEvent;

/// The messages under way, and the connections that are closed.
#[derive(Debug, Default)]
struct Network {
    under_way: Mutex<VecDeque<(usize, BrokerId, PartitionMessage)>>,
    closed: Mutex<Vec<(BrokerId, BrokerId)>>,
}

/// One broker's end of the network.
#[derive(Debug)]
struct TestPeers {
    number: usize,
    network: Arc<Network>,
}

impl PartitionLinks for TestPeers {
    fn send(&self, to: &BrokerId, message: PartitionMessage) {
        if self.is_linked(to) {
            self.network.under_way.lock().push_back((self.number, to.clone(), message));
        }
    }

    fn is_linked(&self, to: &BrokerId) -> bool {
        !self.network.closed.lock().contains(&(broker(self.number), to.clone()))
    }
}

/// The broker with this number.
pub(crate) fn broker(number: usize) -> BrokerId {
    BrokerId::new(&format!("b{number}")).unwrap()
}

/// Replicas 0, 1 and so on. Replica 0 leads at first, and all are in sync.
pub(crate) struct Replicas {
    volumes: Vec<Arc<dyn Volume>>,
    nodes: Vec<Node>,
    partitions: Vec<Option<Arc<Partition>>>,
    requests: Vec<MetadataRequests>,
    network: Arc<Network>,
    /// The index of the controller's last decision.
    index: u64,
    /// The incarnation of each broker.
    incarnations: Vec<BrokerIncarnation>,
    pub(crate) agreed: Assignment,
    change: fn(&mut HostConfig, &mut PartitionSpec),
}

impl Replicas {
    /// Starts as many replicas as there are volumes.
    pub(crate) async fn start(volumes: Vec<Arc<dyn Volume>>, change: fn(&mut HostConfig, &mut PartitionSpec)) -> Self {
        let lives = (0..volumes.len())
            .map(|number| BrokerLife { id: broker(number), incarnation: BrokerIncarnation::new(number as u64 + 1) });
        let agreed = Assignment {
            leader: Some(broker(0)),
            leader_epoch: LeaderEpoch::new(10),
            epoch: PartitionEpoch::new(10),
            replicas: lives.collect(),
            in_sync: (0..volumes.len()).map(broker).collect(),
            eligible: Vec::new(),
            in_sync_min: None,
            joined: Vec::new(),
            majority_of: volumes.len(),
            trimmed_to: Offset::ZERO,
            purged_to: Offset::ZERO,
            unclean_epoch: None,
            lost_end: Offset::ZERO,
            given_up_end: Offset::ZERO,
            tombstones_end: Offset::ZERO,
        };
        let mut replicas = Self {
            volumes: Vec::new(),
            nodes: Vec::new(),
            partitions: Vec::new(),
            requests: Vec::new(),
            network: Arc::default(),
            index: 10,
            incarnations: agreed.replicas.iter().map(|life| life.incarnation).collect(),
            agreed,
            change,
        };
        for volume in volumes {
            replicas.add(volume);
        }
        replicas.settle().await;
        replicas
    }

    fn add(&mut self, volume: Arc<dyn Volume>) {
        let number = self.nodes.len();
        let (node, partition, requests) = self.open(number, Arc::clone(&volume));
        self.volumes.push(volume);
        self.nodes.push(node);
        self.partitions.push(Some(partition));
        self.requests.push(requests);
    }

    fn open(&self, number: usize, volume: Arc<dyn Volume>) -> (Node, Arc<Partition>, MetadataRequests) {
        let mut spec = spec(0);
        spec.broker_id = broker(number);
        spec.incarnation = Some(self.incarnations[number]);
        spec.assignment = self.agreed.clone();
        let peers = Arc::new(TestPeers { number, network: Arc::clone(&self.network) });
        let node = Node::new(volume, |config| {
            config.links = peers;
            (self.change)(config, &mut spec);
        });
        let requests = node.host.take_requests().unwrap();
        let partition = node.host.open(spec);
        (node, partition, requests)
    }

    /// A replica's partition, which must be running.
    pub(crate) fn partition(&self, number: usize) -> &Arc<Partition> {
        self.partitions[number].as_ref().unwrap()
    }

    /// The end of a replica's log, and its high watermark.
    pub(crate) fn ends(&self, number: usize) -> (u64, u64) {
        let status = self.partition(number).status();
        (status.high_watermark.get(), status.log_end.get())
    }

    /// The bytes of a replica's log below its high watermark.
    pub(crate) fn committed_bytes(&self, number: usize) -> Vec<Bytes> {
        let (seen, view) = self.partition(number).published_state().view();
        let mut reader = view.unwrap().reader(Offset::ZERO);
        let mut batches = Vec::new();
        while reader.next_offset() < seen.high_watermark {
            let read = reader.read(seen.high_watermark, 1 << 20).unwrap();
            batches.extend(read.iter().map(|batch| batch.bytes().clone()));
        }
        batches
    }

    /// Delivers messages until no replica sends any more.
    pub(crate) async fn settle(&self) {
        let mut rounds = 0;
        loop {
            for partition in self.partitions.iter().flatten() {
                partition.settle().await;
            }
            let arriving = std::mem::take(&mut *self.network.under_way.lock());
            if arriving.is_empty() {
                return;
            }
            rounds += 1;
            assert!(rounds < 10_000, "they talk without end: {arriving:?}");
            for (from, to, message) in arriving {
                let number: usize = to.as_str()[1..].parse().unwrap();
                if let Some(partition) = &self.partitions[number] {
                    partition.hear(PeerEvent::Message { from: broker(from), message: message.message });
                }
            }
        }
    }

    /// The messages that are under way to a replica.
    pub(crate) fn under_way_to(&self, number: usize) -> Vec<PartitionMessage> {
        let under_way = self.network.under_way.lock();
        under_way.iter().filter(|(_, to, _)| *to == broker(number)).map(|(.., message)| message.clone()).collect()
    }

    /// Drops all messages under way.
    pub(crate) async fn lose_messages(&self) {
        for partition in self.partitions.iter().flatten() {
            partition.settle().await;
        }
        self.network.under_way.lock().clear();
    }

    /// Moves the clock of every server, and delivers messages.
    pub(crate) async fn advance(&self, time: Duration) {
        for node in &self.nodes {
            node.advance(time);
        }
        self.settle().await;
    }

    /// Opens or closes the connection between two replicas, in both directions.
    pub(crate) async fn link(&self, one: usize, other: usize, is_up: bool) {
        for (from, to) in [(one, other), (other, one)] {
            self.network.closed.lock().retain(|closed| *closed != (broker(from), broker(to)));
            if !is_up {
                self.network.closed.lock().push((broker(from), broker(to)));
            }
            if let Some(partition) = &self.partitions[from] {
                partition.hear(PeerEvent::Link { to: broker(to), is_up });
            }
        }
        self.settle().await;
    }

    /// Cuts a replica off from all others, or brings it back.
    pub(crate) async fn cut_off(&self, number: usize, is_cut: bool) {
        for other in (0..self.nodes.len()).filter(|other| *other != number) {
            self.link(number, other, !is_cut).await;
        }
    }

    /// The assignment as the controller has it now.
    pub(crate) fn agreed(&self) -> &Assignment {
        &self.agreed
    }

    /// The controller changes the assignment. Only the replicas in `who_hears` learn of it.
    pub(crate) async fn agree(&mut self, change: impl FnOnce(&mut Assignment), who_hears: &[usize]) {
        self.index += 1;
        let leader = self.agreed.leader.clone();
        change(&mut self.agreed);
        self.agreed.epoch = PartitionEpoch::new(self.index);
        if self.agreed.leader != leader {
            self.agreed.leader_epoch = LeaderEpoch::new(self.index);
        }
        for number in who_hears {
            if let Some(partition) = &self.partitions[*number] {
                partition.set_assignment(self.agreed.clone(), Some(self.incarnations[*number])).await;
            }
        }
        self.settle().await;
    }

    /// The controller makes another replica the leader. Only the replicas in `who_hears` learn of it.
    pub(crate) async fn elect(&mut self, leader: usize, in_sync: &[usize], who_hears: &[usize]) {
        let in_sync = in_sync.iter().map(|number| broker(*number)).collect();
        let change = move |agreed: &mut Assignment| {
            agreed.leader = Some(broker(leader));
            agreed.in_sync = in_sync;
        };
        self.agree(change, who_hears).await;
    }

    /// The metadata changes that a replica has asked for since the last call.
    pub(crate) fn requests_of(&mut self, number: usize) -> Vec<MetadataChange> {
        self.requests[number].take(usize::MAX).into_iter().map(|request| request.change).collect()
    }

    /// The last set of in-sync replicas, by number, that a leader has asked for since the last call.
    pub(crate) fn asked_in_sync(&mut self, number: usize) -> Option<Vec<usize>> {
        let asked = |change: &MetadataChange| match change {
            MetadataChange::ChangeInSync(InSyncChange { in_sync, .. }) => {
                Some(in_sync.iter().map(|life| life.id.as_str()[1..].parse().unwrap()).collect())
            }
            _ => None,
        };
        self.requests_of(number).iter().rev().find_map(asked)
    }

    /// Stops a replica's process, cleanly if `in_order`, and starts its next incarnation on the same volume.
    /// `between` may change the volume before that.
    pub(crate) async fn restart(&mut self, number: usize, in_order: bool, between: impl FnOnce(&dyn Volume)) {
        let partition = self.partitions[number].take().unwrap();
        if in_order {
            partition.shutdown().await;
        }
        self.nodes[number].host.stop(in_order);
        drop(partition);
        between(&*self.volumes[number]);
        self.index += 1;
        self.incarnations[number] = BrokerIncarnation::new(self.index);
        self.agreed.replicas[number].incarnation = self.incarnations[number];
        let (node, partition, requests) = self.open(number, Arc::clone(&self.volumes[number]));
        self.nodes[number] = node;
        self.partitions[number] = Some(partition);
        self.requests[number] = requests;
        let linked: Vec<usize> = (0..self.nodes.len()).filter(|other| self.is_linked(number, *other)).collect();
        for other in linked {
            self.link(number, other, true).await;
        }
    }

    fn is_linked(&self, one: usize, other: usize) -> bool {
        one != other && !self.network.closed.lock().contains(&(broker(one), broker(other)))
    }
}
