//! Finds and lists the problems of the files on this broker: logs that failed, and offsets that cannot be read.

use std::sync::Arc;

use liftbridge_coordinator::WARNING_PREFIX;
use liftbridge_metadata_raft::Partition as AgreedPartition;
use liftbridge_partition::Partition;

use crate::admin::administration::{ReplicaStorage, StorageTroubles, TroubledPage, TroubledReplica};
use crate::node::Node;
use crate::streams::LocalReplicas;

/// The most ranges of damaged offsets that are listed for one partition.
const DAMAGED_RANGES_MAX: usize = 16;

/// The replicas on this broker that are in trouble.
#[derive(Default)]
pub(crate) struct ReplicasInTrouble {
    /// Replicas that can store nothing.
    pub(crate) offline: Vec<Arc<Partition>>,
    /// Replicas with offsets that cannot be read.
    pub(crate) damaged: Vec<Arc<Partition>>,
}

impl Node {
    /// The problems of this broker's storage, with one page of the affected partitions.
    pub(crate) fn storage_troubles(&self, page: TroubledPage, sees: impl Fn(&str) -> bool) -> StorageTroubles {
        let ReplicasInTrouble { mut offline, mut damaged } = self.replicas.replicas_in_trouble();
        let (offline_count, damaged_count) = (offline.len(), damaged.len());
        let config_troubles = self.config_troubles.get().map(|check| check()).unwrap_or_default();
        let refused = config_troubles.is_refused_by_clients.then(|| "clients cannot connect to it".to_owned());
        let outages = self.storage_outages(&offline).into_iter().chain(refused).collect();
        sort(&mut offline);
        damaged.retain(|replica| !replica.published_state().has_failed().0);
        sort(&mut damaged);
        let listed = offline.iter().chain(&damaged).filter(|replica| sees(replica.route().stream.as_str()));
        let listed = listed.skip(page.skipped).take(page.count_max);
        let listed = listed.map(|replica| TroubledReplica {
            stream: replica.route().stream.clone(),
            partition: replica.route().partition,
            storage: storage_of(replica),
        });
        let of_settings = self.replicas.defaults.differences().into_iter().map(|it| format!("{WARNING_PREFIX}{it}"));
        let differences =
            self.kept_copies_lines(&sees).into_iter().chain(self.clock_line()).chain(of_settings).collect();
        StorageTroubles {
            metadata_failure: self.member.metadata.failure().map(|failure| failure.to_string()),
            damaged_metadata: self.member.metadata.damaged_files(),
            full_disk: self.replicas.host.full_disk(),
            shortages: self.replicas.host.shortages(),
            full_tables: self.shared_tables.lines(),
            transaction_trouble: self.transaction_trouble(),
            awaited_records: self.replicas.awaited_records_lines(&sees),
            queue_trouble: self.queues.trouble(),
            schema_trouble: self.schema_trouble(),
            link_trouble: self.link_trouble(),
            table_trouble: self.table_trouble(),
            clock_trouble: self.replicas.host.clock_trouble(),
            differences,
            config_troubles: config_troubles.lines,
            outages,
            network_trouble: self.external.get().and_then(|external| external.trouble()),
            offline_count,
            damaged_count,
            replicas: listed.collect(),
        }
    }

    /// How this broker's storage keeps clients from working. A failed replica of a partition that another server leads
    /// is only a missing copy.
    fn storage_outages(&self, offline: &[Arc<Partition>]) -> Vec<String> {
        let member = &self.member;
        let mut outages = Vec::from_iter(member.metadata.failure().map(|_| "it can change no metadata".to_owned()));
        // Other servers may have taken over the partitions that the old metadata here still shows.
        if member.is_cut_off() {
            return outages;
        }
        let is_disk_useless = self.replicas.host.full_disk().is_some() || member.disk.is_out_of_service();
        let state = member.metadata.state();
        let is_led_here = |agreed: &AgreedPartition| agreed.leader.as_ref() == Some(&member.id);
        let agreed = offline.iter().filter_map(|replica| {
            let route = replica.route();
            state.streams().get(route.stream.as_str())?.partition(route.partition)
        });
        let offline_count = agreed.filter(|agreed| is_led_here(agreed)).count();
        outages.extend((offline_count > 0).then(|| format!("{offline_count} partitions that it leads are offline")));
        if is_disk_useless && state.partitions_on(&member.id).any(|(.., it)| is_led_here(it) && !it.readonly) {
            outages.push("it leads partitions, and its disk takes no messages".to_owned());
        }
        outages
    }
}

impl LocalReplicas {
    /// The replicas on this broker that are in trouble, in no particular order.
    pub(crate) fn replicas_in_trouble(&self) -> ReplicasInTrouble {
        let mut found = ReplicasInTrouble::default();
        for stream in self.streams.all() {
            for replica in stream.replicas() {
                let (is_offline, is_damaged) = replica.published_state().has_failed();
                found.offline.extend(is_offline.then(|| Arc::clone(replica)));
                found.damaged.extend(is_damaged.then(|| Arc::clone(replica)));
            }
        }
        found
    }
}

/// The state of a replica's files, for operators.
pub(crate) fn storage_of(replica: &Partition) -> ReplicaStorage {
    let (offline, damage) = replica.published_state().storage();
    let ranges = damage.ranges();
    let damaged = ranges.iter().take(DAMAGED_RANGES_MAX).cloned().collect();
    ReplicaStorage { offline, damaged, damaged_range_count: ranges.len() }
}

fn sort(replicas: &mut [Arc<Partition>]) {
    replicas.sort_by(|a, b| {
        let (a, b) = (a.route(), b.route());
        (&a.stream, a.partition).cmp(&(&b.stream, b.partition))
    });
}
