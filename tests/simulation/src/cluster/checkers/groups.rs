//! Rule: in one epoch, a consumer group is the same on all servers, and each partition that it reads has one
//! reader.

use std::collections::BTreeMap;

use liftbridge_metadata_raft::{ClusterState, CoordinatorReports, Group};
use liftbridge_types::{GroupEpoch, GroupId, PartitionId, StreamName};

use super::Verdict;

/// Each group as it was in each epoch that was seen.
#[derive(Debug, Default)]
pub(in crate::cluster) struct GroupEpochs {
    seen: BTreeMap<(GroupId, GroupEpoch), Group>,
}

impl GroupEpochs {
    /// Checks the groups that a server knows.
    pub(in crate::cluster) fn on_known(&mut self, server: u64, state: &ClusterState) -> Verdict {
        for group in state.groups().iter() {
            check_readers(group, state)?;
            // Reports about the coordinator change within an epoch.
            let group = Group { reports: CoordinatorReports::default(), ..Group::clone(group) };
            let (id, epoch) = (group.id.clone(), group.epoch);
            let first = self.seen.entry((id, epoch)).or_insert_with(|| group.clone());
            if *first != group {
                return Err(format!("server {server} knows {group:?}, another one {first:?}"));
            }
        }
        Ok(())
    }
}

fn check_readers(group: &Group, state: &ClusterState) -> Verdict {
    let mut readers: BTreeMap<(StreamName, PartitionId), usize> = BTreeMap::new();
    let wanted = group.members.values().flat_map(|member| &member.streams);
    for stream in wanted.filter_map(|name| state.streams().get(name.as_str())) {
        readers.extend(stream.numbered_partitions().map(|(id, _)| ((stream.name.clone(), id), 0)));
    }
    for member in group.members.keys() {
        for (stream, partitions) in group.assignment.of(member) {
            for partition in partitions {
                *readers.entry((stream.clone(), partition)).or_default() += 1;
            }
        }
    }
    match readers.into_iter().find(|(_, count)| *count != 1) {
        None => Ok(()),
        Some(((stream, partition), count)) => {
            Err(format!("partition {partition} of {stream} has {count} readers: {group:?}"))
        }
    }
}
