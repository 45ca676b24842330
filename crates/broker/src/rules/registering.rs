//! How a server registers with its cluster: what it reports, when it tries again, and when it may open its logs.
//!
//! Some streams may become known only with the registration: the server knows which changes it has stored, but not
//! which of them are committed. If logs of such streams are lost, the server registers once more. No log is opened
//! before that. Otherwise a lost log would be taken for an empty one, now or at the next start.

use std::collections::BTreeSet;
use std::num::NonZero;

use liftbridge_metadata_raft::{
    Command, DirectoryId, LOST_PARTITIONS_MAX, LogIndex, Member, ProposalOutcome, ProposeError, RaftId, RegisterBroker,
    Unavailable,
};
use liftbridge_partition::{LogKey, Missing};
use liftbridge_types::{BrokerId, BrokerIncarnation};

use crate::config::BrokerConfig;

/// The registration of one incarnation. It begins with a look for lost logs, see [`Self::on_looked`].
#[derive(Debug)]
pub(crate) struct Registration {
    id: BrokerId,
    advertised: (String, u16),
    /// What the server reports, with the lost logs as of the last proposal.
    member: Member,
    /// The index of the last proposal, once it is committed.
    committed: Option<LogIndex>,
}

/// What a registering server does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RegistrationStep {
    /// Propose [`Registration::command`], and report the outcome to [`Registration::on_proposed`].
    Propose,
    /// Carry out the metadata log up to this index, look for lost logs, and call [`Registration::on_looked`].
    LookForLost(LogIndex),
    /// Open the partitions as this incarnation.
    Serve(BrokerIncarnation),
    /// End the start.
    Fail(ProposeError),
}

impl Registration {
    /// `missing` says which records the last stop may have cost. `feature_level` is the cluster's, as far as this
    /// server knows.
    pub(crate) fn new(
        config: &BrokerConfig,
        id: BrokerId,
        raft_id: RaftId,
        directory: DirectoryId,
        missing: Missing,
        feature_level: u32,
    ) -> Self {
        let member = Member {
            raft_id,
            directory,
            peer_address: config.cluster.peer_address.clone(),
            rack: config.cluster.rack.clone(),
            feature_level: config.cluster.feature_level_offered(feature_level),
            kept_log: missing != Missing::OfAnyStream,
            in_sync_min: config.stream_defaults.min_isr.and_then(NonZero::new),
            session_timeout: Some(config.cluster.session_timeout()),
            lost: BTreeSet::new(),
        };
        let advertised = (config.advertised_host.clone(), config.advertised_port);
        Self { id, advertised, member, committed: None }
    }

    /// The command to propose. If too many logs are lost to name them, it says that any log may lack records.
    pub(crate) fn command(&self) -> Command {
        let mut member = self.member.clone();
        if member.lost.len() > LOST_PARTITIONS_MAX {
            member.kept_log = false;
            member.lost.clear();
        }
        let (host, port) = self.advertised.clone();
        Command::RegisterBroker(RegisterBroker { id: self.id.clone(), host, port, member: Some(member) })
    }

    /// Takes all logs that were found to be lost so far.
    pub(crate) fn on_looked(&mut self, lost: &BTreeSet<LogKey>) -> RegistrationStep {
        match self.committed.take() {
            Some(index) if *lost == self.member.lost => RegistrationStep::Serve(BrokerIncarnation::new(index.get())),
            Some(_) | None => {
                self.member.lost.clone_from(lost);
                RegistrationStep::Propose
            }
        }
    }

    /// Takes the outcome of a proposal. A server with peers tries again without a limit: they may be starting.
    pub(crate) fn on_proposed(&mut self, outcome: ProposalOutcome, is_alone: bool) -> RegistrationStep {
        match outcome {
            Ok(index) => RegistrationStep::LookForLost(*self.committed.insert(index)),
            Err(ProposeError::Unavailable(Unavailable::NotController { .. } | Unavailable::LeadershipLost))
                if !is_alone =>
            {
                RegistrationStep::Propose
            }
            Err(error) => RegistrationStep::Fail(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;
    use crate::rules::no_controller;

    fn begun() -> Registration {
        let id = BrokerId::new("a").unwrap();
        let config = BrokerConfig::new(Arc::new(MemoryVolume::new()), id.clone());
        let directory = DirectoryId::new(&"a".repeat(22)).unwrap();
        let mut registration = Registration::new(&config, id, RaftId::FOUNDER, directory, Missing::Nothing, 2);
        assert_eq!(registration.on_looked(&BTreeSet::new()), RegistrationStep::Propose);
        registration
    }

    #[test]
    fn a_server_serves_only_after_a_registration_that_names_all_lost_logs() {
        let mut registration = begun();
        let lost = BTreeSet::from([(StreamId::new(4), PartitionId::default())]);
        let first = LogIndex::new(7);
        assert_eq!(registration.on_proposed(Ok(first), false), RegistrationStep::LookForLost(first));
        assert_eq!(registration.on_looked(&lost), RegistrationStep::Propose);
        let Command::RegisterBroker(command) = registration.command() else { panic!("it is a registration") };
        assert_eq!(command.member.unwrap().lost, lost);
        registration.on_proposed(Ok(LogIndex::new(9)), false);
        assert_eq!(registration.on_looked(&lost), RegistrationStep::Serve(BrokerIncarnation::new(9)));
    }

    #[test]
    fn only_a_server_with_peers_waits_for_a_controller() {
        assert_eq!(begun().on_proposed(Err(no_controller()), false), RegistrationStep::Propose);
        assert_eq!(begun().on_proposed(Err(no_controller()), true), RegistrationStep::Fail(no_controller()));
    }
}
