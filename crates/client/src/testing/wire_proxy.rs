//! A connection between a scripted broker and its clients that a test can cut.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::testing::MockBroker;

/// A proxy between a broker and its clients. Cutting its connections looks like the death of the broker.
pub(crate) struct Wire {
    connections: Arc<Mutex<Vec<tokio::task::AbortHandle>>>,
    /// Whether it refuses new connections.
    is_down: Arc<AtomicBool>,
    stall: Arc<Notify>,
}

impl Wire {
    /// Starts a proxy for the broker, and puts its address into the cluster's metadata.
    pub(crate) async fn to(broker: &mut MockBroker) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = std::mem::replace(&mut broker.address, listener.local_addr().unwrap());
        for known in broker.cluster().brokers.iter_mut().filter(|known| known.port == i32::from(target.port())) {
            known.port = broker.address.port().into();
        }
        let wire = Self { connections: Arc::default(), is_down: Arc::default(), stall: Arc::default() };
        let stall = Arc::clone(&wire.stall);
        let (connections, is_down) = (Arc::clone(&wire.connections), Arc::clone(&wire.is_down));
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                if is_down.load(Ordering::Acquire) {
                    continue;
                }
                let mut far = tokio::net::TcpStream::connect(target).await.unwrap();
                let stall = Arc::clone(&stall);
                let copy = tokio::spawn(async move {
                    tokio::select! {
                        _ = tokio::io::copy_bidirectional(&mut near, &mut far) => return,
                        () = stall.notified() => {}
                    }
                    std::future::pending::<()>().await;
                });
                connections.lock().push(copy.abort_handle());
            }
        });
        wire
    }

    /// Cuts all connections. Clients can make new ones.
    pub(crate) fn cut(&self) {
        self.connections.lock().drain(..).for_each(|connection| connection.abort());
    }

    /// Keeps all connections open, and forwards nothing on them. Clients can make new ones.
    pub(crate) fn stall(&self) {
        self.stall.notify_waiters();
    }

    /// Cuts all connections and refuses new ones until [`Wire::repair`].
    pub(crate) fn take_down(&self) {
        self.is_down.store(true, Ordering::Release);
        self.cut();
    }

    pub(crate) fn repair(&self) {
        self.is_down.store(false, Ordering::Release);
    }
}
