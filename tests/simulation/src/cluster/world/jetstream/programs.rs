//! Gives JetStream's clients their turns and their requests, connects them to any server, and makes them vanish.

use std::time::Duration;

use super::{Applications, World};
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::jetstream::{Content, Message};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::{Program, Request, Turn, Wire};
use crate::cluster::world::one_protocol::SETTLING_MAX;

const OPERATOR: usize = 0;
const PUBLISHERS: [usize; 2] = [1, 2];
/// The longest time for which a client is frozen, or a server takes a vanished one for connected.
const ABSENCE_MAX: Duration = Duration::from_secs(4);
/// A client gets no further request while it has this many.
const REQUESTS_MAX: usize = 12;
/// The buffers of connections. A small one splits messages, and is soon full when its client freezes.
const SMALL_BUFFER_BYTES: usize = 400;
const LARGE_BUFFER_BYTES: usize = 100_000;

impl Applications {
    /// The connections of a process end with it. What their clients have not read is lost.
    pub(in crate::cluster::world) fn on_ended(&mut self, server: u64) {
        for program in self.programs.iter_mut().filter(|program| program.server() == Some(server)) {
            program.abandon_connection(&mut self.history);
        }
    }
}

impl World {
    fn with_program<T>(&mut self, index: usize, act: impl FnOnce(&mut Program, &mut Turn<'_>) -> T) -> T {
        let Applications { programs, history, .. } = &mut self.applications;
        act(&mut programs[index], &mut Turn { now: self.now, dice: &mut self.dice, history, is_healing: self.healing })
    }

    pub(in crate::cluster::world) fn let_programs_work(&mut self) -> Verdict {
        self.applications.half_open.retain(|(_, until)| *until > self.now);
        (0..self.applications.programs.len()).try_for_each(|index| self.let_program_work(index))
    }

    fn let_program_work(&mut self, index: usize) -> Verdict {
        let program = &self.applications.programs[index];
        if program.frozen_until > self.now {
            return Ok(());
        }
        let Some(server) = program.server() else {
            let server = self.some_serving().filter(|_| self.dice.percent(30));
            return server.map_or(Ok(()), |server| self.connect_program(index, server));
        };
        // A frozen server then wakes up with requests whose client has long gone on elsewhere.
        if self.servers[&server].paused && self.dice.percent(2) {
            self.let_program_vanish(index);
        }
        // A process without power runs until the world notices that, but nothing that it writes leaves its machine.
        if self.servers[&server].power.is_off() {
            return Ok(());
        }
        self.with_program(index, Program::exchange).map_err(|broken| format!("client {index}: {broken}"))
    }

    fn connect_program(&mut self, index: usize, server: u64) -> Verdict {
        let is_small = !self.healing && self.dice.percent(30);
        let (near, far) = tokio::io::duplex(if is_small { SMALL_BUFFER_BYTES } else { LARGE_BUFFER_BYTES });
        let wire = Wire::new(server, near, self.applications.fault);
        self.applications.connection_count += 1;
        let number = self.applications.connection_count;
        self.with_program(index, |program, turn| program.connect(wire, number, turn));
        self.trace.tell(format!("{:?} client {index} connects to server {server}", self.now));
        self.serve(server, |client| client.serve_nats(far))
    }

    fn let_program_vanish(&mut self, index: usize) {
        let Applications { programs, history, half_open, .. } = &mut self.applications;
        half_open.extend(programs[index].abandon_connection(history).map(|wire| (wire, self.now + ABSENCE_MAX)));
    }

    pub(super) fn disturb_program(&mut self) -> String {
        let index = self.dice.index(self.applications.programs.len());
        let action = match self.dice.below(4) {
            0 => {
                self.applications.programs[index].frozen_until = self.now + self.some_time(ABSENCE_MAX);
                "freezes"
            }
            1 => {
                self.let_program_vanish(index);
                "vanishes"
            }
            _ => {
                self.applications.programs[index].abandon_connection(&mut self.applications.history);
                "closes its connection"
            }
        };
        format!("client {index} {action}")
    }

    pub(super) fn let_publishers_publish(&mut self) -> String {
        for index in PUBLISHERS {
            if self.applications.programs[index].request_count() < REQUESTS_MAX && self.dice.percent(70) {
                let number = self.new_jetstream_message();
                self.applications.programs[index].ask(Request::Publish { number });
            }
        }
        "the publishers publish".to_owned()
    }

    /// Returns its number.
    fn new_jetstream_message(&mut self) -> u64 {
        let history = &mut self.applications.history;
        let number = history.messages.len() as u64 + 1;
        let expected_sequence = self.dice.percent(15).then_some(history.acked_sequence);
        let mut lines = String::new();
        if self.dice.percent(50) {
            lines += &format!("Tag: a\r\nNats-Msg-Id: {number}\r\nTag: b\r\n");
        }
        if let Some(sequence) = expected_sequence {
            lines += &format!("Nats-Expected-Last-Sequence: {sequence}\r\n");
        }
        let content = Content {
            subject: format!("orders.{}.{}", ["eu", "us"][self.dice.index(2)], self.dice.below(3)),
            headers: if lines.is_empty() { lines } else { format!("NATS/1.0\r\n{lines}\r\n") },
            payload: format!("{number}{}", ".".repeat(self.dice.index(100))),
        };
        history.messages.insert(number, Message::new(content, expected_sequence));
        number
    }

    /// Describes the stream, or gets one of its last acknowledged messages.
    pub(super) fn let_operator_look(&mut self) -> String {
        let sequence = self.applications.history.acked_sequence.saturating_sub(self.dice.below(30));
        let request =
            if sequence == 0 || self.dice.percent(50) { Request::Describe } else { Request::Get { sequence } };
        self.let_operator_ask(request)
    }

    pub(super) fn let_operator_remove(&mut self) -> String {
        let sequence = self.applications.history.acked_sequence.saturating_sub(self.dice.below(60));
        let request = match self.applications.has_limits {
            true if self.dice.percent(80) => Request::SetLimit { messages_max: self.some_limit() },
            _ if sequence > 1 && self.dice.percent(30) => Request::Purge { sequence },
            _ => Request::Describe,
        };
        self.let_operator_ask(request)
    }

    pub(super) fn some_limit(&mut self) -> Option<u64> {
        (self.applications.has_limits && self.dice.percent(70)).then(|| 5 + self.dice.below(40))
    }

    fn let_operator_ask(&mut self, request: Request) -> String {
        let operator = &mut self.applications.programs[OPERATOR];
        // The last confirmed limit is the one in force only if changes do not overlap.
        let requests_max = if matches!(request, Request::SetLimit { .. }) { 1 } else { REQUESTS_MAX };
        if operator.request_count() >= requests_max {
            return self.idle("the operator waits");
        }
        let told = format!("the operator asks for {request:?}");
        operator.ask(request);
        told
    }

    /// Rule: without faults, a request succeeds after some attempts. Returns `false` if it is excused.
    pub(super) fn insist_on(&mut self, request: &Request) -> Result<bool, String> {
        let end = self.now + SETTLING_MAX;
        let mut successes_before = None;
        while self.now < end {
            let operator = &mut self.applications.programs[OPERATOR];
            if operator.is_idle() {
                if successes_before.replace(operator.success_count).is_some_and(|it| it < operator.success_count) {
                    return Ok(true);
                }
                operator.ask(request.clone());
            }
            self.calm_beat()?;
        }
        let is_excused =
            [Excuse::GivenUp, Excuse::Rot].iter().any(|it| self.excuses(*it, self.applies_to_jetstream(*it)));
        if is_excused { Ok(false) } else { Err(format!("{request:?} never succeeds")) }
    }
}
