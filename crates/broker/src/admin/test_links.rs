//! Metadata with broken links, for tests.

use liftbridge_metadata_raft::{
    BrokerLife, ClusterState, Command, CreateStream, LogIndex, NETWORK_LEVEL, Partition, RegisterBroker, ReplicaCount,
    ReportUnreachable,
};
use liftbridge_types::{BrokerId, SettingOverrides, StreamName, Subject, Timestamp};

/// Three servers with one partition, of the stream `orders`.
pub(super) struct LinkedCluster {
    pub(super) state: ClusterState,
    index: u64,
}

impl LinkedCluster {
    pub(super) fn new() -> Self {
        let mut cluster = Self { state: ClusterState::founded_at("c".to_owned(), NETWORK_LEVEL), index: 0 };
        for id in ["a", "b", "c"].map(|id| BrokerId::new(id).unwrap()) {
            cluster.apply(Command::RegisterBroker(RegisterBroker { id, host: "h".to_owned(), port: 1, member: None }));
        }
        cluster.apply(Command::CreateStream(CreateStream {
            name: StreamName::new("orders").unwrap(),
            subject: Subject::new("orders").unwrap(),
            group: None,
            partitions: 1,
            replicas: ReplicaCount::Exactly(3),
            overrides: SettingOverrides::default(),
            at: Timestamp::from_nanos(1),
        }));
        cluster
    }

    pub(super) fn partition(&self) -> &Partition {
        &self.state.streams().get("orders").unwrap().partitions[0]
    }

    /// The leader, and then its followers.
    pub(super) fn servers(&self) -> [BrokerId; 3] {
        let partition = self.partition();
        let mut ids = partition.replicas.to_vec();
        ids.sort_by_key(|id| partition.leader.as_ref() != Some(id));
        ids.try_into().unwrap()
    }

    pub(super) fn break_link(&mut self, from: &BrokerId, to: &BrokerId) {
        let brokers = self.state.brokers();
        let life = |id: &BrokerId| BrokerLife { id: id.clone(), incarnation: brokers.get(id).unwrap().incarnation };
        let unreachable = brokers.get(from).unwrap().unreachable.iter().chain([to]).map(life).collect();
        self.apply(Command::ReportUnreachable(ReportUnreachable { broker: life(from), unreachable }));
    }

    fn apply(&mut self, command: Command) {
        self.index += 1;
        self.state.apply(LogIndex::new(self.index), command).unwrap();
    }
}
