//! Metrics that are computed for each scrape instead of being counted: sizes, lags, troubles. `metrics` has their
//! names.
//!
//! Some facts are known to all servers. Only one server shows each of them, so that the sum over all servers is right
//! for the cluster. The leader shows the troubles of a partition, and the controller shows the partitions without a
//! leader. Each server shows the state of its own files, which no other server knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::Stream;
use liftbridge_partition::TrafficCounts;
use liftbridge_types::GroupId;

use crate::admin::administration::PartitionTrouble;
use crate::admin::metrics::{
    NodeTroubles, StreamGauges, describe_streams, show_group, show_lags, show_server, show_shortages, show_stream,
    show_traffic, show_transactions, show_troubles,
};
use crate::broker::AdminCalls;
use crate::reports::KafkaGroupSize;
use crate::streams::LocalReplicas;

/// The most groups whose members a scrape shows. Clients choose the names of groups.
const GROUP_SERIES_MAX: usize = 20_000;

impl AdminCalls<'_> {
    /// Computes all metrics that are not counted. Called for each scrape. Metrics by stream or group go to the
    /// recorder of this thread. The recorder is new for each scrape, so the page contains no deleted streams.
    pub fn show_metrics(self) {
        let replicas = &self.node.replicas;
        let is_disk_full = replicas.host.full_disk().is_some();
        // Copy the list first, so that the metadata is not locked while the metrics are computed.
        let agreed: Vec<Arc<Stream>> = replicas.member.metadata.state().streams().iter().cloned().collect();
        replicas.host.refresh_metrics();
        replicas.show_troubles(&agreed, is_disk_full);
        replicas.show_awaited_records();
        self.node.show_clock();
        self.node.show_kept_copies();
        self.show_moves();
        describe_streams();
        replicas.show_traffic();
        show_shortages(is_disk_full, &replicas.host.shortages());
        self.node.shared_tables.show();
        show_transactions(&self.node.transaction_gauges());
        if replicas.host.metrics().traffic.names_streams() {
            replicas.show_streams(&agreed);
            let measured = Arc::clone(&self.node.histories.lags.lock());
            replicas.show_groups(&measured.kafka_groups);
            show_lags(&measured.known());
            let loads = Arc::clone(&self.node.queues.measured.lock());
            super::queue_metrics::show_queues(&loads);
            super::queue_metrics::show_stuck_copies(&self.node.queues);
            super::schema_metrics::show_checks(self.node);
            super::link_metrics::show_links(&self.node.linked_streams());
            self.broker.tables().show_metrics();
        }
        if let Some(links) = self.node.link_service() {
            super::link_metrics::show_readiness(&links.failover_readiness());
        }
        super::schema_metrics::show_registry(self.node);
        let feature_level = replicas.member.metadata.state().feature_level();
        show_server(&*replicas.volume, feature_level);
    }
}

impl LocalReplicas {
    fn show_troubles(&self, agreed: &[Arc<Stream>], is_disk_full: bool) {
        let is_controller = self.member.controller().as_ref() == Some(&self.member.id);
        let mut troubles = NodeTroubles { is_controller, is_disk_full, ..NodeTroubles::default() };
        for stream in agreed {
            self.add_troubles(stream, &mut troubles);
        }
        if is_controller {
            troubles.broken_links = self.member.metadata.state().brokers().broken_links().len() as u64;
        }
        let in_trouble = self.replicas_in_trouble();
        troubles.offline = in_trouble.offline.len() as u64;
        troubles.damaged = in_trouble.damaged.len() as u64;
        show_troubles(&troubles);
    }

    fn show_streams(&self, agreed: &[Arc<Stream>]) {
        for stream in agreed {
            if let Some(gauges) = self.gauges(stream) {
                show_stream(&stream.name, &gauges);
            }
        }
    }

    /// Groups of both kinds with one name share a line.
    fn show_groups(&self, of_kafka: &[KafkaGroupSize]) {
        let (own, mut counts) = (self.coordinated_groups(), BTreeMap::<&str, usize>::new());
        let of_kafka = of_kafka.iter().map(|group| (group.id.as_str(), group.member_count));
        for (group, count) in own.iter().map(|(id, count)| (id.as_str(), *count)).chain(of_kafka) {
            *counts.entry(group).or_default() += count;
        }
        let shown = counts.into_iter().filter(|(_, count)| *count > 0).take(GROUP_SERIES_MAX);
        shown.for_each(|(group, count)| show_group(group, count));
    }

    fn add_troubles(&self, stream: &Stream, troubles: &mut NodeTroubles) {
        for agreed in &stream.partitions {
            let trouble = PartitionTrouble::of(agreed, stream.replicas_wanted(), self.min_isr(stream, agreed));
            let is_led_here = agreed.leader.as_ref() == Some(&self.member.id);
            troubles.leaderless += u64::from(trouble.is_leaderless && troubles.is_controller);
            troubles.under_replicated += u64::from(trouble.is_under_replicated && is_led_here);
            troubles.at_minimum += u64::from(trouble.is_at_minimum && is_led_here);
            troubles.below_minimum += u64::from(trouble.is_below_minimum && is_led_here);
        }
    }

    /// Shows partitions that have metrics of their own with labels, and the sum of all other traffic without labels.
    /// So the sum over all lines is the whole traffic.
    fn show_traffic(&self) {
        let traffic = &self.host.metrics().traffic;
        let names_partitions = traffic.names_partitions();
        let mut rest: TrafficCounts = traffic.former();
        for stream in self.streams.all() {
            for replica in stream.present_and_former_replicas() {
                let counts = replica.traffic().read();
                match names_partitions {
                    true => show_traffic(Some((&replica.route().stream, replica.route().partition)), &counts),
                    false => rest += counts,
                }
            }
        }
        show_traffic(None, &rest);
    }

    /// The consumer groups that this broker coordinates, and how many members each has.
    fn coordinated_groups(&self) -> Vec<(GroupId, usize)> {
        let state = self.member.metadata.state();
        let coordinated = state.groups().iter().filter(|group| group.coordinator.as_ref() == Some(&self.member.id));
        coordinated.map(|group| (group.id.clone(), group.members.len())).collect()
    }

    /// The gauges of a stream's partitions on this broker; `None` while the stream is being created or removed.
    fn gauges(&self, stream: &Stream) -> Option<StreamGauges> {
        let here = self.streams.get_with_id(&stream.name, stream.id)?;
        let statuses = here.replicas().map(|replica| replica.status());
        let led = here.partitions.iter().filter_map(|partition| partition.leading_replica());
        Some(StreamGauges {
            uncommitted: statuses.map(|status| status.log_end.since(status.high_watermark)).sum(),
            isr_count: stream.partitions.iter().map(|partition| partition.isr.len()).min().unwrap_or(0),
            replication_lag: led.map(|replica| replica.replication_lag()).max().unwrap_or(Duration::ZERO),
            stored_bytes: here.replicas().map(|replica| replica.published_state().stored_bytes()).sum(),
        })
    }
}
