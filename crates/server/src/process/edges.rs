//! The listeners around the broker.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::Broker;
use liftbridge_http::HttpListener;
use liftbridge_kafka::KafkaListener;
use liftbridge_listener::Tls;
use liftbridge_mqtt::MqttListener;
use liftbridge_server_api::Server;

use super::guard::Guard;
use super::nats_endpoint::NatsEndpoint;
use super::peer_listener::PeerListener;

/// The listeners around the broker.
pub(super) struct Edges {
    pub(super) server: Server,
    /// It stops with `server`.
    pub(super) http: Option<HttpListener>,
    /// The port of the schema registry. It stops with `server`, too.
    pub(super) registry: Option<HttpListener>,
    pub(super) peers: Option<PeerListener>,
    pub(super) nats: Option<NatsEndpoint>,
    pub(super) kafka: Option<KafkaListener>,
    pub(super) mqtt: Option<MqttListener>,
    /// The certificates of the server's own listeners.
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) guard: Guard,
}

impl Edges {
    /// Lets gRPC and HTTP answer for this broker. Call this again when the broker is ready.
    pub(super) async fn serve(&mut self, broker: &Broker) {
        self.server.serve(broker).await;
        self.http.iter().chain(&self.registry).for_each(|http| http.serve(broker));
    }

    /// Stops all listeners. After `grace`, the remaining connections are closed. The connections to other servers
    /// stay open until all messages to them are sent.
    pub(super) async fn stop(&self, grace: Duration) {
        let nats = async {
            if let Some(nats) = &self.nats {
                nats.endpoint.stop(grace).await;
            }
        };
        tokio::join!(self.server.stop(grace), nats, self.stop_kafka(grace), self.stop_mqtt(grace));
        if let Some(peers) = &self.peers {
            peers.network.stop(grace).await;
        }
    }

    pub(super) async fn stop_mqtt(&self, grace: Duration) {
        if let Some(mqtt) = &self.mqtt {
            mqtt.stop(grace).await;
        }
    }

    pub(super) async fn stop_kafka(&self, grace: Duration) {
        if let Some(kafka) = &self.kafka {
            kafka.stop(grace).await;
        }
    }
}
