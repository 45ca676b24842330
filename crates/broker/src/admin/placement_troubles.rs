//! Tells operators where the placement of replicas and votes, or a disk, puts the cluster at risk. The texts name no
//! stream, because every user who may see the cluster's status gets them.

use liftbridge_metadata_raft::{Breaches, DiskSpeed};
use liftbridge_types::BrokerId;

use crate::balancing_state::KnownBreaches;
use crate::broker::AdminCalls;

/// A kind of risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementTroubleKind {
    /// Partitions have more replicas in one rack than is necessary.
    SharedRack,
    /// The loss of one rack would leave no majority.
    VotesInOneRack,
    /// Disks are fuller than the limit while others have room.
    DiskSpace,
    /// Disks are slow.
    SlowDisk,
    /// Disks do not answer.
    HungDisk,
}

impl PlacementTroubleKind {
    /// Every kind.
    pub const ALL: [Self; 5] =
        [Self::SharedRack, Self::VotesInOneRack, Self::DiskSpace, Self::SlowDisk, Self::HungDisk];

    /// Its name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::SharedRack => "shared-rack",
            Self::VotesInOneRack => "votes-in-one-rack",
            Self::DiskSpace => "disk-space",
            Self::SlowDisk => "slow-disk",
            Self::HungDisk => "hung-disk",
        }
    }
}

/// A risk that the cluster has now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementTrouble {
    /// Its kind.
    pub kind: PlacementTroubleKind,
    /// How many partitions, racks or disks have it.
    pub count: u64,
    /// What is wrong, and what to do.
    pub text: String,
}

impl AdminCalls<'_> {
    /// The risks that this server knows of, one for each kind at most.
    pub fn placement_troubles(self) -> Vec<PlacementTrouble> {
        let Breaches { crowded_count, voting_rack, filling_disks } = self.breaches();
        let crowded = (crowded_count > 0).then(|| PlacementTrouble {
            kind: PlacementTroubleKind::SharedRack,
            count: crowded_count,
            text: format!(
                "replicas share a rack in {crowded_count} of the partitions, although another rack could take them: run \
                 `cluster rebalance`, unless `cluster moves list` shows them moving"
            ),
        });
        let votes = voting_rack.map(|rack| PlacementTrouble {
            kind: PlacementTroubleKind::VotesInOneRack,
            count: 1,
            text: format!(
                "rack `{rack}` has at least half of the votes, so its loss would stop the cluster: if this lasts, \
                 set `clustering.raft.voters` on every server"
            ),
        });
        let percent = self.node.balancing.disk_percent_max;
        let filling = format!(
            "is more than {percent} % full while others have room: add space if `cluster rebalance` moves nothing"
        );
        let disks = [
            of_disks(PlacementTroubleKind::DiskSpace, &filling_disks, &filling),
            of_disks(
                PlacementTroubleKind::SlowDisk,
                &self.servers_with(DiskSpeed::Slow),
                "is slow: check the disk, or drain the server",
            ),
            of_disks(
                PlacementTroubleKind::HungDisk,
                &self.servers_with(DiskSpeed::Hung),
                "does not answer: check the disk, or replace the server",
            ),
        ];
        [crowded, votes].into_iter().chain(disks).flatten().collect()
    }

    fn breaches(self) -> Breaches {
        // Votes cannot move yet, and a rolling upgrade waits for a healthy cluster after each server.
        if !self.node.member.metadata.state().queues_moves() {
            return Breaches::default();
        }
        let index = self.node.member.agreement.carried_out();
        let mut known = self.node.balancing.breaches.lock();
        known.take_if(|known| known.index != index);
        let find = || Breaches::of(&self.node.member.metadata.state(), self.node.balancing.disk_percent_max);
        known.get_or_insert_with(|| KnownBreaches { index, breaches: find() }).breaches.clone()
    }

    fn servers_with(self, speed: DiskSpeed) -> Vec<BrokerId> {
        let state = self.node.member.metadata.state();
        // No disk is marked on a single server, or when most are slow. This server still knows its own.
        let speed_of =
            |id: &BrokerId, marked| if *id == self.node.member.id { self.node.member.disk.speed() } else { marked };
        state
            .brokers()
            .iter()
            .filter(|(id, broker)| speed_of(id, broker.disk.speed) == speed)
            .map(|(id, _)| id.clone())
            .collect()
    }
}

fn of_disks(kind: PlacementTroubleKind, servers: &[BrokerId], trouble: &str) -> Option<PlacementTrouble> {
    let names = Vec::from_iter(servers.iter().map(BrokerId::as_str)).join("` and of `");
    let text = format!("the disk of `{names}` {trouble}");
    (!servers.is_empty()).then_some(PlacementTrouble { kind, count: servers.len() as u64, text })
}
