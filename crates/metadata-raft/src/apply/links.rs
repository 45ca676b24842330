//! Changes links and linked streams.

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{AlterStream, ChangeLinked, LinkCommand};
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
            LinkCommand::Create { stream, value } => {
                let (name, events) = (stream.name.clone(), self.create_stream(index, stream)?);
                self.links.streams.insert(name, Linked { entry: LinkEntry { version, value }, ..Linked::default() });
                Ok(events)
            }
            LinkCommand::Change(ChangeLinked { name, stream_id, entry, partitions, changes }) => {
                self.streams.get(name.as_str()).filter(|it| it.id == stream_id).ok_or(Rejection::StreamNotFound)?;
                let present = self.links.streams.get(&name);
                entry.iter().try_for_each(|new| check(present.map(|it| &it.entry), new))?;
                for (id, new) in &partitions {
                    check(present.and_then(|it| Some(&it.partitions.get(id)?.entry)), &new.entry)?;
                }
                let linked = self.links.streams.entry(name.clone()).or_default();
                if let Some(entry) = entry {
                    linked.entry = LinkEntry { version, ..entry };
                }
                for (id, LinkedPartition { entry, gaps }) in partitions {
                    linked.partitions.insert(id, LinkedPartition { entry: LinkEntry { version, ..entry }, gaps });
                }
                if changes == Default::default() {
                    return Ok(Vec::new());
                }
                self.alter_stream(index, &AlterStream { name, changes, unset: Vec::new() })
            }
        }
    }
}

fn check(present: Option<&LinkEntry>, new: &LinkEntry) -> Result<(), Rejection> {
    (present.map_or(0, |it| it.version) == new.version).then_some(()).ok_or(Rejection::Stale)
}
