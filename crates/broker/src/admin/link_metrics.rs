//! The metrics of links, by `link` and `stream`. Each server shows the partitions that it leads.

use liftbridge_partition::as_gauge;
use liftbridge_types::LinkedStream;
use metrics::{Label, Unit};

const UP: &str = "liftbridge_link_up";
const LAG_MESSAGES: &str = "liftbridge_link_lag_messages";
const LAG_SECONDS: &str = "liftbridge_link_lag_seconds";
const COPIED: &str = "liftbridge_link_copied_bytes_total";
const MISSED: &str = "liftbridge_link_missed_offsets_total";
const CONFLICTS: &str = "liftbridge_link_conflicts_total";
const RESTARTS: &str = "liftbridge_link_restarts_total";

/// The most streams that a scrape shows.
const STREAMS_MAX: usize = 5000;

/// Shows links to the recorder of one scrape.
pub(super) fn show_links(streams: &[LinkedStream]) {
    describe();
    for row in streams.iter().take(STREAMS_MAX) {
        let labels = vec![Label::new("link", row.link.clone()), Label::new("stream", row.stream.clone())];
        let is_up = !row.is_degraded && row.state != "waiting";
        metrics::gauge!(UP, labels.clone()).set(f64::from(is_up));
        metrics::gauge!(LAG_MESSAGES, labels.clone()).set(as_gauge(row.lag_messages));
        metrics::gauge!(LAG_SECONDS, labels.clone()).set(row.lag.as_secs_f64());
        let counts = [row.copied_bytes, row.missed_offsets, row.conflicts, row.restarts];
        for (name, count) in [COPIED, MISSED, CONFLICTS, RESTARTS].into_iter().zip(counts) {
            metrics::counter!(name, labels.clone()).absolute(count);
        }
    }
}

fn describe() {
    metrics::describe_gauge!(UP, Unit::Count, "1 while a link copies a stream, and no operator has to act.");
    metrics::describe_gauge!(LAG_MESSAGES, Unit::Count, "Offsets that the source had more at the last contact.");
    metrics::describe_gauge!(LAG_SECONDS, Unit::Seconds, "The age of the oldest of them, or the time without contact.");
    metrics::describe_counter!(COPIED, Unit::Bytes, "Bytes of batches that a link has brought.");
    metrics::describe_counter!(MISSED, Unit::Count, "Offsets that the source had lost before they were copied.");
    metrics::describe_counter!(CONFLICTS, Unit::Count, "Messages of a merge that have lost against a later one.");
    metrics::describe_counter!(RESTARTS, Unit::Count, "How often the copy of a partition had to begin again.");
}
