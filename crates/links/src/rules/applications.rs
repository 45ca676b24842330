//! Which streams have to change their writer together. A queue cannot work while its dead letter stream is a mirror,
//! and a transaction cannot commit its output in one cluster and its position in another.

use std::collections::{BTreeMap, BTreeSet};

/// For each queue and each transactional job, the streams that it reads or writes.
#[derive(Default)]
pub(crate) struct StreamUsers(BTreeMap<String, BTreeSet<String>>);

impl StreamUsers {
    pub(crate) fn add(&mut self, group: String, streams: impl IntoIterator<Item = String>) {
        self.0.entry(group).or_default().extend(streams);
    }

    /// The other streams that the `named` ones need, directly or through further ones. Each comes with the group that
    /// brings it in.
    pub(crate) fn needed_by(&self, named: &BTreeSet<String>) -> BTreeMap<String, String> {
        let mut groups_by_stream = BTreeMap::<&String, Vec<&String>>::new();
        for (group, streams) in &self.0 {
            for stream in streams {
                groups_by_stream.entry(stream).or_default().push(group);
            }
        }
        let mut unvisited = BTreeMap::from_iter(&self.0);
        let mut needed = BTreeMap::new();
        let mut pending = Vec::from_iter(named);
        while let Some(stream) = pending.pop() {
            for group in groups_by_stream.remove(stream).unwrap_or_default() {
                for other in unvisited.remove(group).into_iter().flatten().filter(|it| !named.contains(*it)) {
                    needed.entry(other.clone()).or_insert_with(|| group.clone());
                    pending.push(other);
                }
            }
        }
        needed
    }
}
