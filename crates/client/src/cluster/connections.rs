//! One connection per broker, with the settings of the transport. A connection is made at its first use and made
//! again when it breaks.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use liftbridge_proto::api::api_client;
use liftbridge_proto::v1::{
    access_client, admin_client, auth_client, batches_client, operations_client, producers_client, transactions_client,
};
use parking_lot::Mutex;
use tonic::Code;
use tonic::codegen::http::Uri;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

use crate::cluster::connector::Connector;
use crate::cluster::silence_watch::{SilenceWatch, WatchSettings};
use crate::cluster::{Address, Reach, TlsOptions};
use crate::credentials::{Headers, SharedChannel};
use crate::error::{CallError, ConnectError};
use crate::limits::Limits;

/// A shared connection that adds the client's headers to every call.
type Transport = InterceptedService<Channel, Headers>;

/// The generated client over a shared connection.
pub(crate) type ApiClient = api_client::ApiClient<Transport>;
/// The same for the service for administrators.
pub(crate) type AdminClient = admin_client::AdminClient<Transport>;
/// The same for the service for maintenance and diagnostics.
pub(crate) type OperationsClient = operations_client::OperationsClient<Transport>;
/// The same for the service for backups and the archive.
pub(crate) type ArchiveClient = liftbridge_proto::v1::archive_client::ArchiveClient<Transport>;
/// The same for the service that takes and gives whole batches.
pub(crate) type BatchesClient = batches_client::BatchesClient<Transport>;
/// The same for the service of idempotent producers and atomic batches.
pub(crate) type ProducersClient = producers_client::ProducersClient<Transport>;
/// The same for the service of transactions.
pub(crate) type TransactionsClient = transactions_client::TransactionsClient<Transport>;
/// The same for the service of queues.
pub(crate) type QueuesClient = liftbridge_proto::v1::queues_client::QueuesClient<Transport>;
/// The same for the service of schemas.
pub(crate) type SchemasClient = liftbridge_proto::v1::schemas_client::SchemasClient<Transport>;
/// The same for the service of links.
pub type LinksClient = liftbridge_proto::v1::links_client::LinksClient<InterceptedService<Channel, Headers>>;
/// The same for the service of rules, roles, users and quotas.
pub(crate) type AccessClient = access_client::AccessClient<Transport>;
/// The same for the service of logins.
pub(crate) type AuthClient = auth_client::AuthClient<Transport>;
/// The service of logins, for calls that prove a password themselves.
pub(crate) struct LoginClient(pub(crate) AuthClient);

/// A service that brokers offer.
pub(crate) trait Service {
    /// Whether its calls are logins. These need a connection that is safe for credentials. They go without the client's
    /// own, which may have expired.
    const IS_LOGIN: bool = false;

    /// The generated client of the service over a connection. It accepts answers of at most this many bytes.
    fn over(transport: Transport, message_bytes_max: usize) -> Self;
}

macro_rules! services {
    ($($client:ty),*) => {$(
        impl Service for $client {
            fn over(transport: Transport, message_bytes_max: usize) -> Self {
                Self::new(transport).max_decoding_message_size(message_bytes_max)
            }
        }
    )*};
}

services!(
    ApiClient,
    AdminClient,
    BatchesClient,
    ProducersClient,
    TransactionsClient,
    QueuesClient,
    SchemasClient,
    LinksClient,
    AccessClient,
    AuthClient,
    OperationsClient,
    ArchiveClient
);

impl Service for LoginClient {
    const IS_LOGIN: bool = true;

    fn over(transport: Transport, message_bytes_max: usize) -> Self {
        Self(AuthClient::over(transport, message_bytes_max))
    }
}

/// How many connections are kept, also to brokers that are not in use any more. At this number the client drops all
/// of them.
const CONNECTIONS_MAX: usize = 1024;
/// How many bytes of one subscription may be on their way to a slow reader. An answer to `Read` has about 1 MiB,
/// so the server can send the next one while the client works on this one.
const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// The same for a whole connection. When unread subscriptions have filled it, no other call gets an answer. So it is
/// the most that HTTP/2 allows.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The largest frame that a server may send: a full batch. With the protocol's default of 16 KiB, a server makes a
/// system call for each 16 KiB.
const FRAME_BYTES_MAX: u32 = 256 * 1024;
/// How often TCP probes an idle connection. That covers calls that outlive their client, which [`SilenceWatch`] cannot.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// The connections of one client.
#[derive(Debug)]
pub(crate) struct Connections {
    channels: Mutex<HashMap<Address, Arc<SharedChannel>>>,
    connector: Connector,
    made_count: Arc<AtomicU64>,
    headers: Headers,
    /// Where credentials may go.
    safe: Reach,
    is_encrypted: bool,
    limits: Limits,
    pub(crate) stream_window_bytes: u32,
}

