//! The network. It loses, doubles, delays and reorders packets, and can be cut in one direction or both.

use std::collections::BTreeSet;
use std::time::Duration;

use super::words::Packet;
use crate::dice::Dice;

/// A packet on its way.
#[derive(Clone, Debug)]
pub(super) struct Flight {
    due: Duration,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) packet: Packet,
}

/// The quality of the network.
#[derive(Clone, Copy, Debug)]
pub(super) struct Weather {
    /// The percentages of packets that are lost and that arrive twice.
    lost: u64,
    doubled: u64,
    /// The longest delay, in milliseconds.
    delay_max: u64,
}

impl Weather {
    /// The best network.
    pub(super) const FAIR: Self = Self { lost: 0, doubled: 0, delay_max: 2 };

    /// A random quality.
    pub(super) fn roll(dice: &mut Dice) -> Self {
        match dice.below(4) {
            0 => Self::FAIR,
            1 => Self { lost: dice.below(4), doubled: 0, delay_max: 1 + dice.below(40) },
            2 => Self { lost: dice.below(20), doubled: dice.below(20), delay_max: 1 + dice.below(200) },
            _ => Self { lost: 0, doubled: dice.below(10), delay_max: 1 + dice.below(1000) },
        }
    }
}

/// The network.
#[derive(Debug)]
pub(super) struct Network {
    pub(super) weather: Weather,
    flights: Vec<Flight>,
    /// The cut connections, as sender and receiver.
    cut: BTreeSet<(u64, u64)>,
}

impl Network {
    /// A network of the best quality.
    pub(super) fn new() -> Self {
        Self { weather: Weather::FAIR, flights: Vec::new(), cut: BTreeSet::new() }
    }

    /// Sends a packet.
    pub(super) fn send(&mut self, now: Duration, from: u64, to: u64, packet: &Packet, dice: &mut Dice) {
        if self.cut.contains(&(from, to)) {
            return;
        }
        // A call must not arrive twice.
        let may_double = matches!(packet, Packet::Raft(_) | Packet::Partition(..));
        let copies = 1 + u64::from(may_double && dice.percent(self.weather.doubled));
        for _ in 0..copies {
            if !dice.percent(self.weather.lost) {
                let due = now + Duration::from_millis(dice.below(self.weather.delay_max + 1));
                self.flights.push(Flight { due, from, to, packet: packet.clone() });
            }
        }
    }

    /// The packets that arrive by now at the servers that can receive.
    pub(super) fn arrivals(&mut self, now: Duration, listens: impl Fn(u64) -> bool) -> Vec<Flight> {
        let cut = &self.cut;
        let mut due: Vec<Flight> =
            self.flights.extract_if(.., |flight| flight.due <= now && listens(flight.to)).collect();
        due.retain(|flight| !cut.contains(&(flight.from, flight.to)));
        due.sort_by_key(|flight| flight.due);
        due
    }

    /// Drops the packets on their way to a server that has ended.
    pub(super) fn drop_to(&mut self, server: u64) {
        self.flights.retain(|flight| flight.to != server);
    }

    /// Cuts the connection from one server to another.
    pub(super) fn cut(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    /// Repairs all connections.
    pub(super) fn mend(&mut self) {
        self.cut.clear();
    }

    /// Whether two servers can reach each other in both directions.
    pub(super) fn joins(&self, one: u64, other: u64) -> bool {
        !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one))
    }
}
