//! The configuration of the endpoint, with its limits and their defaults.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::PeerFrames;

use crate::endpoint::authorization::Authorization;
use crate::endpoint::connect_urls::AdvertisedAddress;
use crate::endpoint::operation::OperationBounds;
use crate::words::LINE_BYTES_MAX;

/// The configuration of the endpoint.
#[derive(Clone, Debug)]
pub struct EndpointConfig {
    /// The address to listen on, `host:port`. With port 0 the system chooses a port.
    pub address: String,
    /// The name that clients are told; `None` = the server's id.
    pub server_name: Option<String>,
    /// Which clients may connect.
    pub authorization: Authorization,
    /// How long a client may take to log in.
    pub authorization_time_max: Duration,
    /// `None` = connections are not encrypted.
    pub tls: Option<EndpointTls>,
    /// Limits for clients.
    pub limits: EndpointLimits,
    /// How long a client may be silent before it is sent a PING.
    pub ping_interval: Duration,
    /// How many PINGs in a row a client may leave unanswered.
    pub unanswered_pings_max: u32,
    /// How long a client may take to read one piece of output.
    pub write_time_max: Duration,
    /// Sends frames to the endpoints of the cluster's other servers; `None` = there are no other servers.
    pub frames: Option<Arc<dyn PeerFrames>>,
    /// The address of this endpoint that clients of the other endpoints are told; `None` = they are not told one.
    pub advertised: Option<AdvertisedAddress>,
    /// Whether clients are told that it has JetStream's API.
    pub has_jetstream: bool,
}

/// Limits for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndpointLimits {
    /// The most clients at once.
    pub connections_max: usize,
    /// The most subscriptions of one client.
    pub subscriptions_max: usize,
    /// The most memory for the subscriptions of one client.
    pub subscription_bytes_max: usize,
    /// The most memory for the subscriptions of all clients together. A small part for each client does not count.
    pub subscription_bytes_of_all_max: usize,
    /// The most bytes in a line of the protocol.
    pub line_bytes_max: usize,
    /// The most bytes in headers and payload of one message.
    pub payload_bytes_max: usize,
    /// The most bytes that wait to be delivered to one client. A client with more is cut off.
    pub pending_bytes_max: usize,
    /// The most bytes that wait to be delivered to all clients together. A small part for each client does not
    /// count.
    pub delivery_bytes_max: usize,
}

impl Default for EndpointLimits {
    fn default() -> Self {
        Self {
            connections_max: 65_536,
            subscriptions_max: 65_536,
            subscription_bytes_max: 128 * 1024 * 1024,
            subscription_bytes_of_all_max: 1024 * 1024 * 1024,
            line_bytes_max: LINE_BYTES_MAX,
            payload_bytes_max: 1024 * 1024,
            pending_bytes_max: 64 * 1024 * 1024,
            delivery_bytes_max: 512 * 1024 * 1024,
        }
    }
}

impl EndpointLimits {
    pub(crate) fn of_operations(&self) -> OperationBounds {
        OperationBounds { line_bytes_max: self.line_bytes_max, payload_bytes_max: self.payload_bytes_max }
    }
}

impl EndpointConfig {
    /// The default configuration, listening on this address.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            server_name: None,
            authorization: Authorization::Open,
            authorization_time_max: Duration::from_secs(2),
            tls: None,
            limits: EndpointLimits::default(),
            ping_interval: Duration::from_mins(2),
            unanswered_pings_max: 2,
            write_time_max: Duration::from_secs(10),
            frames: None,
            advertised: None,
            has_jetstream: false,
        }
    }
}

/// The TLS settings for clients.
#[derive(Clone)]
pub struct EndpointTls {
    /// Returns the certificates in use. It is called for each new client.
    pub current: Arc<dyn Fn() -> Arc<rustls::ServerConfig> + Send + Sync>,
    /// Whether clients have to show a certificate.
    pub asks_clients: bool,
    /// How long a handshake may take.
    pub handshake_time_max: Duration,
    /// Whether the handshake comes before the server's INFO.
    pub handshake_first: HandshakeFirst,
}

/// Whether clients begin with the TLS handshake. Otherwise they wait for the server's INFO, which is then not
/// encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HandshakeFirst {
    /// The server sends the INFO first.
    #[default]
    No,
    /// All clients begin with the handshake.
    Yes,
    /// A client that has not begun the handshake after this time is sent the INFO.
    Within(Duration),
}

impl fmt::Debug for EndpointTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EndpointTls").field("asks_clients", &self.asks_clients).finish_non_exhaustive()
    }
}
