//! The counters of transactions. The label `outcome` is `committed` or `aborted`. `admin/metrics` has the gauges.

use liftbridge_transactions::Outcome;
use metrics::{Counter, Unit};

const ENDED: &str = "liftbridge_transactions_total";
const REPAIRS: &str = "liftbridge_transaction_repairs_total";

/// Each counter begins at 0, so that a scraper sees its first increase.
pub(super) fn describe() {
    let about = "Transactions coordinated here whose markers are all committed, by outcome.";
    metrics::describe_counter!(ENDED, Unit::Count, about);
    metrics::describe_counter!(REPAIRS, Unit::Count, "Markers that did not come, and that a leader here has written.");
    for counter in [ended(Outcome::Commit), ended(Outcome::Abort), repairs()] {
        counter.increment(0);
    }
}

pub(super) fn ended(outcome: Outcome) -> Counter {
    metrics::counter!(ENDED, "outcome" => if outcome == Outcome::Commit { "committed" } else { "aborted" })
}

pub(super) fn repairs() -> Counter {
    metrics::counter!(REPAIRS)
}
