//! The network. It loses, doubles, delays and reorders packets, and can be cut in one direction or both.
//!
//! Forwarded messages and their outcomes travel as on a connection: in order, and lost only when that ends.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_broker::calls::{Answer, Call};
use liftbridge_dice::Dice;

use super::words::Packet;

/// The longest further delay of a packet about a transaction, in milliseconds. It outlasts the caller's timeout.
const LATE_MAX: u64 = 8000;

/// What happens to the joins, votes and markers of transactions, besides the weather.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meddling {
    Never,
    /// Some are lost, are late, or come again later.
    Sometimes,
    /// All markers are lost.
    NoMarkers,
}

/// A packet on its way.
#[derive(Debug)]
pub(super) struct Flight {
    due: Duration,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) packet: Packet,
}

/// The quality of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Weather {
    /// The percentages of packets that are lost and that arrive twice.
    lost: u64,
    doubled: u64,
    /// The longest delay, in milliseconds.
    delay_max: u64,
}

impl Weather {
    /// A network that loses nothing.
    pub(super) const FAIR: Self = Self { lost: 0, doubled: 0, delay_max: 2 };

    /// A network that keeps the order of packets, too, as a connection does.
    pub(super) const IN_ORDER: Self = Self { delay_max: 0, ..Self::FAIR };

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
    pub(super) meddling: Meddling,
    flights: Vec<Flight>,
    /// The cut connections, as sender and receiver.
    cut: BTreeSet<(u64, u64)>,
    /// The connections to a process that has ended, until their sender notices that.
    broken: BTreeSet<(u64, u64)>,
}

impl Network {
    /// A network of the best quality.
    pub(super) fn new() -> Self {
        Self {
            weather: Weather::FAIR,
            meddling: Meddling::Never,
            flights: Vec::new(),
            cut: BTreeSet::new(),
            broken: BTreeSet::new(),
        }
    }

    /// Sends a packet.
    pub(super) fn send(&mut self, now: Duration, from: u64, to: u64, packet: Packet, dice: &mut Dice) {
        let Weather { lost, doubled, delay_max } = self.weather;
        let delayed = |dice: &mut Dice| now + Duration::from_millis(dice.below(delay_max + 1));
        if is_in_line(&packet) {
            let ahead = self.flights.iter().filter(|it| (it.from, it.to) == (from, to) && is_in_line(&it.packet));
            let due = ahead.map(|flight| flight.due).fold(delayed(dice), Duration::max);
            if !matches!(packet, Packet::Forward(..)) || !self.is_broken(from, to) {
                self.flights.push(Flight { due, from, to, packet });
            }
            return;
        }
        if self.meddling == Meddling::NoMarkers && matches!(packet, Packet::Call(_, Call::WriteMarkers(_))) {
            return;
        }
        if self.meddling == Meddling::Sometimes && is_of_transaction(&packet) {
            let due = now + Duration::from_millis(dice.below(LATE_MAX) >> dice.below(8));
            match (dice.below(300), &packet) {
                (0, _) => return,
                (1..10, _) => return self.flights.push(Flight { due, from, to, packet }),
                (10..90, Packet::Call(number, call)) => {
                    self.flights.push(Flight { due, from, to, packet: Packet::Call(*number, call.clone()) });
                }
                _ => {}
            }
        }
        // Other calls must not arrive twice.
        let copy = match &packet {
            Packet::Raft(bytes) if dice.percent(doubled) => Some(Packet::Raft(bytes.clone())),
            Packet::Partition(key, message) if dice.percent(doubled) => Some(Packet::Partition(*key, message.clone())),
            _ => None,
        };
        for packet in copy.into_iter().chain([packet]) {
            if !self.cut.contains(&(from, to)) && !dice.percent(lost) {
                self.flights.push(Flight { due: delayed(dice), from, to, packet });
            }
        }
    }

    /// The packets that arrive by now at the servers that can receive.
    pub(super) fn arrivals(&mut self, now: Duration, listens: impl Fn(u64) -> bool) -> Vec<Flight> {
        let is_cut = |flight: &Flight| self.cut.contains(&(flight.from, flight.to));
        let waits =
            |flight: &Flight| flight.due > now || !listens(flight.to) || is_in_line(&flight.packet) && is_cut(flight);
        let mut due: Vec<Flight> = self.flights.extract_if(.., |flight| !waits(flight)).collect();
        due.retain(|flight| !is_cut(flight));
        due.sort_by_key(|flight| flight.due);
        due
    }

    /// Drops the packets on their way to a server that has ended.
    pub(super) fn drop_to(&mut self, server: u64, others: impl Iterator<Item = u64>) {
        self.flights.retain(|flight| flight.to != server);
        self.broken.extend(others.map(|from| (from, server)));
    }

    /// Whether the process at the other end of a connection has ended.
    pub(super) fn is_broken(&self, from: u64, to: u64) -> bool {
        self.broken.contains(&(from, to))
    }

    /// A server closes its connection to another one, or opens a new one.
    pub(super) fn reconnect(&mut self, from: u64, to: u64) {
        self.broken.remove(&(from, to));
        self.flights.retain(|it| (it.from, it.to) != (from, to) || !matches!(it.packet, Packet::Forward(..)));
    }

    /// Cuts the connection from one server to another.
    pub(super) fn cut(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    /// Whether any connection is cut.
    pub(super) fn is_cut(&self) -> bool {
        !self.cut.is_empty()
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

fn is_of_transaction(packet: &Packet) -> bool {
    match packet {
        Packet::Call(_, call) => {
            matches!(
                call,
                Call::JoinTransaction(_) | Call::Prepare(_) | Call::WriteMarkers(_) | Call::TransactionOutcome(_)
            )
        }
        Packet::Answer(_, Some(answer)) => matches!(
            answer,
            Answer::JoinTransaction(_) | Answer::Prepare(_) | Answer::WriteMarkers(_) | Answer::TransactionOutcome(_)
        ),
        _ => false,
    }
}

fn is_in_line(packet: &Packet) -> bool {
    matches!(packet, Packet::Forward(..) | Packet::Outcome { .. })
}
