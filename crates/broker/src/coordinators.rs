//! The state that this server keeps on internal streams. A new kind is a [`Machine`](liftbridge_coordinator::Machine),
//! a row in [`liftbridge_types::internal_streams`] and a field here. Its first use creates the stream with
//! `make_table`, and `archive/restore/positions` restores it.

use std::sync::Arc;

use liftbridge_coordinator::{CoordinatorRuntime, SharedTables};
use liftbridge_groups::cursors::Cursors;
use liftbridge_groups::kafka::{GroupRules, Groups};
use liftbridge_mqtt_state::{Retained, Sessions};
use liftbridge_queues::Store;
use liftbridge_transactions::Coordinator;

use crate::config::BrokerConfig;
use crate::defaults::ServerDefaults;

#[derive(Debug)]
pub(crate) struct Coordinators {
    pub(crate) cursors: CoordinatorRuntime<Cursors>,
    pub(crate) kafka_groups: CoordinatorRuntime<Groups>,
    pub(crate) transactions: CoordinatorRuntime<Coordinator>,
    pub(crate) queues: CoordinatorRuntime<Store>,
    pub(crate) mqtt_sessions: CoordinatorRuntime<Sessions>,
    pub(crate) mqtt_retained: CoordinatorRuntime<Retained>,
}

impl Coordinators {
    pub(crate) fn new(config: &BrokerConfig, defaults: &Arc<ServerDefaults>, tables: &Arc<SharedTables>) -> Self {
        let rules = GroupRules { record_bytes_max: config.message_bytes_max, ..config.kafka_groups.clone() };
        let limits = config.transactions.for_records_of(config.message_bytes_max);
        let queues_bytes_max = config.queues_bytes_max;
        let for_groups = Arc::clone(defaults);
        let make_groups = move |_, now| {
            let retention = for_groups.applied().offsets_retention;
            let retention = retention.map(|time| time.as_millis().try_into().unwrap_or(i64::MAX));
            let offsets_retention_ms = retention.unwrap_or(rules.offsets_retention_ms);
            Groups::new(GroupRules { offsets_retention_ms, ..rules.clone() }, now)
        };
        let for_names = Arc::clone(defaults);
        let make_names = move |_, now| {
            Coordinator::new(
                liftbridge_transactions::Rules { expiry: for_names.applied().transactions_expiry, ..limits },
                now,
            )
        };
        Self {
            queues: CoordinatorRuntime::new(tables, move |_, _| Store::new(queues_bytes_max)),
            cursors: CoordinatorRuntime::new(tables, |partition, _| Cursors::new(partition)),
            kafka_groups: CoordinatorRuntime::new(tables, make_groups),
            transactions: CoordinatorRuntime::new(tables, make_names),
            mqtt_sessions: CoordinatorRuntime::new(tables, |_, _| Sessions::default()),
            mqtt_retained: CoordinatorRuntime::new(tables, |_, _| Retained::default()),
        }
    }

    /// See [`CoordinatorRuntime::follow_clock`]. Nothing expires in the other machines.
    pub(crate) fn follow_clock(&self) {
        self.kafka_groups.follow_clock();
        self.transactions.follow_clock();
        self.mqtt_sessions.follow_clock();
        self.mqtt_retained.follow_clock();
    }
}
