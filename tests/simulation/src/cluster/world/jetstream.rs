//! The world `jetstream`: a cluster with the usual accidents, whose only clients use JetStream's API.

mod ending;
mod programs;

use std::time::Duration;

use liftbridge_types::Offset;

use super::one_protocol::Findings;
use super::{Step, World};
use crate::cluster::accident::Accident;
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::jetstream::{History, QUEUE_RULES, STREAM_RULES};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::{Durable, JetStreamFault, Program, Request, Role, STREAM, Wire};
use crate::cluster::run::Simulated;
use crate::cluster::words::{PartitionKey, QUEUES};
use crate::read_back::Seen;
use crate::summary::Summary;
use crate::trace::Trace;

/// The JetStream clients of a world, and what it knows about them. Other worlds have none.
#[derive(Debug, Default)]
pub(super) struct Applications {
    /// The first is the operator, and the next two are the publishers.
    programs: Vec<Program>,
    connection_count: u64,
    /// The connections of clients that have vanished, and until when their servers take them for open.
    half_open: Vec<(Wire, Duration)>,
    /// Whether the operator gives the stream limits.
    has_limits: bool,
    history: History,
    fault: Option<JetStreamFault>,
}

impl Applications {
    pub(super) fn is_on(&self) -> bool {
        !self.programs.is_empty()
    }
}

/// The world of one seed.
pub(in crate::cluster) struct JetStreamWorld(World);

impl JetStreamWorld {
    pub(in crate::cluster) fn with_fault(mut self, fault: Option<JetStreamFault>) -> Self {
        self.0.applications.fault = fault;
        self
    }
}

impl Simulated for JetStreamWorld {
    fn new(seed: u64) -> Self {
        let mut world = World::without_clients(seed);
        world.applications.has_limits = seed % 2 == 1;
        world.servers.values_mut().for_each(|server| server.settings.enable_jetstream());
        Self(world)
    }

    fn found(&mut self) -> Verdict {
        let world = &mut self.0;
        world.form_cluster()?;
        world.await_all_in_sync()?;
        world.applications.programs.extend([Role::Requester; 3].map(Program::new));
        let messages_max = world.some_limit();
        world.insist_on(&Request::CreateStream { messages_max })?;
        Durable::ALL.into_iter().try_for_each(|durable| world.insist_on(&Request::CreateDurable(durable)).map(drop))?;
        let consumers =
            Durable::ALL.map(Role::Worker).into_iter().chain(["orders.*.*", "orders.*.1"].map(Role::Reader));
        world.applications.programs.extend(consumers.map(Program::new));
        Ok(())
    }

    fn step(&mut self, step: u64) -> Verdict {
        let world = &mut self.0;
        // A delivery and its ack need several round trips.
        for _ in 0..3 {
            world.short_beat()?;
        }
        world.disturb_clocks();
        world.disturb_balancing()?;
        let told = world.disturb_applications_or_cluster()?;
        world.steps = step;
        world.trace.tell(format!("{step} {:?} {told}", world.now));
        Ok(())
    }

    fn heal(&mut self) -> Verdict {
        self.0.end_faults()?;
        self.0.end_jetstream()?;
        self.0.become_well()?;
        self.0.check_end()
    }

    fn trace(&self) -> &Trace {
        &self.0.trace
    }

    fn summary(&self) -> Summary {
        let history = &self.0.applications.history;
        let messages = || history.messages.values();
        let deliveries = || history.deliveries.values().flatten();
        let counts = [
            ("JetStream messages acknowledged", messages().filter(|it| !it.acked_sequences.is_empty()).count()),
            ("JetStream messages refused", messages().filter(|it| it.refusal_count > 0).count()),
            ("JetStream messages sent again", messages().filter(|it| it.attempt_count > 1).count()),
            (
                "JetStream messages that must be kept",
                history.log.range(history.removals.removable_sequence + 1..).count(),
            ),
            ("JetStream gets", history.gets.len()),
            ("JetStream gets of removed messages", history.gets.iter().filter(|get| get.found.is_none()).count()),
            ("JetStream descriptions", history.descriptions.len()),
            ("JetStream deliveries", deliveries().count()),
            ("JetStream redeliveries", deliveries().filter(|delivery| delivery.attempt > 1).count()),
            ("JetStream acks confirmed", history.confirmed_at.len()),
            ("JetStream ordered deliveries", history.readings.iter().map(|it| it.deliveries.len()).sum()),
        ];
        let mut summary = self.0.counted();
        summary.counts.extend(counts.map(|(name, count)| (name.to_owned(), count as u64)));
        summary
    }
}

impl World {
    fn disturb_applications_or_cluster(&mut self) -> Step {
        Ok(match Accident::roll(&mut self.dice) {
            Accident::Publish => self.let_publishers_publish(),
            Accident::Read if self.dice.percent(60) => self.let_operator_look(),
            Accident::Read | Accident::DisturbConsumer => self.disturb_program(),
            Accident::Create | Accident::Delete => self.let_operator_remove(),
            accident => self.disturb_cluster(accident)?,
        })
    }

    /// Adds a committed record of the stream to the history.
    pub(super) fn on_jetstream_stored(&mut self, seen: &Seen) -> Verdict {
        let number = str::from_utf8(&seen.value).ok().and_then(|text| text.trim_end_matches('.').parse().ok());
        let number = number.ok_or_else(|| format!("no client has published {seen:?}"))?;
        self.applications.history.log.insert(seen.offset.next().get(), number);
        Ok(())
    }

    /// Call this for each high watermark that a server shows, also when its records cannot be read.
    pub(super) fn note_jetstream_commit(&mut self, partition: PartitionKey, end: Offset) {
        if self.stream_of(partition) == STREAM {
            self.applications.history.removals.on_committed(end.get());
        }
    }

    /// Whether an excuse concerns the stream.
    fn applies_to_jetstream(&self, excuse: Excuse) -> bool {
        self.applies_to(excuse, &[STREAM])
    }

    pub(super) fn applies_to(&self, excuse: Excuse, streams: &[&str]) -> bool {
        let is_of_them = |partition: &PartitionKey| streams.contains(&self.stream_of(*partition));
        match excuse {
            Excuse::GivenUp => self.given_up.iter().any(is_of_them),
            Excuse::Rot => self.transacting.rotted.iter().any(|(_, partition)| is_of_them(partition)),
            Excuse::Unseen => self.unseen.iter().any(is_of_them),
            Excuse::WrongClock => self.clocks.were_far_off(),
            _ => false,
        }
    }

    fn judge_jetstream(&self) -> Findings {
        let history = &self.applications.history;
        let of_stream = Findings::of(STREAM_RULES, history, |excuse| self.applies_to_jetstream(excuse));
        of_stream.and(Findings::of(QUEUE_RULES, history, |excuse| self.applies_to(excuse, &[STREAM, QUEUES])))
    }
}
