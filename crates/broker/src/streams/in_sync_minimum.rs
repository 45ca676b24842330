//! How many in-sync replicas a message under `ALL` needs if a minimum is configured. The replica count limits it.

use liftbridge_metadata_raft::{Partition as AgreedPartition, ReplicaCount, Stream};
use liftbridge_types::StreamSettings;

/// The most in-sync replicas that a message of this partition can need. Usually this is the number of replicas that
/// each partition of the stream should have. A higher minimum would refuse messages for ever.
///
/// The limit does not follow the present number of replicas. If one is missing because its server was removed, the
/// configured minimum still applies. Only a stream that has up to a number of replicas, such as the one of the cursors,
/// has no more than there are servers. Its limit is the present number.
///
/// The cluster decides which replicas are eligible by the minimum as it is configured. While a replica out of sync is
/// eligible, nothing may be committed without it. Otherwise it could become the leader and lack messages. A partition
/// that is moving has more replicas than its stream asks for. So while a replica is eligible, the limit includes all
/// of them.
pub(crate) fn in_sync_limit(stream: &Stream, agreed: &AgreedPartition) -> u32 {
    let kept_by = u32::try_from(agreed.replicas.len()).unwrap_or(u32::MAX);
    let wanted = if matches!(stream.replicas, ReplicaCount::UpTo(_)) { kept_by } else { stream.replica_count };
    if agreed.eligible.is_empty() { wanted } else { wanted.max(kept_by) }
}

/// The minimum of in-sync replicas for a partition, as far as its replicas allow. It comes from the stream's settings,
/// or else from this server's configuration.
pub(crate) fn in_sync_minimum(defaults: &StreamSettings, stream: &Stream, agreed: &AgreedPartition) -> Option<u32> {
    let configured = stream.overrides.min_isr.or(defaults.min_isr);
    configured.map(|minimum| minimum.min(in_sync_limit(stream, agreed)))
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{
        BrokerId, LeaderEpoch, Offset, PartitionEpoch, SettingOverrides, StreamId, StreamName, Subject, Timestamp,
    };

    use super::*;

    /// A partition with these replicas, one letter each.
    fn partition(replicas: &str, in_sync: &str, eligible: &str) -> AgreedPartition {
        let ids = |names: &str| names.chars().map(|name| BrokerId::new(&name.to_string()).unwrap()).collect();
        AgreedPartition {
            leader: in_sync.chars().next().map(|name| BrokerId::new(&name.to_string()).unwrap()),
            isr: ids(in_sync),
            eligible: ids(eligible),
            replicas: ids(replicas),
            leader_epoch: LeaderEpoch::new(1),
            epoch: PartitionEpoch::new(1),
            paused: false,
            paused_itself: false,
            readonly: false,
            pause_changes: None,
            readonly_changes: None,
            leaving: [].into(),
            joined: [].into(),
            majority_of: replicas.len(),
            trimmed_to: Offset::ZERO,
            archive: Default::default(),
            loss: None,
            unclean_epoch: None,
            given_up_end: Offset::ZERO,
            tombstones: None,
        }
    }

    fn stream(replicas: ReplicaCount, replica_count: u32) -> Stream {
        Stream {
            id: StreamId::new(1),
            name: StreamName::new("s").unwrap(),
            subject: Subject::new("s").unwrap(),
            group: None,
            replicas,
            replica_count,
            overrides: SettingOverrides::default(),
            created_at: Timestamp::EPOCH,
            is_internal: false,
            resume_all: false,
            partitions: Vec::new(),
        }
    }

    fn limit(replica_count: u32, agreed: &AgreedPartition) -> u32 {
        in_sync_limit(&stream(ReplicaCount::Exactly(replica_count), replica_count), agreed)
    }

    #[test]
    fn a_stream_with_up_to_a_number_of_replicas_needs_no_more_than_it_has() {
        let cursors = stream(ReplicaCount::UpTo(3), 3);
        assert_eq!(in_sync_limit(&cursors, &partition("a", "a", "")), 1);
        assert_eq!(in_sync_limit(&cursors, &partition("abc", "a", "b")), 3);
    }

    #[test]
    fn no_message_needs_more_replicas_than_its_stream_is_to_have() {
        assert_eq!(limit(1, &partition("a", "a", "")), 1);
        assert_eq!(limit(3, &partition("abc", "ab", "c")), 3);
        assert_eq!(limit(3, &partition("ab", "ab", "")), 3, "the server of one was removed");
        assert_eq!(limit(1, &partition("ab", "a", "")), 1, "it moves, and nothing waits for the one that comes");
    }

    #[test]
    fn nothing_is_committed_without_a_replica_that_may_lead() {
        assert_eq!(limit(3, &partition("abcd", "abd", "c")), 4);
    }
}
