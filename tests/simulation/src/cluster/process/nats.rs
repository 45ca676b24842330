//! The server's NATS endpoint with JetStream's API, for connections in memory.

use std::sync::Arc;

use liftbridge_broker::Broker;
use liftbridge_gate::Gate;
use liftbridge_jetstream::JetStream;
use liftbridge_nats::{AtomicBatches, AttachedServers, Endpoint, EndpointConfig, MessageSink, SubjectSink};
use tokio::io::DuplexStream;

use super::Client;

/// Starts the endpoint. The API lives as long as that.
pub(super) fn start_endpoint(broker: &Broker, gate: Gate) -> Endpoint {
    let config = EndpointConfig { has_jetstream: true, ..EndpointConfig::new("") };
    let mut endpoint = Endpoint::without_socket(config, gate);
    let jetstream = JetStream::start(broker.clone(), Some(endpoint.subscribers()));
    let network = endpoint.network();
    let attached_servers = Arc::new(AttachedServers::new(broker, Arc::clone(&network), "simulated", None));
    let batches = Arc::new(AtomicBatches::default());
    let of_sinks = broker.clone();
    let sink = move || -> Box<dyn MessageSink> {
        let sink = SubjectSink::new(
            of_sinks.clone(),
            Arc::clone(&network),
            Arc::clone(&attached_servers),
            Arc::clone(&batches),
        );
        Box::new(sink.with_api(jetstream.session()))
    };
    endpoint.follow_cluster(broker.clone());
    endpoint.serve(broker.id().as_str(), &broker.cluster_id(), Arc::new(sink));
    endpoint
}

impl Client {
    /// Serves the server's end of a connection.
    pub(in crate::cluster) async fn serve_nats(self, pipe: DuplexStream) {
        if let Some(endpoint) = &self.nats {
            endpoint.serve_local(pipe).await;
        }
    }
}