impl Connections {
    pub(crate) fn new(
        tls: Option<&TlsOptions>,
        headers: Headers,
        safe: Reach,
        limits: &Limits,
    ) -> Result<Self, ConnectError> {
        let tls_config = tls.map(TlsOptions::to_config).transpose()?;
        Ok(Self {
            channels: Mutex::default(),
            connector: Connector::new(tls_config, limits.connect_timeout, TCP_KEEPALIVE),
            made_count: Arc::default(),
            headers,
            safe,
            is_encrypted: tls.is_some(),
            limits: limits.clone(),
            stream_window_bytes: STREAM_WINDOW_BYTES,
        })
    }

    /// The client for a service of the broker at `address`. It connects at the first call, which may fail then.
    pub(crate) fn to<S: Service>(&self, address: &Address) -> Result<S, CallError> {
        let (reach, headers) = match S::IS_LOGIN {
            true => (self.safe, Headers { authorization: None, ..self.headers.clone() }),
            false => (self.reach(false), self.headers.clone()),
        };
        reach.check(address)?;
        let unusable = |error: ConnectError| CallError::unsent(address, Code::InvalidArgument, error.to_string());
        let channel = self.channel(address).map_err(unusable)?;
        let transport =
            InterceptedService::new(Channel::clone(&channel), Headers { _probed: Some(channel), ..headers });
        Ok(S::over(transport, self.limits.message_bytes_max))
    }

    /// The brokers that calls may go to. `logs_in` is whether the calls are logins.
    pub(crate) fn reach(&self, logs_in: bool) -> Reach {
        let is_bound = logs_in || self.headers.authorization.is_some() || self.safe == Reach::Socket;
        if is_bound { self.safe } else { Reach::All }
    }

    /// How many connections over the network were made so far.
    pub(crate) fn made_count(&self) -> u64 {
        self.made_count.load(Ordering::Relaxed)
    }

    fn channel(&self, address: &Address) -> Result<Arc<SharedChannel>, ConnectError> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(address) {
            Some(channel) => Arc::clone(channel),
            None => {
                let channel = self.open(address)?;
                if channels.len() >= CONNECTIONS_MAX {
                    channels.clear();
                }
                channels.insert(address.clone(), Arc::clone(&channel));
                channel
            }
        };
        Ok(channel)
    }

    fn open(&self, address: &Address) -> Result<Arc<SharedChannel>, ConnectError> {
        let Address::Socket(path) = address else {
            let endpoint = self.endpoint(address)?;
            return Ok(Arc::new_cyclic(|channel| {
                let settings = WatchSettings::new(address.clone(), channel.clone(), &self.limits);
                let made_count = Arc::clone(&self.made_count);
                let watch = move |stream| {
                    made_count.fetch_add(1, Ordering::Relaxed);
                    TokioIo::new(SilenceWatch::new(stream, settings))
                };
                AssertUnwindSafe(endpoint.connect_with_connector_lazy(self.connector.clone().map_response(watch)))
            }));
        };
        let path = Arc::clone(path);
        let connector = tower::service_fn(move |_| {
            let path = Arc::clone(&path);
            async move { crate::platform::connect_to_socket(&path).await.map(TokioIo::new) }
        });
        // HTTP/2 needs a host in each request. The connector ignores it.
        let channel = self.endpoint(&Address::new("localhost", 80))?.connect_with_connector_lazy(connector);
        Ok(Arc::new(AssertUnwindSafe(channel)))
    }

    fn endpoint(&self, address: &Address) -> Result<Endpoint, ConnectError> {
        let invalid = || ConnectError::InvalidAddress { address: address.to_string() };
        let uri = |scheme: &str| format!("{scheme}://{address}").parse::<Uri>().map_err(|_| invalid());
        let endpoint = Endpoint::from(uri("http")?)
            .user_agent(concat!("liftbridge-client/", env!("CARGO_PKG_VERSION")))
            .map_err(|_| invalid())?
            .connect_timeout(self.limits.connect_timeout)
            .max_frame_size(FRAME_BYTES_MAX)
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        // `https` as the connection's own scheme would make tonic add its own TLS. So only the requests name it.
        Ok(if self.is_encrypted { endpoint.origin(uri("https")?) } else { endpoint })
    }
}
