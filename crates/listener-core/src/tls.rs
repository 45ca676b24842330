//! The server's side of a TLS handshake.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// Returns the TLS configuration for a new connection. Certificates can change while the server runs.
pub type CurrentTls = Arc<dyn Fn() -> Arc<rustls::ServerConfig> + Send + Sync>;

/// Does the handshake with a client. Its state and the stream are boxed, so that they do not enlarge the tasks of
/// connections without TLS.
///
/// # Errors
/// When the handshake fails or takes too long.
pub async fn accept_tls(tls: &CurrentTls, stream: TcpStream) -> io::Result<Box<TlsStream<TcpStream>>> {
    let handshake = Box::pin(timeout(HANDSHAKE_TIME_MAX, TlsAcceptor::from(tls()).accept(stream)));
    handshake.await?.map(Box::new)
}

/// The client's own certificate in DER, if it has sent one.
pub fn client_certificate(stream: &TlsStream<TcpStream>) -> Option<&[u8]> {
    stream.get_ref().1.peer_certificates()?.first().map(AsRef::as_ref)
}
