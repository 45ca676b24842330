//! Sends heartbeats to the controller, and tells the partitions what the answers mean for the session.

use liftbridge_broker::{LeaseChange, Session, SessionChange};
use liftbridge_metadata_raft::{BrokerLife, Heartbeat, HeartbeatAnswer, Part, Standing};

use super::{Asked, Process, SESSION_TIMEOUT};
use crate::simulation::cluster::words::{Call, Said, server};

impl Process {
    /// Sends a heartbeat if one is due, and stops waiting for an answer that is late.
    pub(super) fn keep_session(&mut self) {
        let Some(standing) = self.standing().filter(|_| self.serves) else { return };
        if standing.alone {
            self.session = None;
            return self.partitions.change_lease(LeaseChange::RenewedUntil(None));
        }
        let now = self.now;
        let session = self.session.get_or_insert_with(|| Session::begin(now, SESSION_TIMEOUT));
        if let Some(answer_by) = session.answer_by() {
            if now < answer_by {
                return;
            }
            self.end_heartbeat(None);
        }
        let is_due =
            self.session.as_ref().is_some_and(|session| session.next_heartbeat().is_none_or(|next| now >= next));
        if is_due || self.heartbeat_standing.as_ref() != Some(&standing) {
            self.send_heartbeat(standing);
        }
    }

    fn send_heartbeat(&mut self, standing: Standing) {
        let Some(session) = &mut self.session else { return };
        session.begin_heartbeat(self.now, standing.part);
        self.partitions.change_lease(LeaseChange::EndsAt(Some(session.lease_end())));
        if session.lapse(self.now).is_some() {
            self.partitions.change_lease(LeaseChange::Lapsed);
        }
        if session.asks_whether_removed(self.now) {
            self.ask_whether_removed();
        }
        let life = BrokerLife { id: self.id.clone(), incarnation: self.incarnation.unwrap_or_default() };
        let heartbeat = Heartbeat { life, applied: self.carried_out };
        match (standing.part, &standing.controller, &mut self.metadata) {
            (Part::Controller, _, Some(metadata)) => {
                let answer = metadata.heartbeat(&heartbeat);
                self.end_heartbeat(Some(answer));
            }
            (Part::Member, Some(controller), _) => {
                self.call(server(&controller.broker), Call::Heartbeat(heartbeat), Asked::Heartbeat);
            }
            _ => self.end_heartbeat(Some(HeartbeatAnswer::NotController)),
        }
        self.heartbeat_standing = Some(standing);
    }

    /// Ends the heartbeat that was sent last. `None` = there was no answer in time.
    pub(super) fn end_heartbeat(&mut self, answer: Option<HeartbeatAnswer>) {
        // An answer that comes now would be taken for that of the next heartbeat.
        self.calls.retain(|_, asked| !matches!(asked, Asked::Heartbeat));
        let Some(session) = &mut self.session else { return };
        match session.end_heartbeat(answer, self.now) {
            SessionChange::Renewed => {
                self.partitions.change_lease(LeaseChange::RenewedUntil(Some(session.lease_end())))
            }
            SessionChange::Lapsed(_) => self.partitions.change_lease(LeaseChange::Lapsed),
            SessionChange::Expelled(_) if answer == Some(HeartbeatAnswer::Superseded) => {
                self.outbox.say(Said::Superseded);
            }
            SessionChange::Expelled(_) => self.outbox.say(Said::Expelled),
            SessionChange::Unchanged => {}
        }
    }
}
