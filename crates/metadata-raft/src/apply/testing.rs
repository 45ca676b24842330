//! A small cluster to apply commands to.

use liftbridge_types::BrokerId;

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{
    BALANCING_LEVEL, BrokerLife, ChangeInSync, Command, DrainBroker, MoveLeader, NETWORK_LEVEL, ReplicaCount,
    ReportUnreachable, SetDisk,
};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{Disk, Move, Partition};
use crate::test_commands::*;

/// The servers `1`, `2` and so on, which all send heartbeats, and the index of the last command.
pub(crate) struct Cluster {
    pub(crate) state: ClusterState,
    pub(crate) index: u64,
}

impl Cluster {
    pub(crate) fn of(servers: u64) -> Self {
        let mut cluster = Self { state: ClusterState::founded("test".to_owned()), index: 1 };
        cluster.done(start(1));
        for number in 2..=servers {
            cluster.index += 1;
            cluster.state.change_membership(added(number));
            cluster.done(start(number));
            cluster.unfence(&number.to_string());
        }
        cluster
    }

    /// A new cluster that queues its moves. Each letter is the rack of one server, and `-` stands for none.
    pub(crate) fn in_racks(racks: &str) -> Self {
        let mut cluster = Self { state: ClusterState::founded_at("test".to_owned(), BALANCING_LEVEL), index: 1 };
        cluster.join(racks);
        cluster
    }

    /// Like [`Self::of`], but the servers can report their network links.
    pub(crate) fn with_links(servers: u64) -> Self {
        let mut cluster = Self::of(servers);
        cluster.state.feature_level = NETWORK_LEVEL;
        cluster
    }

    pub(crate) fn report_unreachable(&mut self, id: &str, others: &[&str]) {
        let unreachable = others.iter().map(|other| self.life(other)).collect();
        self.done(Command::ReportUnreachable(ReportUnreachable { broker: self.life(id), unreachable }));
    }

    pub(crate) fn join(&mut self, racks: &str) {
        for rack in racks.chars() {
            let mut number = 1;
            if self.state.brokers.count() > 0 {
                number = self.state.nodes.last_id().get() + 1;
                self.state.change_membership(added(number));
            }
            self.done(start_as(number, |member| member.rack = (rack != '-').then(|| rack.to_string())));
            self.unfence(&number.to_string());
        }
    }

    pub(crate) fn drain(&mut self, id: &str) {
        self.done(Command::DrainBroker(DrainBroker { id: broker(id), drained: true }));
    }

    pub(crate) fn set_disk(&mut self, id: &str, disk: Disk) {
        self.done(Command::SetDisk(SetDisk { broker: self.life(id), disk }));
    }

    /// Does what the leader of a moving partition does: it brings the live replicas in sync, and hands over.
    pub(crate) fn catch_up(&mut self, stream: &str, number: u32) {
        let replicas = self.partition(stream, number).replicas.clone();
        let live = Vec::from_iter(replicas.iter().filter(|id| self.state.brokers.is_serving(id)).map(BrokerId::as_str));
        self.done(Command::ChangeInSync(self.in_sync(stream, number, &live)));
        let ChangeInSync { partition, epoch, .. } = self.in_sync(stream, number, &[]);
        let to = broker(live[0]);
        if self.partition(stream, number).leader.as_ref() != Some(&to) {
            self.done(Command::MoveLeader(MoveLeader { partition, epoch, to, leaves: false }));
        }
    }

    /// Queues the moves, and lets all moves go as far as they can.
    pub(crate) fn carry_out(&mut self, moves: Vec<Move>) {
        self.done(Command::QueueMoves(moves));
        let mut before = None;
        while before.replace(self.state.moves().clone()).as_ref() != Some(self.state.moves()) {
            for name in Vec::from_iter(self.state.moves().running().map(|one| one.partition.clone())) {
                self.catch_up(name.stream.as_str(), name.partition.get());
            }
        }
    }

    pub(crate) fn apply(&mut self, command: Command) -> Result<Vec<ClusterEvent>, Rejection> {
        self.index += 1;
        self.state.apply(LogIndex::new(self.index), command)
    }

    #[track_caller]
    pub(crate) fn done(&mut self, command: Command) -> Vec<ClusterEvent> {
        self.apply(command).unwrap()
    }

    #[track_caller]
    pub(crate) fn create(&mut self, stream: &str, partitions: u32, replicas: u32) {
        self.done(create(stream, partitions, ReplicaCount::Exactly(replicas)));
    }

    /// Creates a stream with one partition in which a single in-sync replica may commit.
    #[track_caller]
    pub(crate) fn create_committing_alone(&mut self, stream: &str, replicas: u32) {
        let Command::CreateStream(mut command) = create(stream, 1, ReplicaCount::Exactly(replicas)) else {
            unreachable!("that is what it makes")
        };
        command.overrides.min_isr = Some(1);
        self.done(Command::CreateStream(command));
    }

    pub(crate) fn life(&self, id: &str) -> BrokerLife {
        life(id, self.state.brokers.get(&broker(id)).unwrap().incarnation.get())
    }

    pub(crate) fn fence(&mut self, id: &str) -> Vec<ClusterEvent> {
        self.done(Command::FenceBroker(self.life(id)))
    }

    pub(crate) fn unfence(&mut self, id: &str) -> Vec<ClusterEvent> {
        self.done(Command::UnfenceBroker(self.life(id)))
    }

    /// The change of the in-sync replicas that the partition's leader would propose.
    pub(crate) fn in_sync(&self, stream: &str, number: u32, ids: &[&str]) -> ChangeInSync {
        let id = self.state.streams.get(stream).unwrap().id.get();
        let partition = self.partition(stream, number);
        let life = |id: &&str| {
            let BrokerLife { id, incarnation } = self.life(id);
            BrokerLife { incarnation: partition.life_of(&id, incarnation), id }
        };
        ChangeInSync {
            partition: partition_name(stream, id, number),
            leader_epoch: partition.leader_epoch,
            epoch: partition.epoch,
            in_sync: ids.iter().map(life).collect(),
            damaged: Vec::new(),
        }
    }

    pub(crate) fn partition(&self, stream: &str, number: u32) -> &Partition {
        self.state.streams.get(stream).unwrap().partitions.get(usize::try_from(number).unwrap()).unwrap()
    }

    /// Checks partition 0, written as `leader: replicas / in-sync replicas`. Eligible replicas follow as ` + eligible
    /// ones`.
    #[track_caller]
    pub(crate) fn check(&self, stream: &str, expected: &str) {
        let partition = self.partition(stream, 0);
        let list = |ids: &[BrokerId]| ids.iter().map(BrokerId::as_str).collect::<Vec<_>>().join(" ");
        let leader = partition.leader.as_ref().map_or("-", BrokerId::as_str);
        let eligible = match list(&partition.eligible) {
            none if none.is_empty() => none,
            some => format!(" + {some}"),
        };
        assert_eq!(format!("{leader}: {} / {}{eligible}", list(&partition.replicas), list(&partition.isr)), expected);
    }
}
