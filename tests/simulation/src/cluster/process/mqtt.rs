//! Connections in memory to the server's listener for MQTT.

use liftbridge_gate::{ConnectionInfo, Protocol, Transport};
use tokio::io::DuplexStream;

use super::{Client, Process};

impl Client {
    /// Serves the server's end of a connection.
    pub(in crate::cluster) async fn serve_mqtt(self, pipe: DuplexStream) {
        let connection = ConnectionInfo { protocol: Protocol::Mqtt, transport: Transport::Local };
        self.mqtt.serve(pipe, self.gate.visit(connection)).await;
    }

    /// Claims memory for deliveries until the process ends.
    pub(in crate::cluster) async fn hold_delivery_memory(self, bytes: usize) {
        let mut claim = self.caller.claim_for_deliveries();
        claim.force(bytes);
        std::future::pending().await
    }
}

impl Process {
    /// The memory that it has claimed for messages that wait for their clients.
    pub(in crate::cluster) fn delivery_bytes(&self) -> usize {
        self.parts.client.lock().as_ref().map_or(0, |client| client.caller.claim_for_deliveries().pool().used())
    }
}
