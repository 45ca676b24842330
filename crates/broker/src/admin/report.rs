//! Makes this server's report, and collects those of all servers.

use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::FEATURE_LEVEL;
use liftbridge_partition::TrafficCounts;
use liftbridge_types::BrokerId;

use crate::admin::administration::TroubledPage;
use crate::broker::AdminCalls;
use crate::node::Node;
use crate::peers::PeerError;
use crate::peers::calls::AskReport;
use crate::reports::{RATE_INTERVAL, RELEASE, ServerReport, StreamUse};
use crate::streams::LocalStream;

/// A server's report. `Ok(None)` = it answers, and its release has no reports.
pub type Reported = Result<Option<ServerReport>, PeerError>;

impl AdminCalls<'_> {
    /// The report of each registered server, by id. `with_use` asks for streams and groups, too. The caller must
    /// leave out those that its client may not see.
    pub async fn survey(self, _request: &Authorized<()>, with_use: bool) -> Vec<(BrokerId, Reported)> {
        let member = &self.node.member;
        let ids: Vec<BrokerId> = member.metadata.state().brokers().iter().map(|(id, _)| id.clone()).collect();
        let ask = async |id: BrokerId| (id.clone(), member.ask(&id, AskReport { with_use }).await);
        join_all(ids.into_iter().map(ask)).await
    }

    /// Measures the rates of traffic until the broker is gone. Without this, reports have none.
    pub fn measure_rates(self) -> impl Future<Output = ()> + use<> {
        let node: Weak<Node> = Arc::downgrade(self.node);
        async move {
            loop {
                tokio::time::sleep(RATE_INTERVAL).await;
                let Some(node) = node.upgrade() else { return };
                let (mut total, mut streams) = (node.replicas.host.metrics().traffic.former(), Vec::new());
                for stream in node.replicas.streams.all() {
                    let counts = traffic_of(&stream);
                    total += counts;
                    streams.push((stream.id, counts.messages_in));
                }
                node.histories.traffic.lock().note(node.replicas.clock.elapsed(), total, streams);
            }
        }
    }
}

impl AdminCalls<'_> {
    pub(crate) async fn report(self, with_use: bool) -> ServerReport {
        let Node { member, replicas, histories, .. } = &**self.node;
        let mut report = ServerReport {
            release: RELEASE.to_owned(),
            feature_level_max: FEATURE_LEVEL,
            incarnation: member.broker_life().incarnation,
            disk_free_bytes: replicas.volume.free_bytes(),
            disk_size_bytes: replicas.volume.size_bytes(),
            troubles: self.troubles(),
            schema_registry: self.node.schemas.config.source.name().to_owned(),
            rates: histories.traffic.lock().rates.iter().copied().collect(),
            ..ServerReport::default()
        };
        if with_use {
            self.measure_group_lags().await;
            let measured = Arc::clone(&histories.lags.lock());
            (report.lags, report.kafka_groups) = (measured.lags.clone(), measured.kafka_groups.clone());
            let traffic = histories.traffic.lock();
            let of_stream = |stream: Arc<LocalStream>| {
                let led = stream.partitions.iter().filter_map(|partition| partition.leading_replica());
                let stored_bytes = led.map(|replica| replica.published_state().stored_bytes()).sum();
                let messages_per_second = traffic.rate_of(stream.id);
                (stored_bytes > 0).then(|| StreamUse { stream: stream.name.clone(), stored_bytes, messages_per_second })
            };
            report.streams = replicas.streams.all().into_iter().filter_map(of_stream).collect();
        }
        report
    }

    fn troubles(self) -> Vec<String> {
        let storage = self.node.storage_troubles(TroubledPage { skipped: 0, count_max: 0 }, |_| false);
        let count = |count: usize, state| (count > 0).then(|| format!("{count} partitions are {state}"));
        let troubles = [
            storage.metadata_failure.map(|failure| format!("the metadata log has failed: {failure}")),
            storage.full_disk.map(|place| format!("the disk of `{place}` is full")),
            count(storage.offline_count, "offline"),
            count(storage.damaged_count, "damaged"),
            (!storage.damaged_metadata.is_empty()).then(|| "files of the metadata are damaged".to_owned()),
            storage.network_trouble.map(|trouble| format!("it misses messages from NATS: {trouble}")),
        ];
        let of_archive =
            self.node.replicas.archive.troubles().into_iter().map(|it| format!("its archive is in trouble {it}"));
        troubles
            .into_iter()
            .flatten()
            .chain(storage.shortages.iter().map(ToString::to_string))
            .chain(storage.full_tables)
            .chain(storage.transaction_trouble)
            .chain(storage.queue_trouble)
            .chain(storage.schema_trouble)
            .chain(storage.link_trouble)
            .chain(of_archive)
            .collect()
    }
}

fn traffic_of(stream: &LocalStream) -> TrafficCounts {
    let mut counts = TrafficCounts::default();
    stream.present_and_former_replicas().for_each(|replica| counts += replica.traffic().read());
    counts
}
