//! What the cluster's feature level means for a starting server.

use std::sync::Arc;

use liftbridge_metadata_raft::{FEATURE_LEVEL, HOUSEKEEPING_LEVEL, JOURNAL_LEVEL, JOURNAL_RING_LEVEL};
use liftbridge_partition::PartitionHost;
use tokio::sync::oneshot;

use crate::cluster::ClusterMember;
use crate::cluster_config::ClusterConfig;
use crate::streams::LocalReplicas;

/// Lets the partitions use the journal as soon as older releases refuse this data directory. They cannot read the
/// journal, and would start without the messages in it. The same goes for holes in log files.
pub(super) fn allow_new_files_when_safe(replicas: &Arc<LocalReplicas>) {
    once_level_is_stored(replicas, HOUSEKEEPING_LEVEL, PartitionHost::allow_holes);
    once_level_is_stored(replicas, JOURNAL_RING_LEVEL, PartitionHost::allow_journal_ring);
    once_level_is_stored(replicas, JOURNAL_LEVEL, PartitionHost::allow_journal);
}

fn once_level_is_stored(replicas: &Arc<LocalReplicas>, level: u32, allow: fn(&PartitionHost)) {
    let (tell, mut stored) = oneshot::channel();
    replicas.member.metadata.once_level_is_stored(level, move || tell.send(()).unwrap_or_default());
    if stored.try_recv().is_ok() {
        return allow(&replicas.host);
    }
    let replicas = Arc::downgrade(replicas);
    tokio::spawn(async move {
        if stored.await.is_ok()
            && let Some(replicas) = replicas.upgrade()
        {
            allow(&replicas.host);
            // One upgrade may pass several of these levels.
            let reached = replicas.member.metadata.state().feature_level();
            if [JOURNAL_RING_LEVEL, HOUSEKEEPING_LEVEL].iter().all(|later| *later <= level || *later > reached) {
                tracing::info!(level, "upgrade is final: older releases refuse this data directory");
            }
        }
    });
}

/// Logs that this server holds the feature level, if it does.
pub(super) fn tell_of_held_level(member: &ClusterMember, config: &ClusterConfig) {
    let level = member.metadata.state().feature_level();
    if config.holds_feature_level && level < FEATURE_LEVEL {
        tracing::warn!(
            level,
            supported = FEATURE_LEVEL,
            "feature level is held, because `clustering.upgrade.finalize` is `manual`: the release before can be \
             installed again, but newer features are off, and synced writes are slower. To \
             finalize the upgrade, run `liftbridge-admin cluster upgrade finalize`"
        );
    }
}
