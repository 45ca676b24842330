//! What the operators of a cluster ask for: descriptions, troubles, metrics, moves of replicas and leaders.

mod administration;
mod attention;
mod awaited_records;
mod clients;
mod control_moves;
mod describe;
mod describe_cluster;
mod discard_copies;
mod elect_leader;
mod explain_partition;
mod group_lag;
mod group_positions;
mod health;
mod history;
mod kept_group;
mod link_metrics;
mod master_keys;
mod measure;
mod metrics;
mod move_metrics;
mod move_progress;
mod move_replicas;
mod operations;
mod partition_trouble;
mod placement_troubles;
mod prefer_leader;
mod producer_names;
mod queue_metrics;
mod report;
mod schema_metrics;
mod settling;
mod storage_troubles;
mod stream_sizes;
#[cfg(test)]
mod test_links;
mod transactions;
mod trim_partition;
mod trim_stream;

pub use administration::{
    ClusterDescription, ExplainedFollower, ExplainedLog, ExplainedReplica, MemberDescription, MemberRegistration,
    MemberState, Obstacle, PartitionCounts, PartitionExplanation, PartitionTrouble, RemoveMember, ReplicaStorage,
    StorageTroubles, TroubledPage, TroubledPartition, TroubledReplica,
};
pub use awaited_records::AwaitedRecords;
pub use clients::CloseClientError;
pub use control_moves::{BalancingStatus, CancelMoves, SetBalancing};
pub use group_positions::{PartitionLag, SeekGroup};
pub use health::ClusterHealth;
pub use master_keys::{ChangeKeysError, KeysReport};
pub use move_progress::{MoveProgress, MovesReport};
pub use move_replicas::ReplicaMove;
pub use operations::{
    DescribedServer, DescribedServers, FinalizeUpgrade, OperationError, SetMaintenance, UpgradeState,
};
pub use placement_troubles::{PlacementTrouble, PlacementTroubleKind};
pub use producer_names::ReleaseNames;
pub use report::Reported;
pub use settling::DrainProgress;
pub use stream_sizes::StreamSize;
pub use transactions::HoldingTransaction;
