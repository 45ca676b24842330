//! How a client is set up: addresses, TLS, credentials and limits.

use std::path::{Path, PathBuf};
use std::time::Duration;

use liftbridge_types::Compression;

use crate::client::Client;
use crate::cluster::{Address, Connections, LinksClient, Reach, TlsOptions};
use crate::credentials::{Credentials, Headers, InvalidCredentials, client_id_header};
use crate::error::{CallError, ConnectError};
use crate::limits::Limits;
use crate::publish::ProducerWindow;

/// The name of a server's local socket in its data directory.
const LOCAL_SOCKET: &str = "admin.sock";

/// Sets up a [`Client`].
#[derive(Clone, Debug)]
#[must_use = "nothing is connected before `connect`"]
pub struct ClientBuilder {
    addresses: Vec<String>,
    socket: Option<PathBuf>,
    tls: Option<TlsOptions>,
    headers: Headers,
    allows_plaintext: bool,
    limits: Limits,
}

impl ClientBuilder {
    pub(crate) fn new<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Self {
        Self {
            addresses: addresses.into_iter().map(Into::into).collect(),
            socket: None,
            tls: None,
            headers: Headers::default(),
            allows_plaintext: false,
            limits: Limits::default(),
        }
    }

    pub(crate) fn local(data_directory: &Path) -> Self {
        Self { socket: Some(data_directory.join(LOCAL_SOCKET)), ..Self::new::<String>([]) }
    }

