//! The requests of an operator: moving replicas, and changing the minimum of in-sync replicas.

use std::sync::Arc;

use liftbridge_broker::ReplicaChange;
use liftbridge_metadata_raft::{
    AlterStream, AssignReplicas, ClusterState, Command, PartitionName, SetReplicaCount, Stream,
};
use liftbridge_types::{BrokerId, SettingOverrides, StreamName, StreamSetting};

use super::{Step, World};
use crate::cluster::jetstream;
use crate::cluster::mqtt::TOPIC_STREAMS;
use crate::cluster::words::{COMPACTED_OUTPUT, OUTPUT};

impl World {
    /// Moves the replicas of a partition, of a stream or of one server, or balances them over all servers.
    pub(super) fn move_replicas(&mut self) -> Step {
        let Some(state) = self.furthest_state().filter(|state| state.brokers().iter().len() > 0) else {
            return Ok(self.idle("no server serves"));
        };
        let command = match self.dice.below(6) {
            0 | 1 => return self.drain_or_rebalance(),
            2 => {
                // The server that keeps the last replica may just have lost its files.
                let fewest = if self.has_lost_nothing() { 1 } else { 2 };
                let count = fewest + u32::try_from(self.dice.below(3)).expect("it is small");
                // The change may be committed much later, and then any server may be left with the only copy.
                self.is_daring |= count == 1;
                Command::SetReplicaCount(SetReplicaCount { name: self.some_stream(), count })
            }
            _ => match self.other_replicas(&state) {
                Some(command) => command,
                None => return Ok(self.idle("nothing to act on")),
            },
        };
        self.ask(command, None)
    }

    /// The broker plans these moves, so a command to the metadata would not do.
    pub(super) fn drain_or_rebalance(&mut self) -> Step {
        let change = match self.one_of(|_| true).filter(|_| self.dice.percent(50)) {
            Some(number) => ReplicaChange::OfServer { id: number.to_string(), drained: self.dice.percent(40) },
            None => ReplicaChange::OfAll,
        };
        let told = format!("moves {change:?}");
        self.serve_anywhere(|client| client.move_replicas(change))?;
        Ok(told)
    }

    fn other_replicas(&mut self, state: &ClusterState) -> Option<Command> {
        let stream = state.streams().get(self.some_stream().as_str())?;
        let numbered: Vec<_> = stream.numbered_partitions().collect();
        let (partition, _) = numbered[self.dice.index(numbered.len())];
        let mut ids: Vec<BrokerId> = state.brokers().iter().map(|(id, _)| id.clone()).collect();
        let count = usize::try_from(stream.replica_count).expect("it is small");
        let mut replicas = Vec::new();
        while replicas.len() < count && !ids.is_empty() {
            replicas.push(ids.swap_remove(self.dice.index(ids.len())));
        }
        let partition = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition };
        Some(Command::AssignReplicas(AssignReplicas { partition, replicas }))
    }

    /// Changes how many in-sync replicas a stream needs. One is not enough if a server may lose acknowledged
    /// records.
    pub(super) fn alter_stream(&mut self) -> Step {
        let name = self.some_stream();
        let (mut changes, mut unset) = (SettingOverrides::default(), Vec::new());
        // Do not ask for more in-sync replicas than there are replicas.
        match self.dice.below(3) {
            0 => unset.push(StreamSetting::MinIsr),
            1 if self.is_daring || self.has_lost_nothing() => {
                self.is_daring = true;
                changes.min_isr = Some(1);
            }
            _ => changes.min_isr = Some(2),
        }
        self.ask(Command::AlterStream(AlterStream { name, changes, unset }), None)
    }

    fn has_lost_nothing(&self) -> bool {
        let are_whole = self.servers.values().all(|server| server.disks == 1 && !server.expelled);
        !self.is_lossy() && self.rotten.is_none() && self.lost_files.is_empty() && are_whole
    }

    /// Resets the minimum of a stream that asks for more in-sync replicas than it has replicas. Otherwise nothing
    /// would ever be committed there.
    pub(super) fn relax_minimum(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(self.idle("nothing to act on")) };
        let is_strict = |stream: &&Arc<Stream>| stream.overrides.min_isr.is_some_and(|min| min > stream.replica_count);
        let Some(name) = state.streams().iter().find(is_strict).map(|stream| stream.name.clone()) else {
            return Ok(self.idle("nothing to act on"));
        };
        let (changes, unset) = (SettingOverrides::default(), vec![StreamSetting::MinIsr]);
        self.ask(Command::AlterStream(AlterStream { name, changes, unset }), None)
    }

    /// Gives the servers' own tables segments as small as all others. Otherwise no run would compact them.
    pub(super) fn shrink_table_segments(&mut self) -> Result<(), String> {
        let Some(state) = self.furthest_state() else { return Ok(()) };
        let segment_max_bytes = Some(self.servers[&1].settings.segment_bytes_max);
        for stream in state.streams().iter() {
            if stream.overrides.segment_max_bytes > segment_max_bytes {
                let changes = SettingOverrides { segment_max_bytes, ..SettingOverrides::default() };
                self.ask(
                    Command::AlterStream(AlterStream { name: stream.name.clone(), changes, unset: Vec::new() }),
                    None,
                )?;
            }
        }
        Ok(())
    }

    pub(super) fn some_stream(&mut self) -> StreamName {
        if self.applications.is_on() && self.dice.percent(50) {
            return StreamName::new(jetstream::STREAM).expect("a legal name");
        }
        if self.removing.is_on() && self.dice.percent(70) {
            return self.some_removing_stream();
        }
        if self.servers[&1].settings.has_tables && self.dice.percent(50) {
            return StreamName::new(crate::cluster::tables::STREAM).expect("a legal name");
        }
        if self.fleet.is_on() && self.dice.percent(50) {
            return StreamName::new(TOPIC_STREAMS[self.dice.index(TOPIC_STREAMS.len())]).expect("a legal name");
        }
        if (self.transacting.is_on() || self.queueing.is_on) && self.dice.percent(30) {
            return StreamName::new([OUTPUT, COMPACTED_OUTPUT][self.dice.index(2)]).expect("a legal name");
        }
        StreamName::new(&self.some_name()).expect("a legal name")
    }
}
