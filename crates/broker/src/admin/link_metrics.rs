//! The metrics of links, by `link` and `stream`. Each server shows the partitions that it leads.

use liftbridge_partition::as_gauge;
use liftbridge_types::LinkedStream;
use metrics::{Label, Unit};

use crate::link_service::FailoverReadiness;

const UP: &str = "liftbridge_link_up";
const LAG_MESSAGES: &str = "liftbridge_link_lag_messages";
const LAG_SECONDS: &str = "liftbridge_link_lag_seconds";
const COPIED: &str = "liftbridge_link_copied_bytes_total";
const MISSED: &str = "liftbridge_link_missed_offsets_total";
const CONFLICTS: &str = "liftbridge_link_conflicts_total";
const RESTARTS: &str = "liftbridge_link_restarts_total";
const FAILOVER_READY: &str = "liftbridge_link_failover_ready";

/// The most streams that a scrape shows.
const STREAMS_MAX: usize = 5000;

/// Shows links to the recorder of one scrape.
pub(super) fn show_links(streams: &[LinkedStream]) {
    describe();
    for row in streams.iter().take(STREAMS_MAX) {
        let labels = vec![Label::new("link", row.link.clone()), Label::new("stream", row.stream.clone())];
        let is_up = !row.is_degraded && row.state != "waiting";
        metrics::gauge!(UP, labels.clone()).set(f64::from(is_up));
        // Without the series, a sum over the servers would hide that a part is unknown.
        let lag = if row.is_lag_partial && row.lag_messages == 0 { f64::NAN } else { as_gauge(row.lag_messages) };
        metrics::gauge!(LAG_MESSAGES, labels.clone()).set(lag);
        metrics::gauge!(LAG_SECONDS, labels.clone()).set(row.lag.as_secs_f64());
        let counts = [row.copied_bytes, row.missed_offsets, row.conflicts, row.restarts];
        for (name, count) in [COPIED, MISSED, CONFLICTS, RESTARTS].into_iter().zip(counts) {
            metrics::counter!(name, labels.clone()).absolute(count);
        }
    }
}

/// Shows what `links check` would say. What is unknown has no series.
pub(super) fn show_readiness(links: &[FailoverReadiness]) {
    metrics::describe_gauge!(FAILOVER_READY, Unit::Count, "1 if this kind of failover of a link would work now.");
    for row in links {
        for (kind, is_ready) in [("switch", row.can_switch), ("takeover", row.can_take_over)] {
            if let Some(is_ready) = is_ready {
                metrics::gauge!(FAILOVER_READY, "link" => row.link.clone(), "kind" => kind).set(f64::from(is_ready));
            }
        }
    }
}

fn describe() {
    metrics::describe_gauge!(UP, Unit::Count, "1 while a link copies a stream, and no operator has to act.");
    metrics::describe_gauge!(LAG_MESSAGES, Unit::Count, "Messages that the source had more. NaN if that is unknown.");
    metrics::describe_gauge!(LAG_SECONDS, Unit::Seconds, "The age of the oldest of them, or the time without contact.");
    metrics::describe_counter!(COPIED, Unit::Bytes, "Bytes of batches that a link has brought.");
    metrics::describe_counter!(MISSED, Unit::Count, "Offsets that the source had lost before they were copied.");
    metrics::describe_counter!(CONFLICTS, Unit::Count, "Messages of a merge that have lost against a later one.");
    metrics::describe_counter!(RESTARTS, Unit::Count, "How often the copy of a partition had to begin again.");
}
