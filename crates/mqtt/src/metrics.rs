//! The metrics of the listener, and its log lines about clients.

use liftbridge_listener_core::LogThrottle;
use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};
use tracing::warn;

use crate::machine::Skipped;
use crate::refusal::{Reason, Refusal};

const CONNECTIONS: &str = "liftbridge_mqtt_connections";
const CLOSED: &str = "liftbridge_mqtt_connections_closed_total";
const RECEIVED: &str = "liftbridge_mqtt_messages_received_total";
const REFUSED: &str = "liftbridge_mqtt_messages_refused_total";
const FILTERS_REFUSED: &str = "liftbridge_mqtt_filters_refused_total";
const DELIVERED: &str = "liftbridge_mqtt_messages_delivered_total";
const SKIPPED: &str = "liftbridge_mqtt_messages_skipped_total";
const MISSED: &str = "liftbridge_mqtt_missed_total";
pub(crate) const CATCH_UP_RECORDS: &str = "liftbridge_mqtt_catch_up_records_total";

/// A client that is refused connects again at once, so not every time is logged.
const LOG_PAUSE_SECONDS: u64 = 1;

#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) connections: Gauge,
    pub(crate) received: Counter,
    pub(crate) delivered: Counter,
    pub(crate) missed: Counter,
    /// Each kind of line has its own pause, so that a frequent one hides no other.
    closed_log: LogThrottle<LOG_PAUSE_SECONDS>,
    refused_log: LogThrottle<LOG_PAUSE_SECONDS>,
    withheld_log: LogThrottle<LOG_PAUSE_SECONDS>,
    filter_log: LogThrottle<LOG_PAUSE_SECONDS>,
    foreign_feature_log: LogThrottle<60>,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        describe_gauge!(CONNECTIONS, "Connections of MQTT's clients.");
        describe_counter!(CLOSED, "Connections of MQTT's clients that the server has refused or closed, by reason.");
        describe_counter!(RECEIVED, "Messages that MQTT's clients have published.");
        describe_counter!(REFUSED, "Messages of MQTT's clients that can never be stored, by reason.");
        describe_counter!(FILTERS_REFUSED, "Topic filters of MQTT's clients that a SUBACK has refused, by reason.");
        describe_counter!(DELIVERED, "Messages that were sent to MQTT's clients.");
        describe_counter!(SKIPPED, "Messages that matched an MQTT subscription and were not sent, by reason.");
        describe_counter!(MISSED, "Offsets that an MQTT session has lost to their removal, or to the rules.");
        describe_counter!(CATCH_UP_RECORDS, "Records that were read for MQTT sessions that were away or slow.");
        counter!(CATCH_UP_RECORDS).increment(0);
        Self {
            connections: gauge!(CONNECTIONS),
            received: counter!(RECEIVED),
            delivered: counter!(DELIVERED),
            missed: counter!(MISSED),
            closed_log: LogThrottle::default(),
            refused_log: LogThrottle::default(),
            withheld_log: LogThrottle::default(),
            filter_log: LogThrottle::default(),
            foreign_feature_log: LogThrottle::default(),
        }
    }

    pub(crate) fn on_closed(&self, client: &str, refusal: &Refusal) {
        counter!(CLOSED, "reason" => refusal.reason.label()).increment(1);
        let is_usual = matches!(refusal.reason, Reason::ShuttingDown | Reason::KeepAlive | Reason::Kicked);
        if !is_usual && self.closed_log.is_due() {
            warn!(client, reason = refusal.text, "an MQTT connection is closed");
        }
    }

    pub(crate) fn on_refused(&self, client: &str, refusal: &Refusal) {
        counter!(REFUSED, "reason" => refusal.reason.label()).increment(1);
        if self.refused_log.is_due() {
            warn!(client, reason = refusal.text, "an MQTT message is refused");
        }
    }

    pub(crate) fn on_filter_refused(&self, client: &str, refusal: &Refusal) {
        counter!(FILTERS_REFUSED, "reason" => refusal.reason.label()).increment(1);
        if self.filter_log.is_due() {
            warn!(client, reason = refusal.text, "an MQTT topic filter is refused");
        }
    }

    pub(crate) fn on_foreign_feature(&self, client: &str, hint: &str) {
        if self.foreign_feature_log.is_due() {
            warn!(client, hint, "an MQTT client uses a topic that has a special meaning only in other servers");
        }
    }

    pub(crate) fn on_withheld(&self, client: &str, subject: &str) {
        if self.withheld_log.is_due() {
            warn!(client, subject, "an MQTT session misses a message, because its user may not read the subject");
        }
    }

    pub(crate) fn on_skipped(&self, skipped: Skipped) {
        let reason = match skipped {
            Skipped::Expired => "expired",
            Skipped::TooLarge => "too_large",
            Skipped::Denied => "denied",
        };
        counter!(SKIPPED, "reason" => reason).increment(1);
    }
}
