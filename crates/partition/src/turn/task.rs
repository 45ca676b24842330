//! A partition's turn on a worker. It takes the waiting events, carries them out in order, and then lets the next
//! partition have its turn.
//!
//! Everything here is synchronous and runs under the core's lock. Publishes in a row are one cycle: their appends
//! share one sync.

use std::sync::Arc;
use std::time::Instant;
use std::vec::Drain;

use parking_lot::MutexGuard;

use crate::context::PartitionContext;
use crate::errors::PublishError;
use crate::partition::Partition;
use crate::state::Core;
use crate::turn::event::{Command, Event};
use crate::turn::fair_queue::Lane;
use crate::turn::file_turn::FileTurn;
use crate::turn::log_job::Scratch;
use crate::turn::workers::{Abandoned, AfterTurn, Job};
use crate::write::{Buffers, Cycle, Proposal, RoomAnswer};

/// How many full batches one turn may take. They are enough to make a sync worthwhile, and so few that the next
/// partition's turn comes soon.
const TURN_BATCHES_MAX: usize = 4;

/// Bytes of messages one turn may take.
const TURN_BYTES_MAX: usize = 4 * 1024 * 1024;

/// When to sync the records that came during the last sync.
#[derive(Clone, Copy, Debug)]
pub(super) enum NextSync {
    Now,
    /// In the next turn, which waits for the publishers that were just answered. See `write::batch_wait`.
    AfterGathering,
}

impl Job for Partition {
    type Scratch = Scratch;

    fn run(self: Arc<Self>, scratch: &mut Scratch) -> AfterTurn {
        let events_max = self.context.server.limits.batch_messages_max.saturating_mul(TURN_BATCHES_MAX);
        let mut core = self.core.lock();
        Turn::new(&self, &mut core).gather();
        self.mailbox.lock().take(&mut scratch.events, events_max, TURN_BYTES_MAX);
        let file_workers = &self.host.file_workers;
        // After a fast stop, the file workers refuse the turn. It must not begin here instead.
        let is_taken = || file_workers.can_run() || self.host.workers.is_stopped();
        if file_workers.has_threads() && FileTurn::is_needed(&mut core, &scratch.events) && is_taken() {
            drop(core);
            FileTurn::queue(&self, Vec::from_iter(scratch.events.drain(..)));
            return AfterTurn::Rest;
        }
        self.carry_out(core, scratch)
    }

    fn lane(&self) -> Lane {
        Lane::Stream(self.context.stream_id)
    }

    fn abandon(self: Arc<Self>, cause: Abandoned) {
        self.abandon_with(Vec::new(), cause);
    }
}

impl Partition {
    /// Carries out the events in `scratch`, and ends the turn.
    pub(super) fn carry_out(self: &Arc<Self>, mut core: MutexGuard<'_, Core>, scratch: &mut Scratch) -> AfterTurn {
        let mut turn = Turn::new(self, &mut core);
        let mut events = scratch.events.drain(..);
        let mut next_sync = NextSync::Now;
        while let Some(event) = events.next() {
            match event {
                Event::Publish(first) => turn.store(first, &mut events, &mut scratch.buffers),
                Event::Command(command, done) => {
                    turn.on_command(command);
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                Event::Peer(first) => turn.on_peer_events(first, &mut events, &mut scratch.buffers),
                Event::Synced(synced) => next_sync = turn.on_synced(synced),
                Event::Duty(duty) => turn.on_duty(duty),
                Event::Compacted(compaction, go_on) => turn.take_compacted(compaction, go_on),
            }
            if let Some(failure) = turn.core.state.replica().and_then(|replica| replica.open.failure.take()) {
                turn.become_offline(failure);
            }
        }
        if turn.is_sync_deferred() {
            match next_sync {
                NextSync::Now => turn.make_durable(),
                NextSync::AfterGathering => return AfterTurn::Again,
            }
            turn.follow_append();
        }
        if let Some(mut log) = turn.maintenance() {
            log.plan_note();
        }
        drop(core);
        if self.mailbox.lock().end_turn() { AfterTurn::Again } else { AfterTurn::Rest }
    }

    /// Refuses the publishes among the events that a turn has `taken`, and those in the mailbox.
    pub(super) fn abandon_with(self: &Arc<Self>, taken: Vec<Event>, cause: Abandoned) {
        let mut core = self.core.lock();
        // Take the events out first. If the rest panics, they are dropped, and that answers their publishers.
        let events = self.mailbox.lock().drain();
        let refusal = match cause {
            Abandoned::Stopped => {
                Turn::new(self, &mut core).stop_at_once();
                PublishError::ShuttingDown
            }
            Abandoned::Panicked => {
                let reason = "internal error, see the server's log".to_owned();
                Turn::new(self, &mut core).become_offline(reason.clone());
                PublishError::Offline { reason }
            }
        };
        drop(core);
        for event in taken.into_iter().chain(events) {
            if let Event::Publish(proposal) = event {
                proposal.reply.answer(Err(refusal.clone()));
            }
        }
    }
}

/// One turn of a partition. For as long as it lasts, only this turn uses the partition's core.
///
/// The file of each room that changes the state has a part of its methods: `state` opens and closes the partition,
/// `replica` changes its role, `durability` syncs the log, and `duties` looks after it.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    pub(crate) partition: &'a Arc<Partition>,
    pub(crate) context: &'a Arc<PartitionContext>,
    pub(crate) core: &'a mut Core,
}

