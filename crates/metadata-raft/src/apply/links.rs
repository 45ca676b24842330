//! Changes links and linked streams.

use crate::cluster_event::{ChangedPartitions, ClusterEvent};
use crate::cluster_state::ClusterState;
use crate::command::{AddPartitions, AlterStream, ChangeLinked, DeleteStream, LinkCommand, LinkVersion};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{LinkEntry, Linked, LinkedPartition};

impl ClusterState {
    pub(crate) fn change_links(
        &mut self,
        index: LogIndex,
        command: LinkCommand,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let version = index.get();
        match command {
            LinkCommand::Put { name, entry } => {
                check(self.links.links.get(&name), &entry)?;
                match entry.value.is_empty() {
                    true => self.links.links.remove(&name),
                    false => self.links.links.insert(name, LinkEntry { version, ..entry }),
                };
                Ok(Vec::new())
            }
            LinkCommand::Create { stream, value, link } => {
                self.check_link(link)?;
                let (name, events) = (stream.name.clone(), self.create_stream(index, stream)?);
                self.links.streams.insert(name, Linked { entry: LinkEntry { version, value }, ..Linked::default() });
                Ok(events)
            }
            LinkCommand::Replace { stream, entry } => {
                check(self.links.streams.get(&stream.name).map(|it| &it.entry), &entry)?;
                // On a copy, because a creation that is refused must not leave the stream deleted.
                let mut next = self.clone();
                let mut events = next.delete_stream(index, &DeleteStream::named(stream.name.clone()))?;
                events
                    .extend(next.change_links(index, LinkCommand::Create { stream, value: entry.value, link: None })?);
                *self = next;
                Ok(events)
            }
            LinkCommand::Change(change) => self.change_linked(index, change),
        }
    }

    fn change_linked(&mut self, index: LogIndex, change: ChangeLinked) -> Result<Vec<ClusterEvent>, Rejection> {
        let ChangeLinked { name, stream_id, entry, partitions, changes, link, partition_count } = change;
        let version = index.get();
        self.check_link(link)?;
        self.streams.get(name.as_str()).filter(|it| it.id == stream_id).ok_or(Rejection::StreamNotFound)?;
        let present = self.links.streams.get(&name);
        entry.iter().try_for_each(|new| check(present.map(|it| &it.entry), new))?;
        for (id, new) in &partitions {
            check(present.and_then(|it| Some(&it.partitions.get(id)?.entry)), &new.entry)?;
        }
        let hides_others = partitions.iter().filter(|(id, new)| new.hidden != self.links.hidden(name.as_str(), *id));
        let changed = Vec::from_iter(hides_others.map(|(id, _)| *id));
        let mut events = Vec::new();
        if let Some(partitions) = partition_count {
            events = self.add_partitions(index, &AddPartitions { name: name.clone(), partitions })?;
        }
        if !changed.is_empty() {
            let changed = ChangedPartitions { stream: stream_id, name: name.clone(), partitions: changed };
            events.push(ClusterEvent::OffsetsHidden(changed));
        }

        let linked = self.links.streams.entry(name.clone()).or_default();
        if let Some(entry) = entry {
            linked.entry = LinkEntry { version, ..entry };
        }
        for (id, partition) in partitions {
            let entry = LinkEntry { version, ..partition.entry };
            linked.partitions.insert(id, LinkedPartition { entry, ..partition });
        }
        if changes != Default::default() {
            events.extend(self.alter_stream(index, &AlterStream { name, changes, unset: Vec::new() })?);
        }
        Ok(events)
    }

    fn check_link(&self, seen: Option<LinkVersion>) -> Result<(), Rejection> {
        let Some(LinkVersion { name, version }) = seen else { return Ok(()) };
        check(self.links.links.get(&name), &LinkEntry { version, ..LinkEntry::default() })
    }
}

