//! The requests and their responses. Names, order and versions of the fields are those of the message schemas of Apache
//! Kafka 4.4 (copyright The Apache Software Foundation, Apache License 2.0). Tagged fields are skipped.

pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod api_versions;
pub mod create_acls;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod elect_leaders;
pub mod fetch;
pub mod find_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod sync_group;

use crate::api::apis;

// Key, name, versions, and the first flexible version. The ranges are Kafka's, because clients choose features by them.
// `Produce` ends at 11: from 12 on it promises transactions.
apis! {
    produce: 0 "Produce", 3..=11, Some(9);
    fetch: 1 "Fetch", 4..=18, Some(12);
    list_offsets: 2 "ListOffsets", 1..=11, Some(6);
    metadata: 3 "Metadata", 0..=13, Some(9);
    offset_commit: 8 "OffsetCommit", 2..=10, Some(8);
    offset_fetch: 9 "OffsetFetch", 1..=10, Some(6);
    find_coordinator: 10 "FindCoordinator", 0..=6, Some(3);
    join_group: 11 "JoinGroup", 0..=9, Some(6);
    heartbeat: 12 "Heartbeat", 0..=4, Some(4);
    leave_group: 13 "LeaveGroup", 0..=5, Some(4);
    sync_group: 14 "SyncGroup", 0..=5, Some(4);
    describe_groups: 15 "DescribeGroups", 0..=6, Some(5);
    list_groups: 16 "ListGroups", 0..=5, Some(3);
    sasl_handshake: 17 "SaslHandshake", 0..=1, None;
    api_versions: 18 "ApiVersions", 0..=5, Some(3);
    create_topics: 19 "CreateTopics", 2..=7, Some(5);
    delete_topics: 20 "DeleteTopics", 1..=6, Some(4);
    delete_records: 21 "DeleteRecords", 0..=2, Some(2);
    init_producer_id: 22 "InitProducerId", 0..=5, Some(2);
    offset_for_leader_epoch: 23 "OffsetForLeaderEpoch", 2..=4, Some(4);
    describe_acls: 29 "DescribeAcls", 1..=3, Some(2);
    create_acls: 30 "CreateAcls", 1..=3, Some(2);
    delete_acls: 31 "DeleteAcls", 1..=3, Some(2);
    describe_configs: 32 "DescribeConfigs", 1..=4, Some(4);
    alter_configs: 33 "AlterConfigs", 0..=2, Some(2);
    describe_log_dirs: 35 "DescribeLogDirs", 1..=5, Some(2);
    sasl_authenticate: 36 "SaslAuthenticate", 0..=2, Some(2);
    create_partitions: 37 "CreatePartitions", 0..=3, Some(2);
    delete_groups: 42 "DeleteGroups", 0..=3, Some(2);
    elect_leaders: 43 "ElectLeaders", 0..=2, Some(2);
    incremental_alter_configs: 44 "IncrementalAlterConfigs", 0..=1, Some(1);
    alter_partition_reassignments: 45 "AlterPartitionReassignments", 0..=1, Some(0);
    list_partition_reassignments: 46 "ListPartitionReassignments", 0..=0, Some(0);
    offset_delete: 47 "OffsetDelete", 0..=0, None;
    describe_cluster: 60 "DescribeCluster", 0..=2, Some(0);
    list_config_resources: 74 "ListConfigResources", 0..=1, Some(0);
}
