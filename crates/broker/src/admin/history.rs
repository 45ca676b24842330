//! Keeps the history of rates and lags, and makes charts of it.
//!
//! Every ten seconds each server asks all servers for their sample, and keeps the sum. A sample has only counts, so it
//! reads no message of a group, and adds nothing to the way of a publish.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_partition::TrafficCounts;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::broker::{AdminCalls, Broker};
use crate::histories::ReaderCounts;
use crate::reports::{RATE_INTERVAL, ReportTopic};
use crate::samples::{Chart, ChartPeriod, ChartSubject, Reader, Reading, Sample};
use crate::viewer::Viewer;

/// For this long a measurement is used again. So a server measures about once in each interval, however many ask.
const FRESH_FOR: Duration = Duration::from_secs(8);

impl AdminCalls<'_> {
    /// Measures traffic and lags until the broker is gone. Without this, there are no rates and no charts.
    pub fn keep_history(self) -> impl Future<Output = ()> + use<> {
        let node = Arc::downgrade(self.node);
        let start = Instant::now();
        self.node.histories.charts_start.get_or_init(|| self.node.replicas.clock.elapsed());
        async move {
            let mut ticks = interval_at(start + RATE_INTERVAL, RATE_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            loop {
                ticks.tick().await;
                let Some(broker) = node.upgrade().map(Broker::of) else { return };
                let number = start.elapsed().as_secs() / RATE_INTERVAL.as_secs();
                broker.admin().take_sample(u32::try_from(number).unwrap_or(u32::MAX)).await;
            }
        }
    }

    #[boxed]
    async fn take_sample(self, number: u32) {
        let histories = &self.node.histories;
        self.note_own_figures();
        if !histories.charts.lock().is_on() || !self.node.member.lifecycle.is_running() {
            return;
        }
        let sample = self.sample_of_cluster().await.unwrap_or_default();
        histories.charts.lock().note(number, sample);
    }

    fn note_own_figures(self) {
        let replicas = &self.node.replicas;
        let histories = &self.node.histories;
        let mut total = replicas.host.metrics().traffic.former();
        let mut streams = Vec::new();
        for stream in replicas.streams.all() {
            let mut counts = TrafficCounts::default();
            stream.present_and_former_replicas().for_each(|replica| counts += replica.traffic().read());
            total += counts;
            streams.push((stream.id, counts));
        }
        let now = replicas.clock.elapsed();
        histories.traffic.lock().note(now, total, streams);
        histories.key_checks.lock().forget_old(now);
        if let Some(free_bytes) = replicas.volume.free_bytes() {
            histories.disk.lock().note(now, free_bytes);
        }
    }

    /// `None` if the part of a server is missing. A sum without it would look like a quiet time.
    async fn sample_of_cluster(self) -> Option<Sample> {
        let streams = self.node.replicas.streams.all().into_iter().map(|stream| (stream.id, Default::default()));
        let mut sum = Sample { streams: streams.collect(), readers: BTreeMap::new() };
        for (_, reported) in self.survey(&Authorized::internal(()), ReportTopic::Sample).await {
            sum.add(reported.ok()??.sample?);
        }
        Some(sum)
    }

    /// This server's part.
    pub(super) async fn sample(self) -> Sample {
        let clock = &self.node.replicas.clock;
        let mut progress = self.node.histories.progress.lock().await;
        let began_at = clock.elapsed();
        if progress.measured_at.is_none_or(|at| began_at.saturating_sub(at) >= FRESH_FOR) {
            let (mut counts, of_queues) = tokio::join!(self.count_groups(), self.count_queues());
            counts.extend(of_queues);
            progress.note(began_at, counts);
        }
        Sample { streams: self.node.histories.traffic.lock().latest_rates(), readers: progress.figures.clone() }
    }

    async fn count_queues(self) -> BTreeMap<Reading, ReaderCounts> {
        let mut counts = BTreeMap::<_, ReaderCounts>::new();
        for described in self.broker.queues().count_kept().await {
            for partition in &described.partitions {
                let progress = &partition.progress;
                let totals = progress.head.totals;
                let backlog = partition.backlog.filter(|_| partition.is_current);
                let reader = Reader::Queue(described.queue.name.to_string());
                counts.entry(Reading { stream: progress.head.id.stream_partition.stream, reader }).or_default().add(
                    backlog.map(|backlog| backlog.saturating_add(progress.pending_count())),
                    Some(totals.acked + totals.dropped + totals.dead.iter().sum::<u64>()),
                );
            }
        }
        counts
    }

    /// A chart with the figures that the viewer may see. `None` if this server keeps no history.
    pub fn chart(
        self,
        _request: &Authorized<()>,
        viewer: &dyn Viewer,
        subject: &ChartSubject,
        period: ChartPeriod,
    ) -> Option<Chart> {
        let replicas = &self.node.replicas;
        let start = *self.node.histories.charts_start.get()?;
        let is_visible = |Reading { stream, reader }: &Reading| {
            let stream = replicas.streams.get_by_id(*stream);
            viewer.may_describe(reader.name()) && stream.is_some_and(|it| viewer.sees_figures_of(it.name.as_str()))
        };
        let charts = self.node.histories.charts.lock();
        let found = charts.is_on().then(|| charts.points(subject, period, &is_visible))?;
        let time_of = |number: u32| {
            let age = replicas.clock.elapsed().saturating_sub(start + RATE_INTERVAL * number);
            replicas.clock.now().minus(age)
        };
        Some(Chart { points: found.points, ends_at: time_of(found.last), begins_at: found.first.map(time_of) })
    }
}
