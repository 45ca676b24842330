//! Registers the process as the broker's new incarnation, and then opens its partitions. If more logs turn out to
//! be lost, it registers again.

use liftbridge_broker::RegistrationStep;
use liftbridge_metadata_raft::{ProposalOutcome, ProposeError};
use liftbridge_types::BrokerIncarnation;

use super::Process;
use crate::simulation::cluster::words::Said;

impl Process {
    /// Looks for logs that this server once began and that are gone, and goes on with the registration.
    pub(super) fn look_for_lost(&mut self) -> Result<(), String> {
        let (Some(metadata), Some(registration)) = (&self.metadata, &mut self.registration) else { return Ok(()) };
        let agreed = (metadata.applied(), metadata.state().streams().iter().cloned().collect());
        let step = registration.on_looked(self.partitions.look_for_lost(agreed).map_err(|error| error.to_string())?);
        self.take_registration_step(step);
        Ok(())
    }

    pub(super) fn on_registration_proposed(&mut self, outcome: ProposalOutcome) {
        let is_alone = self.standing().is_some_and(|standing| standing.alone);
        let Some(registration) = &mut self.registration else { return };
        let step = registration.on_proposed(outcome, is_alone);
        self.take_registration_step(step);
    }

    /// Goes on with the registration once this server has applied it.
    pub(super) fn maybe_begin_to_serve(&mut self) {
        let applied = self.applied();
        if self.registered.take_if(|index| applied >= *index).is_some() && self.look_for_lost().is_err() {
            // The disk fails. The next process tries again.
            self.metadata_failed = true;
        }
    }

    fn take_registration_step(&mut self, step: RegistrationStep) {
        match step {
            RegistrationStep::Propose => self.want_registration(),
            RegistrationStep::LookForLost(index) => self.registered = Some(index),
            RegistrationStep::Serve(incarnation) => self.begin_to_serve(incarnation),
            RegistrationStep::Fail(ProposeError::Rejected(_)) => self.outbox.say(Said::Expelled),
            // The next process tries again.
            RegistrationStep::Fail(ProposeError::Unavailable(_)) => self.metadata_failed = true,
        }
    }

    fn begin_to_serve(&mut self, incarnation: BrokerIncarnation) {
        self.partitions.on_registered(incarnation);
        self.incarnation = Some(incarnation);
        self.follow_producers();
        let Some(metadata) = &self.metadata else { return };
        let (applied, streams) = (metadata.applied(), metadata.state().streams().clone());
        for stream in streams.iter() {
            self.open_stream(stream);
        }
        self.serves = true;
        self.changes.on_opened(applied);
        self.remove_orphans(applied);
        self.follow_groups(None);
    }
}
