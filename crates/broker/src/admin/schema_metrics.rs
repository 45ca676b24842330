//! The metrics of schemas.

use std::sync::atomic::Ordering;

use metrics::Unit;

use crate::node::Node;
use crate::streams::CheckResult;

const SCHEMAS: &str = "liftbridge_schemas";
const CHECKS: &str = "liftbridge_schema_checks_total";

/// The most streams that a scrape shows.
const STREAMS_MAX: usize = 5000;

/// Shows the registry to the recorder of one scrape.
pub(super) fn show_registry(node: &Node) {
    metrics::describe_gauge!(SCHEMAS, Unit::Count, "Schemas in the cluster's own registry.");
    let count = node.schemas.copy.followed.lock().registry.schema_count();
    metrics::gauge!(SCHEMAS).set(f64::from(u32::try_from(count).unwrap_or(u32::MAX)));
}

/// The same for the checks of each stream.
pub(super) fn show_checks(node: &Node) {
    metrics::describe_counter!(CHECKS, Unit::Count, "Messages that this server has checked, by stream and result.");
    for rules in node.replicas.streams.all().iter().filter_map(|stream| stream.schemas.as_ref()).take(STREAMS_MAX) {
        for (result, count) in CheckResult::NAMES.into_iter().zip(&rules.counts.results) {
            let counter = metrics::counter!(CHECKS, "stream" => rules.stream.to_string(), "result" => result);
            counter.absolute(count.load(Ordering::Relaxed));
        }
    }
}
