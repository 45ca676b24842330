//! What a listener knows about a new connection.

use std::net::SocketAddr;

/// The name of the client on the socket in the data directory.
pub(crate) const LOCAL_NAME: &str = "local";

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC.
    Grpc,
    /// HTTP and WebSocket.
    Http,
    /// The NATS endpoint.
    Nats,
    /// Kafka's protocol.
    Kafka,
    /// MQTT on its own port.
    Mqtt,
}

impl Protocol {
    /// Its name in the audit log and in the list of clients.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Http => "http",
            Self::Nats => "nats",
            Self::Kafka => "kafka",
            Self::Mqtt => "mqtt",
        }
    }
}

/// How a client is connected.
#[derive(Clone, Copy, Debug)]
pub enum Transport<'a> {
    /// By TCP without encryption, from this address.
    Plain(SocketAddr),
    /// By TLS from this address, with its verified certificate if it has one.
    Tls(SocketAddr, Option<&'a [u8]>),
    /// By the socket in the data directory. A process that can open it can also read the files beside it.
    Local,
}

/// A new connection.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionInfo<'a> {
    /// Its protocol.
    pub protocol: Protocol,
    /// How its client is connected.
    pub transport: Transport<'a>,
}
