//! Forges the answers and commands of a [`ClusterFault`].

use liftbridge_broker::calls::{Answer, Call, LeaderEpochEnd, ProposeAnswer, ServerTime};
use liftbridge_metadata_raft::{BrokerLife, Command, DeclareSettings, Tombstones, TombstonesUpdate};
use liftbridge_types::Offset;

use super::World;
use super::configuring::MESSAGES_SETTING;
use crate::cluster::checkers::Verdict;
use crate::cluster::defaults::Defaults;
use crate::cluster::fault::ClusterFault;
use crate::cluster::words::{Packet, Target};

impl World {
    pub(in crate::cluster) fn with_fault(self, fault: Option<ClusterFault>) -> Self {
        Self { fault, ..self }
    }

    /// The answer that the server `from` gets instead of a true one.
    pub(super) fn forged_answer(&self, from: u64, packet: &Packet) -> Option<Packet> {
        let Packet::Call(number, call) = packet else { return None };
        let answer = match (self.fault?, call) {
            (ClusterFault::FalseConfirmation, Call::EpochEnd(asked)) => {
                let end =
                    LeaderEpochEnd { epoch: Some(asked.epoch), end: Offset::MAX, first_damaged: None, first_gap: None };
                Answer::EpochEnd(Some(end))
            }
            (ClusterFault::EchoedTime, Call::Time(_)) if !self.mended_at.is_zero() => {
                Answer::Time(ServerTime { own: self.servers[&from].wall(self.now), agreed: None })
            }
            (ClusterFault::UnreportedLinks, Call::Propose(it))
                if matches!(it.command, Command::ReportUnreachable(_)) =>
            {
                Answer::Propose(ProposeAnswer::Refused { reason: "planted".to_owned() })
            }
            _ => return None,
        };
        Some(Packet::Answer(*number, Some(answer)))
    }

    /// Declares the worst limit on messages for all servers.
    pub(super) fn impose_defaults(&mut self) -> Verdict {
        let limit = Defaults::worst().retention.messages.expect("it has one");
        for (id, broker) in self.agreed()?.brokers().iter() {
            let mut settings = broker.settings.as_deref().cloned().unwrap_or_default();
            settings.insert(MESSAGES_SETTING.to_owned(), limit);
            let broker = BrokerLife { id: id.clone(), incarnation: broker.incarnation };
            self.ask(Command::DeclareSettings(DeclareSettings { broker, settings }), None)?;
        }
        Ok(())
    }

    /// Lets the tombstones before `removable_end` go, whatever the replicas have.
    pub(super) fn forge_removable_end(&mut self, target: &Target, removable_end: Offset) -> Verdict {
        let state = self.agreed()?;
        let stream = state.streams().get(target.name.as_str()).ok_or("the stream is gone")?;
        let agreed = stream.partition(target.key.partition).ok_or("the partition is gone")?;
        let version = agreed.tombstones.as_ref().map(|it| it.version).unwrap_or_default();
        let tombstones = Tombstones { version, removable_end, ..Tombstones::default() };
        let update =
            TombstonesUpdate { partition: stream.name_of(target.key.partition), epoch: agreed.epoch, tombstones };
        self.ask(Command::UpdateTombstones(vec![update]), None).map(drop)
    }
}