fn check(present: Option<&LinkEntry>, new: &LinkEntry) -> Result<(), Rejection> {
    (present.map_or(0, |it| it.version) == new.version).then_some(()).ok_or(Rejection::Stale)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{Offset, PartitionId, SettingOverrides, StreamName, Subject, Timestamp};

    use super::*;
    use crate::apply::testing::Cluster;
    use crate::codec::{decode_snapshot, encode_snapshot};
    use crate::command::{Command, CreateStream, FAILOVER_LEVEL, LINK_VERSIONS_LEVEL, ReplicaCount};

    fn orders(replicas: u32) -> CreateStream {
        CreateStream {
            name: StreamName::new("orders").unwrap(),
            subject: Subject::new("orders").unwrap(),
            group: None,
            partitions: 1,
            replicas: ReplicaCount::Exactly(replicas),
            overrides: SettingOverrides::default(),
            at: Timestamp::EPOCH,
        }
    }

    fn with_orders() -> Cluster {
        let mut cluster = Cluster::of(3);
        cluster.state.feature_level = FAILOVER_LEVEL;
        cluster.done(Command::from(LinkCommand::Create { stream: orders(1), value: "old".into(), link: None }));
        cluster
    }

    /// It names the present version of the stream's entry.
    fn change_of_orders(cluster: &Cluster) -> ChangeLinked {
        let entry = Some(cluster.state.links.streams["orders"].entry.clone());
        ChangeLinked { entry, ..ChangeLinked::of(orders(1).name, cluster.state.streams.get("orders").unwrap().id) }
    }

    #[test]
    fn of_new_partitions_and_a_promotion_that_have_read_the_same_version_the_later_is_stale() {
        let cluster = with_orders();
        let promotion = LinkCommand::Change(change_of_orders(&cluster));
        let growth = LinkCommand::Change(ChangeLinked { partition_count: Some(2), ..change_of_orders(&cluster) });
        assert_eq!(Command::from(growth.clone()).feature_level(), LINK_VERSIONS_LEVEL);
        for (first, second, partition_count) in [(&growth, &promotion, 2), (&promotion, &growth, 1)] {
            let mut state = cluster.state.clone();
            state.change_links(LogIndex::new(1000), first.clone()).unwrap();
            assert_eq!(state.change_links(LogIndex::new(1001), second.clone()).err(), Some(Rejection::Stale));
            assert_eq!(state.streams.get("orders").unwrap().partitions.len(), partition_count);
        }
    }

    #[test]
    fn a_link_that_was_removed_or_changed_links_no_stream() {
        let mut cluster = with_orders();
        cluster.state.feature_level = LINK_VERSIONS_LEVEL;
        let put = |version, value: &'static str| LinkCommand::Put {
            name: "eu".to_owned(),
            entry: LinkEntry { version, value: value.into() },
        };
        cluster.done(Command::from(put(0, "merge *")));
        let version = cluster.state.links.links["eu"].version;
        let link = Some(LinkVersion { name: "eu".to_owned(), version });
        let stream = CreateStream { name: StreamName::new("mail").unwrap(), ..orders(1) };
        let creation = LinkCommand::Create { stream, value: "merge".into(), link: link.clone() };
        for command in [creation, LinkCommand::Change(ChangeLinked { link, ..change_of_orders(&cluster) })] {
            for value in ["", "mirror *"] {
                let mut state = cluster.state.clone();
                state.change_links(LogIndex::new(1000), put(version, value)).unwrap();
                assert_eq!(state.change_links(LogIndex::new(1001), command.clone()).err(), Some(Rejection::Stale));
            }
            cluster.done(Command::from(command));
        }
    }

    #[test]
    fn a_replacement_that_is_stale_or_refused_deletes_nothing() {
        let before = with_orders().state;
        let present = before.links.streams["orders"].entry.clone();
        for (stream, entry) in [(orders(1), LinkEntry::default()), (orders(4), present)] {
            let mut state = before.clone();
            assert!(state.change_links(LogIndex::new(1000), LinkCommand::Replace { stream, entry }).is_err());
            assert_eq!(state, before);
        }
    }

    #[test]
    fn hidden_offsets_need_their_level_and_outlast_a_snapshot() {
        let mut cluster = with_orders();
        let hidden = vec![Offset::new(2)..Offset::new(4), Offset::new(7)..Offset::new(8)];
        let partition = LinkedPartition { hidden: hidden.clone(), ..LinkedPartition::default() };
        let command = Command::from(LinkCommand::Change(ChangeLinked {
            partitions: vec![(PartitionId::default(), partition)],
            ..change_of_orders(&cluster)
        }));
        assert_eq!(command.feature_level(), FAILOVER_LEVEL);
        cluster.done(command);
        let snapshot = encode_snapshot(LogIndex::new(1), 1, &[], &[], &cluster.state);
        assert_eq!(decode_snapshot(&snapshot).unwrap().state.links.hidden("orders", PartitionId::default()), hidden);
    }
}
