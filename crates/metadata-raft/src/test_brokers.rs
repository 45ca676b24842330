//! Brokers with given racks and loads, for tests of placement.

use liftbridge_types::{BrokerId, BrokerIncarnation};

use crate::state::{Broker, Brokers, Disk, Load};

/// A broker with an id, an optional rack and its load. An id in capitals is fenced.
pub(crate) fn broker(id: &str, rack: Option<&str>, hosted: u32, led: u32) -> (BrokerId, Broker) {
    let broker = Broker {
        host: String::new(),
        port: 1,
        incarnation: BrokerIncarnation::new(1),
        fenced: id.chars().all(char::is_uppercase),
        rack: rack.map(str::to_owned),
        feature_level: 2,
        in_sync_min: None,
        session_timeout: None,
        raft_id: None,
        drained: false,
        kafka_addresses: Vec::new(),
        settings: None,
        unreachable: [].into(),
        is_in_maintenance: false,
        is_stopping: false,
        disk: Disk::default(),
        load: Load { hosted, led },
    };
    (BrokerId::new(id).unwrap(), broker)
}

pub(crate) fn all(listed: Vec<(BrokerId, Broker)>) -> Brokers {
    let mut brokers = Brokers::default();
    for (id, broker) in listed {
        brokers.insert(id, broker);
    }
    brokers
}
