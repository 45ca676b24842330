//! Opens a connection to a broker: TCP, and TLS if it is configured.
//!
//! When only one of the two ends uses TLS, the error says so.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use liftbridge_tls::{explain_handshake, is_without_tls};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::http::Uri;
use tower::{BoxError, Service};

/// The name of HTTP/2 in the TLS handshake.
pub(crate) const PROTOCOL: &[u8] = b"h2";
/// How long to wait for the server's first bytes after a handshake. Most servers send first.
const FIRST_WORDS_TIME_MAX: Duration = Duration::from_millis(250);
/// The first bytes of the record with which a TLS server refuses a connection without TLS: the type "alert" and the
/// major version.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// The TLS settings of all connections.
#[derive(Clone, Debug)]
pub(crate) struct ClientTls {
    pub(crate) config: Arc<ClientConfig>,
    /// The name that the certificates of servers must have; `None` = the host that the client connects to.
    pub(crate) server_name: Option<ServerName<'static>>,
}

impl ClientTls {
    async fn handshake(&self, host: &str, tcp: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
                .map_err(|_| io::Error::other(format!("no certificate can be for `{host}`")))?,
        };
        let failed = |error: io::Error| {
            let reason = match is_without_tls(&error) {
                true => "the server does not speak TLS: connect without it".to_owned(),
                false => format!("no TLS with the server: {}", explain_handshake(&error)),
            };
            io::Error::new(error.kind(), reason)
        };
        let connecting = TlsConnector::from(Arc::clone(&self.config)).connect(name, tcp);
        let mut stream = connecting.await.map_err(failed)?;
        if stream.get_ref().1.alpn_protocol() != Some(PROTOCOL) {
            return Err(io::Error::other("the server speaks TLS, but not HTTP/2: is this the port of its API?"));
        }
        // In TLS 1.3, a server checks the client's certificate only after the client has finished the handshake. Wait
        // for the refusal that may follow. `fill_buf` leaves other bytes in the stream.
        if let Ok(Err(error)) = tokio::time::timeout(FIRST_WORDS_TIME_MAX, stream.fill_buf()).await {
            return Err(failed(error));
        }
        Ok(stream)
    }
}

/// Opens connections.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    tcp: HttpConnector,
    tls: Option<ClientTls>,
}

impl Connector {
    /// Encrypts connections with `tls`, if there is any.
    pub(crate) fn new(tls: Option<ClientTls>, connect_timeout: Duration, keepalive: Duration) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connect_timeout));
        tcp.set_keepalive(Some(keepalive));
        Self { tcp, tls }
    }
}

impl Service<Uri> for Connector {
    type Response = BrokerStream;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let host = uri.host().unwrap_or_default().to_owned();
        let (connecting, tls) = (self.tcp.call(uri), self.tls.clone());
        Box::pin(async move {
            let tcp = connecting.await?.into_inner();
            Ok(match tls {
                None => BrokerStream::Plain { tcp, has_spoken: false },
                Some(tls) => BrokerStream::Encrypted(Box::new(tls.handshake(&host, tcp).await?)),
            })
        })
    }
}

/// An open connection.
#[derive(Debug)]
pub(crate) enum BrokerStream {
    Plain {
        tcp: TcpStream,
        /// Whether the server has sent anything. If so, its first bytes were no TLS alert.
        has_spoken: bool,
    },
    Encrypted(Box<TlsStream<TcpStream>>),
}

impl AsyncRead for BrokerStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Encrypted(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Plain { tcp, has_spoken } => {
                let filled_before = buffer.filled().len();
                ready!(Pin::new(tcp).poll_read(context, buffer))?;
                let said = buffer.filled().get(filled_before..).unwrap_or_default();
                if !*has_spoken && said.starts_with(&TLS_ALERT) {
                    let reason = "the server wants TLS: connect with it";
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, reason)));
                }
                *has_spoken = true;
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl AsyncWrite for BrokerStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain { tcp, .. } => Pin::new(tcp).poll_write(context, bytes),
            Self::Encrypted(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain { tcp, .. } => Pin::new(tcp).poll_write_vectored(context, slices),
            Self::Encrypted(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain { tcp, .. } => tcp.is_write_vectored(),
            Self::Encrypted(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain { tcp, .. } => Pin::new(tcp).poll_flush(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain { tcp, .. } => Pin::new(tcp).poll_shutdown(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
