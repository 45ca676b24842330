//! The servers as the planner sees them, and the one rule that chooses a server for a replica.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use liftbridge_types::BrokerId;

use crate::state::{Broker, Brokers, Disk, Load};

/// A new replica avoids a disk that is fuller than this. It is no setting, because all servers must choose alike.
const NEARLY_FULL_PERCENT: u8 = 90;

/// The position of a server in [`Servers`]. Only that list makes such numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServerNumber(usize);

/// One server, with the load that it has after the decisions so far.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) id: BrokerId,
    /// A server without a configured rack is a rack of its own.
    pub(super) rack: usize,
    pub(super) is_fenced: bool,
    pub(super) is_drained: bool,
    /// Whether it should lead nothing at the moment.
    pub(super) is_spared: bool,
    /// Whether it is spared for a reason that passes. Until then, it gets no replicas for evenness either.
    pub(super) is_impaired: bool,
    pub(super) lacks_kafka_listener: bool,
    pub(super) disk: Disk,
    /// Its load from all streams.
    pub(super) load: Load,
    /// Its load from the stream that is being placed.
    pub(super) in_stream: Load,
    /// The known size of its replicas.
    pub(super) bytes: u64,
    /// The size of the replicas that it is receiving. Its disk counts them whole, and their copied part once more.
    pub(super) arriving_bytes: u64,
}

impl Server {
    pub(super) fn is_absent(&self) -> bool {
        self.is_fenced || self.is_drained
    }

    pub(super) fn takes_replicas(&self) -> bool {
        !self.is_absent() && self.disk.takes_replicas()
    }

    /// Whether its disk stays within this share with `added_bytes` more. A disk of unknown size does.
    pub(super) fn stays_within(&self, percent: u8, added_bytes: u64) -> bool {
        self.disk.space.is_none_or(|space| !space.exceeds(percent, added_bytes))
    }

    /// Whether its disk is beyond this share even without the replicas that it is receiving.
    pub(super) fn is_surely_beyond(&self, percent: u8) -> bool {
        self.disk.space.is_some_and(|mut space| {
            space.used_bytes = space.used_bytes.saturating_sub(self.arriving_bytes);
            space.exceeds(percent, 0)
        })
    }

    /// Changes a count in both of its loads.
    pub(super) fn change(&mut self, count: fn(&mut Load) -> &mut u32, by: i32) {
        for count in [count(&mut self.load), count(&mut self.in_stream)] {
            *count = count.saturating_add_signed(by);
        }
    }
}

/// Every server, by id.
#[derive(Debug)]
pub(super) struct Servers(Vec<Server>);

impl Servers {
    pub(super) fn new(brokers: &Brokers) -> Self {
        let mut racks: BTreeMap<String, usize> = BTreeMap::new();
        let server = |(position, (id, broker)): (usize, (&BrokerId, &Broker))| Server {
            id: id.clone(),
            rack: broker.rack.clone().map_or(position, |rack| *racks.entry(rack).or_insert(position)),
            is_fenced: broker.fenced,
            is_drained: broker.drained,
            is_spared: brokers.is_spared(id),
            is_impaired: brokers.is_impaired(id),
            lacks_kafka_listener: brokers.lacks_kafka_listener(id),
            disk: broker.disk,
            load: broker.load,
            in_stream: Load::default(),
            bytes: 0,
            arriving_bytes: 0,
        };
        Self(brokers.iter().enumerate().map(server).collect())
    }

    pub(super) fn all(&self) -> impl ExactSizeIterator<Item = ServerNumber> + use<> {
        (0..self.0.len()).map(ServerNumber)
    }

    /// The servers to which replicas may move.
    pub(super) fn takers(&self) -> impl Iterator<Item = ServerNumber> {
        self.all().filter(|number| self[*number].takes_replicas())
    }

    pub(super) fn numbers<'a>(&self, ids: impl IntoIterator<Item = &'a BrokerId>) -> Vec<ServerNumber> {
        let positions = ids.into_iter().filter_map(|id| self.0.binary_search_by(|server| server.id.cmp(id)).ok());
        positions.map(ServerNumber).collect()
    }

    pub(super) fn ids(&self, numbers: &[ServerNumber]) -> impl Iterator<Item = BrokerId> {
        numbers.iter().map(|number| self[*number].id.clone())
    }

    /// Counts the loads from another stream, given the replicas of its partitions.
    pub(super) fn turn_to<'a>(&mut self, partitions: impl Iterator<Item = &'a [ServerNumber]>) {
        self.0.iter_mut().for_each(|server| server.in_stream = Load::default());
        for (position, number) in partitions.flat_map(|replicas| replicas.iter().enumerate()) {
            self[*number].in_stream.hosted += 1;
            self[*number].in_stream.led += u32::from(position == 0);
        }
    }

    /// How many of the replicas are in the rack of `server`, without itself.
    pub(super) fn neighbours(&self, server: ServerNumber, replicas: &[ServerNumber]) -> usize {
        replicas.iter().filter(|other| **other != server && self[**other].rack == self[server].rack).count()
    }

    /// Whether the replica on `from` can go to `to` without more replicas sharing a rack.
    pub(super) fn keeps_racks_apart(&self, replicas: &[ServerNumber], from: ServerNumber, to: ServerNumber) -> bool {
        let is_same_rack = self[from].rack == self[to].rack;
        (is_same_rack || self.neighbours(to, replicas) <= self.neighbours(from, replicas)) && !replicas.contains(&to)
    }

    /// The best of the candidates for a replica beside `others`: one that is live and not drained, then in the rack
    /// with the fewest of the others, then with a good disk, then with the fewest replicas of this stream and of all.
    /// `favoured` are those that have the records already.
    pub(super) fn choose(
        &self,
        candidates: impl Iterator<Item = ServerNumber>,
        others: &[ServerNumber],
        favoured: &[ServerNumber],
    ) -> Option<ServerNumber> {
        candidates.filter(|number| !others.contains(number)).min_by_key(|number| {
            let server = &self[*number];
            (
                server.is_absent(),
                // Such a server is no partition's only replica.
                server.is_spared && others.is_empty(),
                self.neighbours(*number, others),
                !favoured.contains(number),
                !server.disk.takes_replicas(),
                !server.stays_within(NEARLY_FULL_PERCENT, 0),
                server.in_stream.hosted,
                server.load.hosted,
            )
        })
    }
}

impl Index<ServerNumber> for Servers {
    type Output = Server;

    fn index(&self, number: ServerNumber) -> &Server {
        &self.0[number.0]
    }
}

impl IndexMut<ServerNumber> for Servers {
    fn index_mut(&mut self, number: ServerNumber) -> &mut Server {
        &mut self.0[number.0]
    }
}
