//! The names, meanings and labels of all metrics of this crate.

use std::sync::LazyLock;

use metrics::{Unit, describe_counter, describe_gauge};

/// Labels: `result`, which is `ok`, `failed`, `locked_out` or `unavailable`; `store`.
pub(crate) const LOGINS: &str = "liftbridge_logins_total";
/// Labels: `result`, which is `same`, `changed` or `unavailable`; `store`.
pub(crate) const RECHECKS: &str = "liftbridge_login_rechecks_total";
/// Label: `action`. It includes requests that `observe` has let pass.
pub(crate) const DENIED: &str = "liftbridge_denied_total";
pub(crate) const POLICY_VERSION: &str = "liftbridge_policy_version";
/// Labels of these three: `limit`; `user`, which is the holder, or `other` after the first hundred.
pub(crate) const QUOTA_DELAYED: &str = "liftbridge_quota_delayed_total";
pub(crate) const QUOTA_DELAYED_SECONDS: &str = "liftbridge_quota_delayed_seconds_total";
pub(crate) const QUOTA_REFUSED: &str = "liftbridge_quota_refused_total";
/// Labels: `protocol`; `outcome`, which is `ok` or `failed`.
pub(crate) const PUBLISHES: &str = "liftbridge_publishes_total";

/// Registers a description of each metric.
pub fn describe_metrics() {
    liftbridge_pool::describe_metrics();
    describe_counter!(LOGINS, "Logins, by result and store.");
    describe_counter!(RECHECKS, "Questions to LDAP or SQL about users that are logged in, by result and store.");
    describe_counter!(DENIED, "Requests that the rules deny, by action.");
    describe_gauge!(POLICY_VERSION, "The version of the agreed rules, users and quotas that this server uses.");
    describe_counter!(QUOTA_DELAYED, "Delays by a quota, by limit and holder.");
    describe_counter!(QUOTA_DELAYED_SECONDS, Unit::Seconds, "The time of these delays, in whole seconds.");
    describe_counter!(QUOTA_REFUSED, "Requests that a quota has refused, by limit and holder.");
    describe_counter!(PUBLISHES, "Publishes of clients, by protocol and outcome, without the clients' own mistakes.");
    // A rate misses the first failures unless the counter was shown as 0 before them.
    LazyLock::force(&crate::publish_counters::BY_PROTOCOL);
}
