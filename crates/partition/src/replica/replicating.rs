//! The exchange between this partition and the other servers: events come in, messages and requests for metadata
//! changes go out. `leading` and `following` handle the events.

use std::ops::Range;
use std::time::Duration;
use std::vec::Drain;

use liftbridge_commitlog::{Damage, KNOWN_DAMAGE};
use liftbridge_replication::{Body, Event, Message};
use liftbridge_types::Offset;

use crate::replica::following::Following;
use crate::replica::leading::Leading;
use crate::replica::role::RoleHere;
use crate::state::{State, Until};
use crate::turn::{Duty, Event as PartitionEvent, PeerEvent, Turn};
use crate::write::Buffers;

/// How often a replica in trouble tries again. A follower asks for damaged records, and a leader for another
/// leader. A replica without room checks for some, and a log that lacked a file descriptor is opened again.
pub(crate) const TROUBLE_RETRY: Duration = Duration::from_secs(1);

impl Turn<'_> {
    /// Handles `first` and the events from the other servers right behind it.
    pub(crate) fn on_peer_events(
        &mut self,
        first: PeerEvent,
        rest: &mut Drain<'_, PartitionEvent>,
        buffers: &mut Buffers,
    ) {
        let partition = self.partition;
        partition.touch();
        let mut events = std::iter::successors(Some(first), |_| None).chain(std::iter::from_fn(|| next_peer(rest)));
        let taken = match &mut self.core.state {
            State::Open(replica) => match &mut replica.role {
                RoleHere::Leading(leader) => {
                    let mut leading = Leading { leader, open: &mut replica.open };
                    leading.lead(events, &mut buffers.effects, || partition.mailbox.lock().len());
                    Ok(())
                }
                RoleHere::Following(follower) => Following { follower, open: &mut replica.open }.follow(events),
                RoleHere::Waiting { .. } => {
                    self.answer_without_role(&mut events);
                    Ok(())
                }
            },
            State::Paused => {
                if self.answer_without_role(&mut events) {
                    self.open_if_closed();
                }
                Ok(())
            }
            State::Offline { .. } | State::Released | State::Deleted | State::Stopped => {
                self.answer_without_role(&mut events);
                Ok(())
            }
        };
        if let State::Open(replica) = &mut self.core.state {
            replica.open.show_damage();
        }
        if let Err(failed) = taken {
            return self.become_offline(failed);
        }
        if self.core.state.replica().is_some_and(|replica| replica.following().is_some()) {
            self.make_durable();
        }
        self.follow_append();
    }

    /// Answers the other servers while this replica has no role. A sender with an older epoch learns that there is
    /// a newer one. A leader that asks an offline replica learns that it need not wait for it. Damage that a reader
    /// found is remembered. Returns whether the leader asks where the log ends, or sends records: a paused
    /// partition has to be opened for that.
    fn answer_without_role(&mut self, events: &mut dyn Iterator<Item = PeerEvent>) -> bool {
        let mut is_asked = false;
        for event in events {
            let (from, message) = match event {
                PeerEvent::Message { from, message } => (from, message),
                PeerEvent::Damage { offsets } => {
                    self.remember_damage(offsets);
                    continue;
                }
                PeerEvent::Link { .. } | PeerEvent::Session | PeerEvent::InSyncRefused { .. } => continue,
            };
            if let Some(answer) = message.answer_if_stale(self.core.metadata.assignment.leader_epoch) {
                self.context.send(&from, answer);
            } else if message == Message::new(self.core.metadata.assignment.leader_epoch, Body::Begin) {
                is_asked = true;
                if let (State::Offline { .. }, Some(incarnation)) = (&self.core.state, self.core.metadata.incarnation) {
                    let body = Body::Damaged { incarnation, damaged: Damage::default() };
                    self.context.send(&from, Message::new(message.leader_epoch, body));
                }
            } else if message.leader_epoch == self.core.metadata.assignment.leader_epoch
                && matches!(&message.body, Body::Append { batches, .. } if !batches.is_empty())
            {
                // Publishers may have waited since before the pause.
                is_asked = true;
            }
        }
        is_asked
    }

    /// Notes damage that a reader found, when this replica can do nothing about it.
    fn remember_damage(&mut self, offsets: Range<Offset>) {
        match &mut self.core.state {
            State::Open(replica) => {
                replica.open.damaged.add(offsets);
            }
            // An offline log can still be read, and a closed one was open when the reader met the damage.
            State::Offline { .. } | State::Paused => {
                self.context.published_state.add_damage(offsets);
                let known = self.context.published_state.storage().1;
                self.context.warn_unless_noted(KNOWN_DAMAGE.write(&*self.context.storage(), &known));
            }
            State::Released | State::Deleted | State::Stopped => {}
        }
    }

    /// Schedules the next tick, if one is needed. Called whenever the partition's role may have changed.
    pub(crate) fn plan_tick(&mut self) {
        let State::Open(replica) = &self.core.state else { return };
        self.context.published_state.show_behind_since(replica.role.behind_since());
        self.show_certainty(replica);
        let (tick_at, clock) = (self.core.schedule.tick_at, &self.context.server.clock);
        let retry_at = || tick_at.unwrap_or_else(|| clock.elapsed().saturating_add(TROUBLE_RETRY));
        let (is_damaged, is_short) = (!replica.open.damaged.is_empty(), replica.open.shortage().is_some());
        let due = match &replica.role {
            RoleHere::Leading(leader) => {
                let look_at = ((is_damaged || is_short) && leader.is_replicated()).then(retry_at);
                leader.next_tick().into_iter().chain(look_at).min()
            }
            RoleHere::Following(_) => (is_damaged || is_short).then(retry_at),
            RoleHere::Waiting { .. } => None,
        };
        if let Some(due) = due
            && tick_at.is_none_or(|planned| due < planned)
        {
            self.core.schedule.tick_at = Some(due);
            let wait = due.saturating_sub(clock.elapsed());
            self.partition.remind(wait, Duty::Tick);
        }
    }

    /// Does the work of a tick.
    pub(crate) fn tick(&mut self) {
        // The reminder for a tick still comes after an earlier tick has replaced it. If it made another reminder for
        // the planned tick, they would multiply for as long as the leader needs ticks.
        self.core.schedule.tick_at.take_if(|planned| *planned <= self.context.server.clock.elapsed());
        self.maybe_open_again(&Until::Resources);
        self.hand_on_again();
        self.note_doubt_again();
        if let State::Open(replica) = &mut self.core.state {
            let elapsed = self.context.server.clock.elapsed();
            replica.step_leader(Event::Tick { elapsed });
            replica.look_for_room();
            replica.report_damage();
        }
        self.plan_tick();
    }

    /// Has a follower without room tell its leader before it is sent any records.
    pub(crate) fn expect_no_room(&mut self) {
        if self.core.state.replica().is_some_and(|replica| replica.expect_no_room()) {
            self.plan_tick();
        }
    }
}

/// The next event, if it came from the other servers. Any other event stays where it is.
fn next_peer(events: &mut Drain<'_, PartitionEvent>) -> Option<PeerEvent> {
    if !matches!(events.as_slice().first(), Some(PartitionEvent::Peer(_))) {
        return None;
    }
    match events.next() {
        Some(PartitionEvent::Peer(event)) => Some(event),
        _ => None,
    }
}
