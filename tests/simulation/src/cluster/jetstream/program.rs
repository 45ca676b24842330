//! A program that uses JetStream's API. It outlives its connections.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_dice::Dice;

use super::request::{OpenRequest, Request};
use super::wire::{DeliveryNumbers, Incoming, ORDERED, PULLED, Wire};
use super::{Durable, STREAM};
use crate::cluster::checkers::jetstream::{Content, Delivery, History, Reading};

/// For how long a client waits for an answer, or for the end of a pull.
const TIMEOUT: Duration = Duration::from_secs(5);
const PULL_COUNT: u64 = 4;
/// How often a message with an id is sent.
const ATTEMPTS_MAX: u64 = 3;

/// What a program does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Role {
    /// It sends only the requests that the world gives it.
    Requester,
    Worker(Durable),
    /// It creates an ordered consumer with this filter on each connection.
    Reader(&'static str),
}

/// What a program needs for its turn.
pub(in crate::cluster) struct Turn<'a> {
    pub(in crate::cluster) now: Duration,
    pub(in crate::cluster) dice: &'a mut Dice,
    pub(in crate::cluster) history: &'a mut History,
    /// Whether the accidents are over. Then workers acknowledge each message.
    pub(in crate::cluster) is_healing: bool,
}

#[derive(Debug)]
pub(in crate::cluster) struct Program {
    pub(in crate::cluster) role: Role,
    pub(in crate::cluster) frozen_until: Duration,
    /// How many of its requests have succeeded.
    pub(in crate::cluster) success_count: u64,
    connection: Option<Connection>,
    /// The requests that it sends once it has a connection.
    unsent: Vec<Request>,
    /// The last sequence that a reader has got.
    read_sequence: u64,
}

#[derive(Debug)]
struct Connection {
    wire: Wire,
    /// No other connection of the world has it.
    number: u64,
    opened_at: Duration,
    /// By the subjects of their answers.
    open: BTreeMap<String, OpenRequest>,
    request_count: u64,
    /// How many more messages the open pull wants, and when the client gives up on it.
    pull_wants: u64,
    pull_ends_at: Duration,
    /// A reader's position among the readings of the history.
    reading: usize,
}

impl Program {
    pub(in crate::cluster) fn new(role: Role) -> Self {
        Self {
            role,
            frozen_until: Duration::ZERO,
            success_count: 0,
            connection: None,
            unsent: Vec::new(),
            read_sequence: 0,
        }
    }

    pub(in crate::cluster) fn server(&self) -> Option<u64> {
        self.connection.as_ref().map(|connection| connection.wire.server)
    }

    /// Whether it has a connection, and all its answers.
    pub(in crate::cluster) fn is_idle(&self) -> bool {
        self.unsent.is_empty() && self.connection.as_ref().is_some_and(|connection| connection.open.is_empty())
    }

    /// How many requests wait to be sent or answered.
    pub(in crate::cluster) fn request_count(&self) -> usize {
        self.unsent.len() + self.connection.as_ref().map_or(0, |connection| connection.open.len())
    }

    pub(in crate::cluster) fn ask(&mut self, request: Request) {
        self.unsent.push(request);
    }

    pub(in crate::cluster) fn connect(&mut self, wire: Wire, number: u64, turn: &mut Turn<'_>) {
        let mut connection = Connection {
            wire,
            number,
            opened_at: turn.now,
            open: BTreeMap::new(),
            request_count: 0,
            pull_wants: 0,
            pull_ends_at: turn.now,
            reading: turn.history.readings.len(),
        };
        connection.wire.subscribe(&format!("answers.{number}.*"), "answers");
        match self.role {
            Role::Requester => {}
            Role::Worker(Durable::Pull) => connection.wire.subscribe(&format!("{PULLED}.{number}"), PULLED),
            Role::Worker(durable) => connection.wire.subscribe(durable.name(), "pushed"),
            Role::Reader(filter) => {
                let start = self.read_sequence + 1;
                connection.wire.subscribe(&format!("{ORDERED}.{}", connection.reading), ORDERED);
                connection.send(Request::CreateOrdered { filter, start }, turn);
                let acked_sequence = turn.history.acked_sequence;
                turn.history.readings.push(Reading {
                    filter,
                    start,
                    acked_sequence,
                    deliveries: Vec::new(),
                    is_open: true,
                });
            }
        }
        self.connection = Some(connection);
    }

