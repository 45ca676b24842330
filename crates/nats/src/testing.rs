//! Helpers for tests: a network that remembers what was published, and a broker in memory.

use std::sync::Arc;

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_broker::{Broker, BrokerConfig, CreateStream, ReplicationFactor};
use liftbridge_commitlog::MemoryVolume;
use liftbridge_types::{BrokerId, SettingOverrides, StreamName, Subject};
use parking_lot::Mutex;

use crate::network::Network;

/// Published messages with their subjects, in their order.
#[derive(Debug, Default)]
pub(crate) struct Sent(Mutex<Vec<(String, Bytes)>>);

impl Sent {
    /// Takes everything that was published since the last call.
    pub(crate) fn take(&self) -> Vec<(String, Bytes)> {
        std::mem::take(&mut self.0.lock())
    }
}

impl Network for Sent {
    fn has_interest(&self, subject: &str) -> bool {
        !subject.starts_with("unheard")
    }

    fn publish(&self, subject: &str, payload: Bytes) {
        self.0.lock().push((subject.to_owned(), payload));
    }
}

/// A broker with a stream `orders` on `orders.*`. At most `admission_bytes_max` bytes of messages may wait to be
/// stored.
pub(crate) async fn broker_with_orders(admission_bytes_max: usize) -> Broker {
    let config = BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap());
    let config = BrokerConfig { admission_bytes_max, ..config };
    let broker = Broker::start(config).await.unwrap();
    let request = CreateStream {
        name: StreamName::new("orders").unwrap(),
        subject: Subject::new("orders.*").unwrap(),
        group: None,
        partitions: 1,
        replication_factor: ReplicationFactor::Count(1),
        overrides: SettingOverrides::default(),
    };
    broker.create_stream(Authorized::internal(request)).await.unwrap();
    broker
}
