//! Helpers for tests: a network that remembers what was published, a broker in memory, and its gate.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures_util::FutureExt as _;
use liftbridge_auth::{AccessChange, Authorized, Rule};
use liftbridge_broker::{Broker, BrokerConfig, CreateStream, ReplicationFactor};
use liftbridge_commitlog::MemoryVolume;
use liftbridge_gate::{ConnectionInfo, Gate, GateSession, Protocol, Transport};
use liftbridge_types::{BrokerId, SettingOverrides, StreamName, Subject};
use parking_lot::Mutex;

use crate::network::Network;
use crate::{Permissions, Sender};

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
    broker.streams().create_stream(Authorized::internal(request)).await.unwrap();
    broker
}

/// A gate without users or rules, which all tests share. Its broker has its own runtime, so a test needs none.
pub(crate) fn open_gate() -> Gate {
    static OPEN: LazyLock<(Gate, tokio::runtime::Runtime)> = LazyLock::new(|| {
        let start = || {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
            (runtime.block_on(async { Gate::in_front_of(&broker_with_orders(1024 * 1024).await) }), runtime)
        };
        // The calling thread may already be in a runtime.
        std::thread::spawn(start).join().unwrap()
    });
    OPEN.0.clone()
}

/// A connection from this machine.
pub(crate) fn gate_session(gate: &Gate) -> GateSession {
    gate.visit(ConnectionInfo {
        protocol: Protocol::Nats,
        transport: Transport::Plain(SocketAddr::from(([127, 0, 0, 1], 1))),
    })
}

/// An anonymous client with these permissions at the endpoint.
pub(crate) fn sender(gate: &Gate, permissions: Permissions) -> Sender {
    Sender::new(&gate_session(gate).caller(None, None).now_or_never().unwrap().unwrap(), Arc::new(permissions))
}

/// A rule that allows an action on a subject.
pub(crate) fn allowing(target: &str, action: &str, subject: &str) -> Rule {
    format!("allow {target} {action} subject:{subject}").parse().unwrap()
}

/// Changes the rules, users or quotas. The broker's gate decides by them when this returns.
pub(crate) async fn change(broker: &Broker, change: AccessChange) {
    broker.access().change_access(Authorized::internal(change)).await.unwrap();
}
