//! One connection per broker, with the settings of the transport. A connection is made at its first use and made
//! again when it breaks.

use std::collections::HashMap;
use std::time::Duration;

use liftbridge_proto::api::api_client;
use liftbridge_proto::v1::{admin_client, batches_client};
use parking_lot::Mutex;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::connector::Connector;
use crate::cluster::{Address, TlsOptions};
use crate::error::ConnectError;
use crate::limits::Limits;

/// The generated client over a shared connection.
pub(crate) type ApiClient = api_client::ApiClient<Channel>;
/// The same for the service for administrators.
pub(crate) type AdminClient = admin_client::AdminClient<Channel>;
/// The same for the service that takes and gives whole batches.
pub(crate) type BatchesClient = batches_client::BatchesClient<Channel>;

/// A service that brokers offer.
pub(crate) trait Service {
    /// The generated client of the service over a connection. It accepts answers of at most this many bytes.
    fn over(channel: Channel, message_bytes_max: usize) -> Self;
}

impl Service for ApiClient {
    fn over(channel: Channel, message_bytes_max: usize) -> Self {
        Self::new(channel).max_decoding_message_size(message_bytes_max)
    }
}

impl Service for AdminClient {
    fn over(channel: Channel, message_bytes_max: usize) -> Self {
        Self::new(channel).max_decoding_message_size(message_bytes_max)
    }
}

impl Service for BatchesClient {
    fn over(channel: Channel, message_bytes_max: usize) -> Self {
        Self::new(channel).max_decoding_message_size(message_bytes_max)
    }
}

/// How many connections are kept, also to brokers that are not in use any more. At this number the client drops all
/// of them.
const CONNECTIONS_MAX: usize = 1024;
/// How many bytes of one subscription may be on their way to a slow reader. An answer to `Read` has about 1 MiB,
/// so the server can send the next one while the client works on this one.
const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// The same for a whole connection. It is much more than the share of one stream, so that a slow reader does not
/// delay acks.
const CONNECTION_WINDOW_BYTES: u32 = 64 * STREAM_WINDOW_BYTES;
/// The largest frame that a server may send: a full batch. With the protocol's default of 16 KiB, a server makes a
/// system call for each 16 KiB.
const FRAME_BYTES_MAX: u32 = 256 * 1024;
/// How often an idle connection is probed. TCP does this, because Go servers close connections that send HTTP/2 pings
/// more often than every five minutes.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// The connections of one client.
#[derive(Debug)]
pub(crate) struct Connections {
    channels: Mutex<HashMap<Address, Channel>>,
    connector: Connector,
    is_encrypted: bool,
    connect_timeout: Duration,
    message_bytes_max: usize,
}

impl Connections {
    pub(crate) fn new(tls: Option<&TlsOptions>, limits: &Limits) -> Result<Self, ConnectError> {
        let tls_config = tls.map(TlsOptions::to_config).transpose()?;
        Ok(Self {
            channels: Mutex::default(),
            connector: Connector::new(tls_config, limits.connect_timeout, TCP_KEEPALIVE),
            is_encrypted: tls.is_some(),
            connect_timeout: limits.connect_timeout,
            message_bytes_max: limits.message_bytes_max,
        })
    }

    /// The client for a service of the broker at `address`. It connects at the first call, which may fail then.
    pub(crate) fn to<S: Service>(&self, address: &Address) -> Result<S, ConnectError> {
        Ok(S::over(self.channel(address)?, self.message_bytes_max))
    }

    fn channel(&self, address: &Address) -> Result<Channel, ConnectError> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(address) {
            Some(channel) => channel.clone(),
            None => {
                let channel = self.endpoint(address)?.connect_with_connector_lazy(self.connector.clone());
                if channels.len() >= CONNECTIONS_MAX {
                    channels.clear();
                }
                channels.insert(address.clone(), channel.clone());
                channel
            }
        };
        Ok(channel)
    }

    fn endpoint(&self, address: &Address) -> Result<Endpoint, ConnectError> {
        let invalid = || ConnectError::InvalidAddress { address: address.to_string() };
        let uri = |scheme: &str| format!("{scheme}://{address}").parse::<Uri>().map_err(|_| invalid());
        let endpoint = Endpoint::from(uri("http")?)
            .connect_timeout(self.connect_timeout)
            .max_frame_size(FRAME_BYTES_MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        // `https` as the connection's own scheme would make tonic add its own TLS. So only the requests name it.
        Ok(if self.is_encrypted { endpoint.origin(uri("https")?) } else { endpoint })
    }
}
