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
    pub(crate) fn new(config: &BrokerConfig, tables: &Arc<SharedTables>) -> Self {
        let rules = GroupRules { record_bytes_max: config.message_bytes_max, ..config.kafka_groups.clone() };
        let limits = config.transactions.for_records_of(config.message_bytes_max);
        let queues_bytes_max = config.queues_bytes_max;
        Self {
            queues: CoordinatorRuntime::new(tables, move |_, _| Store::new(queues_bytes_max)),
            cursors: CoordinatorRuntime::new(tables, |partition, _| Cursors::new(partition)),
            kafka_groups: CoordinatorRuntime::new(tables, move |_, now| Groups::new(rules.clone(), now)),
            transactions: CoordinatorRuntime::new(tables, move |_, now| Coordinator::new(limits, now)),
            mqtt_sessions: CoordinatorRuntime::new(tables, |_, _| Sessions::default()),
            mqtt_retained: CoordinatorRuntime::new(tables, |_, _| Retained::default()),
        }
    }
}