    /// Gives up its connection, and returns the wire. The server does not notice that while the wire exists.
    pub(in crate::cluster) fn abandon_connection(&mut self, history: &mut History) -> Option<Wire> {
        let Connection { wire, open, reading, .. } = self.connection.take()?;
        open.into_values().for_each(|open| self.repeat_if_safe(open.request, history));
        if let Role::Reader(_) = self.role {
            history.readings[reading].is_open = false;
        }
        Some(wire)
    }

    fn repeat_if_safe(&mut self, request: Request, history: &mut History) {
        if let Request::Publish { number } = request
            && history.message(number).has_id()
            && history.message(number).attempt_count < ATTEMPTS_MAX
        {
            self.unsent.push(request);
        }
    }

    /// Sends its requests, and handles what has arrived.
    pub(in crate::cluster) fn exchange(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        let Some(connection) = &mut self.connection else { return Ok(()) };
        self.unsent.drain(..).for_each(|request| connection.send(request, turn));
        if self.role == Role::Worker(Durable::Pull) {
            connection.maybe_pull(turn.now);
        }
        let mut failed = Vec::new();
        for incoming in connection.wire.exchange()? {
            if let Some(numbers) = incoming.numbers() {
                self.read_sequence = self.read_sequence.max(numbers.sequence);
                connection.on_delivery(self.role, incoming, numbers, turn);
            } else if let Some(open) = connection.open.remove(&incoming.content.subject) {
                match open.end(&incoming, turn.now, turn.history) {
                    true => self.success_count += 1,
                    false => failed.push(open.request),
                }
            } else if incoming.subscription == PULLED {
                connection.pull_wants = 0;
            }
        }
        let overdue = connection.open.extract_if(.., |_, open| turn.now > open.sent_at + TIMEOUT);
        failed.extend(overdue.map(|(_, open)| open.request));
        if connection.wire.is_closed || failed.iter().any(|it| matches!(it, Request::CreateOrdered { .. })) {
            self.abandon_connection(turn.history);
        }
        failed.into_iter().for_each(|request| self.repeat_if_safe(request, turn.history));
        Ok(())
    }
}

impl Connection {
    fn send(&mut self, request: Request, turn: &mut Turn<'_>) {
        self.request_count += 1;
        let inbox = format!("answers.{}.{}", self.number, self.request_count);
        let (open, content) = OpenRequest::begin(request, turn.now, turn.history);
        self.wire.publish(content, Some(&inbox));
        self.open.insert(inbox, open);
    }

    fn maybe_pull(&mut self, now: Duration) {
        if self.pull_wants == 0 || now > self.pull_ends_at {
            self.pull_wants = PULL_COUNT;
            self.pull_ends_at = now + TIMEOUT;
            let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{STREAM}.{}", Durable::Pull.name());
            let pull = format!(r#"{{"batch":{PULL_COUNT},"expires":500000000}}"#);
            self.wire.publish(Content::without_headers(&subject, &pull), Some(&format!("{PULLED}.{}", self.number)));
        }
    }

    fn on_delivery(&mut self, role: Role, incoming: Incoming, numbers: DeliveryNumbers, turn: &mut Turn<'_>) {
        let DeliveryNumbers { attempt, sequence, consumer_sequence, pending } = numbers;
        let delivery = Delivery {
            sequence,
            consumer_sequence,
            attempt,
            pending,
            content: incoming.content,
            connected_at: self.opened_at,
            arrived_at: turn.now,
            committed_sequence: turn.history.removals.committed_sequence,
            removable_sequence: turn.history.removals.removable_sequence,
        };
        let Role::Worker(consumer) = role else { return turn.history.readings[self.reading].deliveries.push(delivery) };
        turn.history.deliveries.entry(consumer).or_default().push(delivery);
        self.pull_wants = self.pull_wants.saturating_sub(1);
        let subject = incoming.reply.unwrap_or_default();
        match turn.dice.below(10) {
            0 if !turn.is_healing => {}
            1 if !turn.is_healing => self.wire.publish(Content::without_headers(&subject, "-NAK"), None),
            2..=4 => self.wire.publish(Content::without_headers(&subject, "+ACK"), None),
            _ => self.send(Request::Ack { consumer, sequence, subject }, turn),
        }
    }
}