impl<'a> Turn<'a> {
    /// Begins a turn of the partition whose core this is.
    pub(crate) fn new(partition: &'a Arc<Partition>, core: &'a mut Core) -> Self {
        Self { partition, context: &partition.context, core }
    }

    /// Waits for publishers that were answered together, so that they stay together. `write::batch_wait` has the
    /// reasons.
    fn gather(&mut self) {
        let Some(replica) = self.core.state.replica() else { return };
        let batch_wait = &mut replica.open.batch_wait;
        let Some(wait) = batch_wait.next_wait().filter(|_| self.partition.host.workers.has_threads()) else { return };
        let until = Instant::now() + wait.timeout;
        let mut mailbox = self.partition.mailbox.lock();
        mailbox.expect_more(wait.publisher_count);
        self.partition.host.workers.blocking(|| {
            while mailbox.expects_more() && !self.partition.more_came.wait_until(&mut mailbox, until).timed_out() {}
        });
        let came = mailbox.stop_expecting();
        batch_wait.on_waited(came);
    }

    /// Stores `first` and the publishes right behind it.
    fn store(&mut self, first: Proposal, rest: &mut Drain<'_, Event>, buffers: &mut Buffers) {
        self.partition.touch();
        let policy = *self.partition.policy.read();
        let refusal = self.core.state.refusal();
        let Some(leading) = self.core.state.replica().and_then(|replica| replica.leading()) else {
            first.reply.answer(Err(refusal.clone()));
            return refuse_publishes(rest, &refusal);
        };
        let mut cycle = Cycle::new(leading, buffers, policy);
        cycle.propose(first);
        let mut message_count = 1;
        while let Some(Event::Publish(_)) = rest.as_slice().first()
            && let Some(Event::Publish(proposal)) = rest.next()
        {
            cycle.propose(proposal);
            message_count += 1;
        }
        match cycle.finish() {
            Ok(()) => self.make_durable(),
            Err(failure) => return self.become_offline(failure),
        }
        if buffers.compress()
            && let Some(replica) = self.core.state.replica()
        {
            replica.open.batch_wait.on_packed(message_count);
        }
        self.note_published();
        self.follow_append();
    }

    /// Stores or refuses the publishes that have waited for room.
    fn store_waiting(&mut self, answer: RoomAnswer) {
        let Some(replica) = self.core.state.replica() else { return };
        let mut waiting = Vec::from_iter(replica.open.waiting_for_room.take(answer).into_iter().map(Event::Publish));
        let mut events = waiting.drain(..);
        if let Some(Event::Publish(first)) = events.next() {
            self.store(first, &mut events, &mut Buffers::default());
        }
    }

    /// Does and schedules what new records make necessary.
    pub(crate) fn follow_append(&mut self) {
        if let Some(mut log) = self.maintenance() {
            log.follow_append();
        }
        self.plan_tick();
    }

    fn on_command(&mut self, command: Command) {
        // No client waits for a chore, so the publishes before it need no outcome first.
        if !matches!(command, Command::Chore(_) | Command::Clean) {
            self.catch_up_with_sync();
        }
        match command {
            Command::Pause => self.begin_pause(),
            Command::Resume => self.end_pause(),
            Command::CatchUp => self.catch_up_paused(),
            Command::DiskFull => self.expect_no_room(),
            Command::ShedArchived(end) => self.shed_archived(end),
            Command::DiscardDiverged(reply) => reply.send(self.discard_diverged_log()).unwrap_or_default(),
            Command::View(reply) => self.answer_view(reply),
            Command::SetReadonly(readonly) => self.apply_readonly(readonly),
            Command::Settings(settings) => self.apply_settings(*settings),
            Command::Assign(assignment, incarnation) => self.apply_assignment(*assignment, incarnation),
            Command::Explain(reply) => self.answer_explain(reply),
            Command::Producers { query, reply } => self.answer_producers(query, reply),
            Command::Keys { change, reply } => self.answer_keys(change, reply),
            Command::Chore(duty) => self.partition.host.workers.blocking(|| self.on_duty(duty)),
            Command::Clean => self.partition.host.workers.blocking(|| self.clean_now()),
            Command::EndWaitForRoom(answer) => self.store_waiting(answer),
            Command::Drain => {}
            Command::Delete => self.become_deleted(),
            Command::Shutdown => self.become_stopped(),
        }
    }
}

/// Refuses the publishes that come next, up to the first other event.
fn refuse_publishes(events: &mut Drain<'_, Event>, refusal: &PublishError) {
    while let Some(Event::Publish(_)) = events.as_slice().first()
        && let Some(Event::Publish(proposal)) = events.next()
    {
        proposal.reply.answer(Err(refusal.clone()));
    }
}
