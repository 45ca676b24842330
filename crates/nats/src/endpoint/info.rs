//! The INFO line, which tells clients about this server when they connect, when something changes, and when the
//! server is about to stop. The fields are those that every NATS client knows.

use std::net::SocketAddr;

use liftbridge_gate::Gate;
use serde::Serialize;

use crate::endpoint::authorization::Authorization;
use crate::endpoint::config::{EndpointConfig, EndpointTls};
use crate::endpoint::connect_urls::ConnectUrls;

/// The version of the client protocol. With version 1 clients may turn off the delivery of their own messages, and
/// get further INFO lines.
const PROTOCOL: u8 = 1;

/// The version of nats-server that this core protocol matches. Clients compare it, and name it in errors about
/// missing features.
pub const NATS_SERVER: &str = "2.14.5";

/// The information about this server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Info {
    server_id: String,
    server_name: String,
    version: &'static str,
    proto: u8,
    /// The version of Go. Some clients require this field, although this server is not written in Go.
    go: &'static str,
    host: String,
    port: u16,
    headers: bool,
    max_payload: usize,
    #[serde(skip_serializing_if = "is_false")]
    jetstream: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    api_lvl: Option<u32>,
    /// Whether the endpoint's own configuration asks for credentials.
    #[serde(skip)]
    auth_required: bool,
    #[serde(skip_serializing_if = "is_false")]
    tls_required: bool,
    #[serde(skip_serializing_if = "is_false")]
    tls_verify: bool,
    /// "Lame duck mode": the server is about to stop.
    #[serde(skip_serializing_if = "is_false", rename = "ldm")]
    pub(crate) is_stopping: bool,
    /// The cluster's id. An attached server of the same cluster knows by it that this endpoint stores what it
    /// publishes.
    #[serde(skip_serializing_if = "String::is_empty")]
    liftbridge_cluster: String,
    /// Each client is told the addresses that it can use.
    #[serde(skip)]
    pub(crate) connect_urls: ConnectUrls,
}

/// The information for one client.
#[derive(Serialize)]
struct ClientInfo<'a> {
    #[serde(flatten)]
    server: &'a Info,
    #[serde(skip_serializing_if = "is_false")]
    auth_required: bool,
    client_id: u64,
    client_ip: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    connect_urls: Vec<&'a str>,
}

impl Info {
    /// The information for a server with this configuration that listens on `address`. The id is set later, by
    /// [`call`](Self::call).
    pub(crate) fn new(config: &EndpointConfig, address: SocketAddr, connect_urls: ConnectUrls) -> Self {
        let mut info = Self {
            server_id: String::new(),
            server_name: config.server_name.clone().unwrap_or_default(),
            version: NATS_SERVER,
            proto: PROTOCOL,
            go: "",
            host: address.ip().to_string(),
            port: address.port(),
            headers: true,
            max_payload: config.limits.payload_bytes_max,
            jetstream: config.has_jetstream,
            api_lvl: config.has_jetstream.then_some(crate::jetstream::API_LEVEL),
            auth_required: false,
            tls_required: false,
            tls_verify: false,
            is_stopping: false,
            liftbridge_cluster: String::new(),
            connect_urls,
        };
        info.ask_for(&config.authorization, config.tls.as_ref());
        info
    }

    /// Sets the server's id and the cluster's id. The id is also the server's name, unless another one is configured.
    pub(crate) fn call(&mut self, server_id: &str, cluster_id: &str) {
        cluster_id.clone_into(&mut self.liftbridge_cluster);
        server_id.clone_into(&mut self.server_id);
        if self.server_name.is_empty() {
            server_id.clone_into(&mut self.server_name);
        }
    }

    /// Sets what clients need to connect.
    pub(crate) fn ask_for(&mut self, authorization: &Authorization, tls: Option<&EndpointTls>) {
        self.auth_required = authorization.is_required();
        self.tls_required = tls.is_some();
        self.tls_verify = tls.is_some_and(|tls| tls.asks_clients);
    }

    /// The INFO line for one client.
    pub(crate) fn line(&self, client_id: u64, client: SocketAddr, gate: &Gate) -> String {
        let connect_urls = self.connect_urls.of_use_to(client.ip(), self.is_stopping);
        // Some clients send their credentials only if they are asked. Clients without any still connect.
        let auth_required = self.auth_required || gate.heeds_credentials();
        let info =
            ClientInfo { server: self, auth_required, client_id, client_ip: client.ip().to_string(), connect_urls };
        let json = serde_json::to_string(&info).expect("numbers, texts and truth values can be JSON");
        format!("INFO {json}\r\n")
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "what serde calls it with")]
fn is_false(value: &bool) -> bool {
    !value
}