    /// Sends these credentials with every call. Without TLS, the client then calls only brokers on this machine.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.headers.authorization = Some(credentials);
        self
    }

    /// Allows credentials and logins over a network without TLS. Use this only if something else encrypts the
    /// connections, such as a proxy or a VPN.
    pub fn allow_plaintext_credentials(mut self) -> Self {
        self.allows_plaintext = true;
        self
    }

    /// The name of this program in every call. A cluster can have a quota for it.
    ///
    /// # Errors
    /// When the name does not fit into a header.
    pub fn client_id(mut self, id: &str) -> Result<Self, InvalidCredentials> {
        self.headers.client_id = Some(client_id_header(id)?);
        Ok(self)
    }

    /// Encrypts every connection. Without this, connections are plain text.
    pub fn tls(mut self, options: TlsOptions) -> Self {
        self.tls = Some(options);
        self
    }

    /// How long one connection attempt may take. Default: 5 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.limits.connect_timeout = timeout;
        self
    }

    /// How long one call may take, all its retries included, and how long a subscription waits for the server's first
    /// answer. Default: 10 s.
    ///
    /// The client repeats a call within this time if the cluster certainly did not carry it out. For example, a
    /// cluster needs two seconds or more to replace a lost leader.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.limits.request_timeout = timeout;
        self
    }

    /// How long the client waits for an ack. All tries of an idempotent message are within this time, so it should be
    /// longer than the cluster needs to replace a leader. Default: 5 s.
    pub fn ack_timeout(mut self, timeout: Duration) -> Self {
        self.limits.ack_timeout = timeout;
        self
    }

    /// How long a subscription that lost its server tries to continue at another one. Default: 30 s.
    pub fn resubscribe_window(mut self, window: Duration) -> Self {
        self.limits.resubscribe_window = window;
        self
    }

    /// Calls `report` whenever the client gives up a connection that has stopped answering, for programs without a log.
    /// The client logs a warning in any case, and connects again by itself. `report` must not block.
    pub fn on_dead_connection(mut self, report: fn(&CallError)) -> Self {
        self.limits.on_dead_connection = report;
        self
    }

    /// Calls `report` with the address of a server that has lost its cluster, when the client finds no better one and
    /// begins to take its answers. These may be old. The client logs a warning in any case. `report` must not block.
    pub fn on_lost_cluster(mut self, report: fn(&str)) -> Self {
        self.limits.on_lost_cluster = report;
        self
    }

    /// The largest answer that the client accepts from a server, in bytes. Default: 68 MiB, enough for every message
    /// that a server can be configured to accept.
    pub fn message_bytes_max(mut self, bytes: usize) -> Self {
        self.limits.message_bytes_max = bytes;
        self
    }

    /// How much may be outstanding in [`Client::publish`], and in producers that have no window of their own.
    pub fn window(mut self, window: ProducerWindow) -> Self {
        self.limits.window = window;
        self
    }

    /// The compression of messages that are published to a stream by its name. It applies to streams that leave the
    /// choice to publishers ([`StreamCompression::Producer`](crate::StreamCompression::Producer)). Default: none.
    ///
    /// It is also the default of [`Client::producer_for`], whose batches stay compressed in streams without a
    /// compression.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.limits.compression = compression;
        self
    }

    /// Makes [`Client::publish`], [`Client::producer`] and [`Client::subscribe`] use only the calls of the Liftbridge
    /// API, one message at a time, as clients in other languages do. By default they use whole batches where the server
    /// has them.
    pub fn without_batches(mut self) -> Self {
        self.limits.uses_batches = false;
        self
    }

    /// Publishes messages under [`AckPolicy::All`](crate::AckPolicy::All) without a producer id and sequences. The
    /// client then repeats a message with an unknown outcome only on request, and does not notice losses. Producers
    /// with a name stay idempotent.
    pub fn without_idempotence(mut self) -> Self {
        self.limits.is_idempotent = false;
        self
    }

    /// Connects to the first address that answers, and learns from it which brokers the cluster has.
    ///
    /// # Errors
    /// When no address answers, an address or TLS setting is invalid, or a broker refuses the client. In the last case
    /// the error in [`ConnectError::Unreachable`] [is a denial](crate::CallError::is_denied).
    pub async fn connect(self) -> Result<Client, ConnectError> {
        self.connect_for(false).await
    }

    /// Like [`ClientBuilder::connect`], but also succeeds if the broker refuses to describe the cluster to this client.
    /// So a client without credentials can call [`Access::login`](crate::Access::login).
    ///
    /// # Errors
    /// When no address answers that is safe for credentials, or an address or TLS setting is invalid.
    pub async fn connect_for_login(self) -> Result<Client, ConnectError> {
        self.connect_for(true).await
    }

    /// For the servers of a cluster: a connection of its own to the first address, with the window that a long way
    /// needs. It is made by the first call.
    ///
    /// # Errors
    /// When the address or a TLS setting is invalid.
    #[doc(hidden)]
    pub fn for_link(self, window_bytes: u32) -> Result<LinksClient, ConnectError> {
        let address = Address::parse(self.addresses.first().ok_or(ConnectError::NoAddresses)?)?;
        let safe = if self.tls.is_some() || self.allows_plaintext { Reach::All } else { Reach::ThisMachine };
        let mut connections = Connections::new(self.tls.as_ref(), self.headers, safe, &self.limits)?;
        connections.stream_window_bytes = window_bytes;
        connections.to(&address).map_err(|last| ConnectError::Unreachable { tried: 1, last })
    }

    async fn connect_for(self, is_for_login: bool) -> Result<Client, ConnectError> {
        if let Some(path) = self.socket {
            let headers = Headers { authorization: None, ..self.headers };
            let connections = Connections::new(None, headers, Reach::Socket, &self.limits)?;
            return Client::connect(vec![Address::Socket(path.into())], connections, self.limits, is_for_login).await;
        }
        let seeds = self.addresses.iter().map(|text| Address::parse(text)).collect::<Result<Vec<_>, _>>()?;
        if seeds.is_empty() {
            return Err(ConnectError::NoAddresses);
        }
        let safe = if self.tls.is_some() || self.allows_plaintext { Reach::All } else { Reach::ThisMachine };
        let connections = Connections::new(self.tls.as_ref(), self.headers, safe, &self.limits)?;
        Client::connect(seeds, connections, self.limits, is_for_login).await
    }

    #[cfg(test)]
    pub(crate) fn impatient(mut self) -> Self {
        let retries = &mut self.limits.retries;
        (retries.pause_first, retries.pause_max) = (Duration::from_millis(1), Duration::from_millis(1));
        // Tests count calls, so a busy machine must not cause further ones.
        self.limits.append_begin_timeout = Duration::from_secs(30);
        self
    }
}

#[cfg(test)]
mod tests;
