//! Connects the clients of the world `removals` to any server, and chooses their calls.

use super::{Removing, StoreKind, World};
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::removals::{Answer, CONSUMERS, Call, Put, PutKind, Stream};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::{Caller, Wire};
use crate::cluster::world::one_protocol::SETTLING_MAX;

const BUFFER_BYTES: usize = 100_000;
const OPERATOR: usize = 0;
const ROLES: [Role; 8] = [
    Role::Operator,
    Role::Writer,
    Role::Writer,
    Role::Writer,
    Role::Publisher,
    Role::Worker(Stream::Jobs),
    Role::Worker(Stream::Events),
    Role::Watcher,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It describes, deletes, purges, and changes the limit.
    Operator,
    /// It puts and gets the keys of the store.
    Writer,
    /// It publishes to the streams with consumers.
    Publisher,
    Worker(Stream),
    Watcher,
}

impl Removing {
    /// The connections of a process end with it.
    pub(in crate::cluster::world) fn on_ended(&mut self, server: u64) {
        for caller in self.callers.iter_mut().filter(|caller| caller.server() == Some(server)) {
            caller.disconnect(&mut self.history);
        }
    }
}

impl World {
    pub(super) fn add_callers(&mut self) {
        self.removing.callers.extend(ROLES.map(|_| Caller::new(self.removing.fault)));
    }

    pub(in crate::cluster::world) fn let_callers_work(&mut self) -> Verdict {
        (0..self.removing.callers.len()).try_for_each(|index| self.let_caller_work(index))
    }

    fn let_caller_work(&mut self, index: usize) -> Verdict {
        let Some(server) = self.removing.callers[index].server() else {
            let Some(server) = self.some_serving().filter(|_| self.dice.percent(30)) else { return Ok(()) };
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            self.removing.callers[index].connect(Wire::new(server, near, None));
            self.trace.tell(format!("{:?} client {index} connects to server {server}", self.now));
            return self.serve(server, |client| client.serve_nats(far));
        };
        // A process without power runs until the world notices that, but nothing that it writes leaves its machine.
        if self.servers[&server].power.is_off() {
            return Ok(());
        }
        if self.removing.callers[index].is_idle()
            && let Some(call) = self.choose_call(index)
        {
            self.send_call(index, call);
        }
        let Removing { callers, history, .. } = &mut self.removing;
        let open = callers[index].open_call();
        callers[index].exchange(self.now, history).map_err(|broken| format!("client {index}: {broken}"))?;
        if let Some((number, answer)) = open.and_then(|number| Some((number, history.operations[number].answer()?))) {
            self.trace.tell(format!("{:?} call {number} gets {answer:?}", self.now));
        }
        Ok(())
    }

    fn send_call(&mut self, index: usize, call: Call) -> usize {
        let Removing { callers, history, .. } = &mut self.removing;
        self.trace.tell(format!("{:?} call {} of client {index} is {call:?}", self.now, history.operations.len()));
        callers[index].call(call, self.now, history)
    }

    fn choose_call(&mut self, index: usize) -> Option<Call> {
        let has_streams = self.removing.is_busy || self.healing;
        let is_its_turn = self.dice.percent(25);
        match ROLES[index] {
            Role::Watcher => (has_streams && !self.removing.callers[index].is_watching()).then_some(Call::Watch),
            Role::Worker(stream) => {
                let ack = self.removing.callers[index].due_ack.take().filter(|_| self.dice.percent(70));
                let consumers = Vec::from_iter(CONSUMERS.into_iter().filter(|consumer| consumer.stream == stream));
                ack.or((has_streams && is_its_turn).then(|| Call::Pull(consumers[self.dice.index(consumers.len())])))
            }
            _ if !self.removing.is_busy || !is_its_turn => None,
            Role::Operator => Some(self.operator_call()),
            Role::Writer => Some(self.writer_call()),
            Role::Publisher => {
                let stream = [Stream::Jobs, Stream::Events][self.dice.index(2)];
                let subject = self.some_subject(stream);
                let put = Put { stream, subject, expected_sequence: None, kind: PutKind::Plain };
                self.dice.percent(50).then_some(Call::Put(put))
            }
        }
    }

    fn some_subject(&mut self, stream: Stream) -> String {
        format!("{}.{}", stream.name(), ["a", "b", "c"][self.dice.index(3)])
    }

    fn writer_call(&mut self) -> Call {
        let subject = self.some_subject(Stream::Store);
        if self.dice.percent(45) {
            return Call::GetLast { subject };
        }
        let kind = match self.dice.below(10) {
            0 if self.removing.store != StoreKind::Plain => PutKind::Rollup,
            1 => PutKind::Expiring,
            _ => PutKind::Plain,
        };
        let expected_sequence = self.dice.percent(50).then(|| self.removing.history.known_sequence(Some(&subject)));
        Call::Put(Put { stream: Stream::Store, subject, expected_sequence, kind })
    }

    fn operator_call(&mut self) -> Call {
        let sequence = self.removing.history.known_sequence(None).saturating_sub(self.dice.below(4));
        match self.dice.below(12) {
            0..=2 if sequence > 0 => Call::Delete { sequence },
            3 if sequence > 0 => {
                Call::Purge { subject: self.dice.percent(80).then(|| self.some_subject(Stream::Store)), sequence }
            }
            4 if self.removing.store == StoreKind::ChangingLimit => Call::SetSubjectLimit(1 + self.dice.below(3)),
            5 | 6 => Call::Describe(Stream::Jobs),
            7 | 8 => Call::Describe(Stream::Events),
            _ => Call::Describe(Stream::Store),
        }
    }

    pub(super) fn disconnect_some_caller(&mut self) -> String {
        let index = self.dice.index(ROLES.len());
        self.removing.callers[index].disconnect(&mut self.removing.history);
        format!("client {index} closes its connection")
    }

    /// Rule: without faults, a call succeeds after some attempts. Returns its answer, unless it is excused.
    pub(super) fn insist_on_call(&mut self, call: &Call) -> Result<Option<Answer>, String> {
        let end = self.now + SETTLING_MAX;
        let mut attempt: Option<usize> = None;
        while self.now < end {
            if self.removing.callers[OPERATOR].is_idle() {
                let answer = attempt.and_then(|number| self.removing.history.operations[number].answer());
                if let Some(answer) = answer.filter(|answer| **answer != Answer::Failed) {
                    return Ok(Some(answer.clone()));
                }
                attempt = Some(self.send_call(OPERATOR, call.clone()));
            }
            self.calm_beat()?;
        }
        if self.excuses_stuck_removals() { Ok(None) } else { Err(format!("{call:?} never succeeds")) }
    }

    pub(super) fn excuses_stuck_removals(&self) -> bool {
        [Excuse::GivenUp, Excuse::Rot].iter().any(|it| self.excuses(*it, self.applies_to_removals(*it)))
    }
}
