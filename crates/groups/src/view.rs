//! A group of either kind, as operators see it.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_metadata_raft::Group;

/// The members and positions of a group, as far as one server knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    /// Its members, by id.
    pub members: Vec<MemberView>,
    /// The next offset to read in each partition, by the name of the stream.
    pub positions: BTreeMap<String, BTreeMap<i32, i64>>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberView {
    /// Its id.
    pub id: String,
    /// The streams that it has asked for. Some may be deleted.
    pub streams: Vec<String>,
    /// The partitions that it reads, by stream.
    pub partitions: Vec<(String, Vec<i32>)>,
}

impl GroupView {
    /// The streams in whose partitions the group has a lag: those that its members read, and those in which it has a
    /// position. `liftbridge-admin groups lag` has the same rule.
    pub fn streams(&self) -> BTreeSet<&str> {
        let read = self.members.iter().flat_map(|member| &member.partitions).filter(|(_, read)| !read.is_empty());
        read.map(|(stream, _)| stream).chain(self.positions.keys()).map(String::as_str).collect()
    }

    /// Adds a position.
    pub fn place(&mut self, stream: &str, partition: i32, next: i64) {
        self.positions.entry(stream.to_owned()).or_default().insert(partition, next);
    }
}

impl MemberView {
    /// The members of one of Liftbridge's own groups.
    pub fn all_of(group: &Group) -> Vec<Self> {
        let members = group.members.iter().map(|(id, member)| {
            let read = group.assignment.of(id);
            Self {
                id: id.to_string(),
                streams: member.streams.iter().map(ToString::to_string).collect(),
                partitions: read
                    .map(|(name, read)| (name.to_string(), read.iter().map(|it| it.to_wire()).collect()))
                    .collect(),
            }
        });
        members.collect()
    }
}
