//! The world `removals`: a cluster with the usual accidents, and JetStream streams that remove single messages.

mod callers;
mod ending;

use liftbridge_types::StreamName;

use super::one_protocol::Findings;
use super::{Step, World};
use crate::cluster::accident::Accident;
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::removals::{Answer, CONSUMERS, Call, History, RULES, Record, Stream};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::{Caller, RemovalFault};
use crate::cluster::run::Simulated;
use crate::cluster::words::QUEUES;
use crate::read_back::Seen;
use crate::summary::Summary;
use crate::trace::Trace;

/// The clients of this world, and what it knows about them. Other worlds have none.
#[derive(Debug, Default)]
pub(super) struct Removing {
    /// `callers` has their roles.
    callers: Vec<Caller>,
    /// Whether the clients put and remove. Workers and the watcher never rest.
    is_busy: bool,
    store: StoreKind,
    history: History,
    fault: Option<RemovalFault>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum StoreKind {
    /// It has no limit for each subject, and takes no rollups.
    #[default]
    Plain,
    LastValueOnly,
    /// The operator changes its limit for each subject.
    ChangingLimit,
}

impl Removing {
    pub(super) fn is_on(&self) -> bool {
        !self.callers.is_empty()
    }
}

/// The world of one seed.
pub(in crate::cluster) struct RemovalsWorld(World);

impl RemovalsWorld {
    pub(in crate::cluster) fn with_fault(mut self, fault: Option<RemovalFault>) -> Self {
        self.0.removing.fault = fault;
        self
    }
}

impl Simulated for RemovalsWorld {
    fn new(seed: u64) -> Self {
        let mut world = World::without_clients(seed);
        world.removing.store = match seed % 3 {
            0 => StoreKind::LastValueOnly,
            1 => StoreKind::ChangingLimit,
            _ => StoreKind::Plain,
        };
        world.servers.values_mut().for_each(|server| server.settings.enable_jetstream());
        Self(world)
    }

    fn found(&mut self) -> Verdict {
        let world = &mut self.0;
        world.form_cluster()?;
        world.await_all_in_sync()?;
        world.add_callers();
        let subject_limit = match world.removing.store {
            StoreKind::Plain => None,
            StoreKind::LastValueOnly => Some(1),
            StoreKind::ChangingLimit => Some(2),
        };
        let limit = world.dice.percent(50).then(|| 2 + world.dice.index(3));
        let streams = [Stream::Jobs, Stream::Events].map(|stream| Call::CreateWithRetention { stream, limit });
        let calls = [Call::CreateStore { subject_limit }].into_iter().chain(streams);
        for call in calls.chain(CONSUMERS.map(Call::CreateConsumer)) {
            world.insist_on_call(&call)?;
        }
        world.removing.is_busy = true;
        Ok(())
    }

    fn step(&mut self, step: u64) -> Verdict {
        let world = &mut self.0;
        // A removal needs several round trips.
        for _ in 0..3 {
            world.short_beat()?;
        }
        world.disturb_clocks();
        world.disturb_balancing()?;
        let told = world.disturb_callers_or_cluster()?;
        world.steps = step;
        world.trace.tell(format!("{step} {:?} {told}", world.now));
        Ok(())
    }

    fn heal(&mut self) -> Verdict {
        self.0.end_faults()?;
        self.0.end_removals()?;
        self.0.become_well()?;
        self.0.check_end()
    }

    fn trace(&self) -> &Trace {
        &self.0.trace
    }

    fn summary(&self) -> Summary {
        let history = &self.0.removing.history;
        let mut summary = self.0.counted();
        let mut count = |name: &str| *summary.counts.entry(format!("removals: {name}")).or_default() += 1;
        for operation in &history.operations {
            match (&operation.call, operation.answer()) {
                (_, None) => count("calls without an answer"),
                (Call::Put(put), Some(Answer::Stored(_))) if put.expected_sequence.is_some() => {
                    count("conditional puts stored");
                }
                (Call::Put(_), Some(Answer::Stored(_))) => count("other puts stored"),
                (Call::Put(_), Some(Answer::Last(_))) => count("conditional puts refused"),
                (Call::Put(_), Some(Answer::Full)) => count("jobs refused"),
                (Call::GetLast { .. }, Some(Answer::Last(_))) => count("gets"),
                (Call::Delete { .. } | Call::Purge { .. }, Some(Answer::Done)) => count("deletes and purges"),
                (Call::SetSubjectLimit(_), Some(Answer::Done)) => count("changes of the limit"),
                (Call::Describe(_), Some(Answer::Described(_))) => count("descriptions"),
                (Call::Ack { .. }, Some(Answer::Done)) => count("acks"),
                (Call::Watch, Some(Answer::Done)) => count("watchers"),
                _ => {}
            }
        }
        let records = history.logs.values().flat_map(|log| log.values());
        records.filter(|record| **record == Record::Removal).for_each(|_| count("records"));
        summary
    }
}

impl World {
    fn disturb_callers_or_cluster(&mut self) -> Step {
        Ok(match Accident::roll(&mut self.dice) {
            Accident::DisturbConsumer => self.disconnect_some_caller(),
            Accident::Publish | Accident::Read | Accident::Create | Accident::Delete => "the clients go on".to_owned(),
            accident => self.disturb_cluster(accident)?,
        })
    }

    pub(super) fn some_removing_stream(&mut self) -> StreamName {
        StreamName::new(Stream::ALL[self.dice.index(Stream::ALL.len())].name()).expect("a legal name")
    }

    /// Adds a committed record to the history.
    pub(super) fn on_removing_stream_stored(&mut self, stream: Stream, seen: &Seen) -> Verdict {
        let number = str::from_utf8(&seen.value).ok().and_then(|text| text.trim_end_matches('.').parse().ok());
        let record = match number {
            _ if seen.key.is_empty() => Record::Removal,
            Some(number) => Record::Message(number),
            None => return Err(format!("no client has published {seen:?}")),
        };
        self.removing.history.logs.entry(stream).or_default().insert(seen.offset.next().get(), record);
        Ok(())
    }

    /// Whether an excuse concerns these streams, or the states of their consumers.
    fn applies_to_removals(&self, excuse: Excuse) -> bool {
        // As for the ages of other messages, a time to live can be checked only in a world with close clocks.
        let has_loose_clocks = self.clocks.closeness() == 1;
        excuse == Excuse::WrongClock && has_loose_clocks
            || self.applies_to(excuse, &[Stream::Store.name(), Stream::Jobs.name(), Stream::Events.name(), QUEUES])
    }

    fn judge_removals(&self) -> Findings {
        Findings::of(RULES, &self.removing.history, |excuse| self.applies_to_removals(excuse))
    }
}
