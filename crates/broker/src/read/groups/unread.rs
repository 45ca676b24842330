//! Finds partitions that their group member does not read, though it gives signs of life. Existing clients end a
//! subscription for good when the partition is paused, or has no leader for half a minute. They subscribe again
//! only when the partition is assigned to them anew.
//!
//! So the leader of such a partition reports it to the group's coordinator. The coordinator leaves the partition
//! out of one answer to the member. The member gives it up, and begins to read it after the next answer. Other
//! members do not notice.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use liftbridge_groups::members::UnreadPartitions;
use liftbridge_types::{GroupId, PartitionId, StreamId};

use crate::node::Node;

/// How many times in a consumer's timeout the leader looks for partitions that are not read.
const LOOKS_PER_TIMEOUT: u32 = 3;
/// How many timeouts a member has to begin anew. It needs two answers, and may ask for each as late as one timeout
/// after the last.
const TIMEOUTS_TO_BEGIN: u32 = 2;

type Unread = (GroupId, (StreamId, PartitionId));

/// The time since which partitions are not read, counted from any fixed moment.
#[derive(Debug, Default)]
struct UnreadSince(BTreeMap<Unread, Duration>);

impl UnreadSince {
    /// The partitions that have not been read for too long, by group. `unread` has all partitions that are not read
    /// `now`, each with the time that is too long for it.
    fn look(&mut self, now: Duration, unread: BTreeMap<Unread, Duration>) -> Vec<UnreadPartitions> {
        self.0.retain(|known, _| unread.contains_key(known));
        let mut overdue: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
        for (unread, timeout) in unread {
            let since = self.0.entry(unread.clone()).or_insert(now);
            if now.saturating_sub(*since) >= timeout {
                *since = now + timeout * TIMEOUTS_TO_BEGIN;
                let (group, partition) = unread;
                overdue.entry(group).or_default().push(partition);
            }
        }
        overdue.into_iter().map(|(group, partitions)| UnreadPartitions { group, partitions }).collect()
    }
}

/// Reports partitions that this broker leads and that are not read to their coordinators, until the node is
/// dropped.
pub(crate) async fn tell_of_the_unread(node: Weak<Node>) {
    let Some(session_timeout) = node.upgrade().map(|node| node.group_timeouts.consumer) else { return };
    let mut since = UnreadSince::default();
    loop {
        tokio::time::sleep(session_timeout / LOOKS_PER_TIMEOUT).await;
        let Some(node) = node.upgrade().filter(|node| node.member.lifecycle.is_running()) else { return };
        for unread in since.look(node.replicas.clock.elapsed(), unread_here(&node)) {
            tell(&node, unread).await;
        }
    }
}

/// The partitions that this broker leads, that could be read, and that are not read by their member. Each has the
/// time for which that member may be silent.
fn unread_here(node: &Node) -> BTreeMap<Unread, Duration> {
    let state = node.member.metadata.state();
    let mut unread = BTreeMap::new();
    for group in state.groups().iter() {
        for stream in group.assignment.stream_names().filter_map(|name| node.replicas.streams.get(name.as_str())) {
            for partition in &stream.partitions {
                let key @ (_, id) = (stream.id, partition.route().partition);
                let reader = group.assignment.reader(stream.name.as_str(), id);
                let Some(member) = reader.and_then(|reader| group.members.get(reader)) else { continue };
                let leading = partition.leading_replica().filter(|replica| !replica.is_pausing());
                // A member that has read all of a read-only partition has ended its subscription as it should.
                if leading.is_some() && !partition.is_readonly() && !node.group_readers.is_read(key, &group.id) {
                    let timeout = member.timeout.unwrap_or(node.group_timeouts.consumer);
                    unread.insert((group.id.clone(), key), timeout);
                }
            }
        }
    }
    unread
}

/// Reports partitions to the coordinator of their group. If it cannot be reached, they are reported again later.
async fn tell(node: &Node, unread: UnreadPartitions) {
    let coordinator =
        node.member.metadata.state().groups().get(unread.group.as_str()).and_then(|it| it.coordinator.clone());
    let Some(coordinator) = coordinator else { return };
    tracing::info!(group = %unread.group, partitions = unread.partitions.len(),
        "partitions are not read by the consumers that they are assigned to, and are assigned to them anew");
    if let Err(error) = node.member.ask(&coordinator, unread).await {
        tracing::debug!(%error, "a coordinator was not told which partitions are not read");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_report_a_member_has_time_to_read_the_partition_before_the_next_report() {
        let mut since = UnreadSince::default();
        let unread =
            |group: &str, stream| (GroupId::new(group).unwrap(), (StreamId::new(stream), PartitionId::default()));
        let mut told = |seconds, unread: &[&Unread]| {
            let unread = unread.iter().map(|unread| ((*unread).clone(), Duration::from_secs(10)));
            let overdue = since.look(Duration::from_secs(seconds), unread.collect());
            let of_group = |told: UnreadPartitions| format!("{}{}", told.group, told.partitions.len());
            overdue.into_iter().map(of_group).collect::<Vec<_>>().join(" ")
        };
        let (one, other, others) = (unread("g", 1), unread("g", 2), unread("h", 1));
        assert_eq!(told(0, &[&one, &other, &others]), "");
        assert_eq!(told(5, &[&one, &others]), "", "the other one is read");
        assert_eq!(told(10, &[&one, &other, &others]), "g1 h1");
        assert_eq!(told(20, &[&one, &other, &others]), "g1", "that was the other one");
        assert_eq!(told(39, &[&one, &other]), "");
        assert_eq!(told(40, &[&one, &other]), "g1");
    }
}
