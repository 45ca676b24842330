//! Converts what a partition knows of its producers.

use liftbridge_broker::{DescribedProducers, ProducerSummary};
use liftbridge_proto::v1;

/// The answer of `DescribeProducers`.
pub(crate) fn described_producers(
    DescribedProducers { report, names }: DescribedProducers,
) -> v1::DescribeProducersResponse {
    let describe = |producer: &ProducerSummary| {
        let last = producer.runs.last()?;
        Some(v1::DescribedProducer {
            id: producer.id.get(),
            epoch: last.epoch.get().into(),
            name: names.get(&producer.id).map(ToString::to_string).unwrap_or_default(),
            last_sequence: last.last().get(),
            last_offset: last.end().get().saturating_sub(1),
            last_time: producer.last_time.as_nanos(),
            committed: last.end() <= report.high_watermark,
        })
    };
    v1::DescribeProducersResponse {
        producers: report.producers.iter().filter_map(describe).collect(),
        producer_count: report.producer_count as u64,
        message_id_count: report.id_count as u64,
        duplicate_window_ms: report.window.as_millis().try_into().unwrap_or(u64::MAX),
        kept_window_ms: report.kept_window.as_millis().try_into().unwrap_or(u64::MAX),
    }
}
