//! Makes this server's report, and collects those of all servers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::FEATURE_LEVEL;
use liftbridge_types::{BrokerId, StreamId};

use crate::admin::administration::{StorageTroubles, TroubledPage};
use crate::broker::AdminCalls;
use crate::node::Node;
use crate::peers::PeerError;
use crate::peers::calls::{AskCommitted, AskReport};
use crate::reports::{
    CommittedOffsets, ConfigTroubles, GroupLag, PartitionUse, RELEASE, ReportTopic, ServerReport, ShownSetting,
    StreamDetails, StreamUse,
};
use crate::streams::LocalStream;

/// How long a report waits for a change that the asking server has carried out already.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);

/// A server's report. `Ok(None)` = it answers, and its release has no reports.
pub type Reported = Result<Option<Box<ServerReport>>, PeerError>;

impl AdminCalls<'_> {
    /// The report of each registered server, by id. A server that the cluster does not hear from is asked only for
    /// its state and its clients, because it leads nothing. The caller must leave out what its client may not see.
    #[boxed]
    pub async fn survey(self, _request: &Authorized<()>, topic: ReportTopic) -> Vec<(BrokerId, Reported)> {
        let member = &self.node.member;
        let asks_all = matches!(topic, ReportTopic::Server | ReportTopic::Clients(_));
        let ids: Vec<BrokerId> = {
            let state = member.metadata.state();
            let asked = state.brokers().iter().filter(|(id, broker)| asks_all || !broker.fenced || **id == member.id);
            asked.map(|(id, _)| id.clone()).collect()
        };
        let question = AskReport { topic, index: member.agreement.carried_out() };
        let ask = async |id: BrokerId| (id.clone(), member.ask(&id, question.clone()).await);
        join_all(ids.into_iter().map(ask)).await
    }

    /// Gives the broker the settings for its reports. Only the program around it knows them.
    pub fn report_settings(self, settings: impl Fn() -> Vec<ShownSetting> + Send + Sync + 'static) {
        self.node.settings.get_or_init(|| Box::new(settings));
    }

    /// Gives the broker a check of its configuration, for the cluster's health.
    pub fn report_config_troubles(self, check: impl Fn() -> ConfigTroubles + Send + Sync + 'static) {
        self.node.config_troubles.get_or_init(|| Box::new(check));
    }

    pub(crate) async fn report(self, AskReport { topic, index }: AskReport) -> ServerReport {
        let Node { member, replicas, histories, settings, .. } = &**self.node;
        let storage = self.node.storage_troubles(TroubledPage { skipped: 0, count_max: 0 }, |_| false);
        let mut report = ServerReport {
            release: RELEASE.to_owned(),
            revision: self.node.revision.map(str::to_owned),
            feature_level_max: FEATURE_LEVEL,
            incarnation: member.broker_life().incarnation,
            disk_free_bytes: replicas.volume.free_bytes(),
            disk_size_bytes: replicas.volume.size_bytes(),
            outages: storage.outages.clone(),
            troubles: self.troubles(storage),
            schema_registry: self.node.schemas.config.source.name().to_owned(),
            rates: histories.traffic.lock().rates.iter().copied().collect(),
            raft: Some(member.metadata.progress()),
            ..ServerReport::default()
        };
        if topic != ReportTopic::Server {
            member.agreement.catch_up_to(index, CATCH_UP_TIMEOUT).await;
        }
        match topic {
            ReportTopic::Server => {}
            ReportTopic::Settings => report.settings = settings.get().map(|shown| shown()).unwrap_or_default(),
            ReportTopic::Sample => report.sample = Some(self.sample().await),
            ReportTopic::Clients(query) => report.clients = Some(self.clients_here(&query)),
            ReportTopic::Attention => {
                let (attention, ()) = tokio::join!(self.attention_here(), self.measure_group_lags());
                report.attention = Some(attention);
                self.add_all_lags(&mut report);
            }
            ReportTopic::Sizes => report.sizes = self.led_sizes(),
            ReportTopic::Moves => {
                report.sizes = self.moving_sizes();
                report.offline = self.moving_offline();
                report.move_traffic = replicas.host.move_traffic();
            }
            ReportTopic::Streams => {
                self.measure_group_lags().await;
                self.add_all_lags(&mut report);
                report.streams = replicas.streams.all().iter().filter_map(|stream| self.use_of(stream)).collect();
            }
            ReportTopic::Stream(id) => {
                (report.stream, ()) =
                    tokio::join!(async { Some(self.details_of(id).await) }, self.measure_group_lags());
                let name = replicas.streams.get_by_id(id).map(|stream| stream.name.clone());
                self.add_lags(&mut report, |lag| Some(&lag.stream) == name.as_ref());
            }
            ReportTopic::Groups => {
                self.measure_group_lags_anew().await;
                self.add_all_lags(&mut report);
            }
            ReportTopic::Group(name) => {
                (report.group, ()) = tokio::join!(self.kept_group(&name), self.measure_group_lags_anew());
                self.add_lags(&mut report, |lag| lag.group == name.id && lag.is_kafka == name.is_kafka);
            }
        }
        report
    }

    fn add_all_lags(self, report: &mut ServerReport) {
        report.kafka_groups = self.node.histories.lags.lock().kafka_groups.clone();
        self.add_lags(report, |_| true);
    }

    fn add_lags(self, report: &mut ServerReport, is_wanted: impl Fn(&GroupLag) -> bool) {
        let measured = Arc::clone(&self.node.histories.lags.lock());
        report.lags = measured.lags.iter().filter(|lag| is_wanted(lag)).cloned().collect();
        report.lacks_lags = measured.is_partial || !self.has_coordinators_of_positions();
    }

    /// `None` if the partitions that are led here have nothing.
    fn use_of(self, stream: &LocalStream) -> Option<StreamUse> {
        let (mut stored_bytes, mut messages) = (0, 0_u64);
        for replica in stream.partitions.iter().filter_map(|partition| partition.leading_replica()) {
            let committed = CommittedOffsets::of(&replica.status());
            let partition = replica.route().partition;
            let count = self.node.messages_in(stream.name.as_str(), partition, &committed, &committed.messages());
            stored_bytes += replica.published_state().stored_bytes();
            messages = messages.saturating_add(count);
        }
        let (messages_per_second, is_used) = (self.node.histories.traffic.lock().rate_of(stream.id), stored_bytes > 0);
        let found =
            StreamUse { stream: stream.name.clone(), stored_bytes, messages_per_second, messages: Some(messages) };
        (is_used || messages > 0).then_some(found)
    }

    async fn details_of(self, id: StreamId) -> StreamDetails {
        let Some(stream) = self.node.replicas.streams.get_by_id(id) else { return StreamDetails::default() };
        let led = stream.partitions.iter().filter_map(|partition| partition.leading_replica());
        let partitions = led.map(|replica| (id, replica.route().partition)).collect();
        let ranges = self.node.led_committed(AskCommitted { partitions, positions: Vec::new() }).await.ranges;
        let partitions = ranges.into_iter().filter_map(|((_, partition), committed)| {
            let offsets = committed.messages();
            let replica = stream.partition(partition)?.replica()?;
            let status = replica.status();
            let stored_bytes = replica.published_state().stored_bytes();
            let held_back = status.high_watermark.since(status.decided.decided_end);
            let messages = self.node.messages_in(stream.name.as_str(), partition, &committed, &offsets);
            Some(PartitionUse { partition, offsets, messages, held_back, stored_bytes })
        });
        StreamDetails { partitions: partitions.collect(), rates: self.node.histories.traffic.lock().rates_of(id) }
    }

    fn troubles(self, storage: StorageTroubles) -> Vec<String> {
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
            .chain(storage.clock_trouble)
            .chain(storage.full_tables)
            .chain(storage.transaction_trouble)
            .chain(storage.awaited_records)
            .chain(storage.queue_trouble)
            .chain(storage.schema_trouble)
            .chain(storage.link_trouble)
            .chain(storage.table_trouble)
            .chain(storage.differences)
            .chain(storage.config_troubles)
            .chain(of_archive)
            .collect()
    }
}
