//! The listeners of a server, and connections to them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use data_encoding::BASE64;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use super::Failure;
use crate::server::Server;

/// The name in the certificate of a server.
pub(super) const HOST: &str = "localhost";
/// The size of a packet on an ordinary network. With the large packets of loopback, the system would buffer megabytes
/// of each answer, and the server would not notice a client that does not read.
const PACKET_BYTES: u32 = 1400;

/// A way into a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the protocols")]
pub enum Protocol {
    Grpc,
    Http1,
    Http2,
    WebSocket,
    Kafka,
    Nats,
    Mqtt,
}

impl Protocol {
    /// Every listener.
    pub const ALL: &[Self] =
        &[Self::Grpc, Self::Http1, Self::Http2, Self::WebSocket, Self::Kafka, Self::Nats, Self::Mqtt];

    pub(super) fn is_http2(self) -> bool {
        matches!(self, Self::Grpc | Self::Http2)
    }
}

/// A user of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Login {
    pub(super) name: &'static str,
    pub(super) password: &'static str,
}

impl Login {
    /// The value of the header `authorization`.
    pub(super) fn basic(self) -> String {
        format!("Basic {}", BASE64.encode(format!("{}:{}", self.name, self.password).as_bytes()))
    }
}

pub(super) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

/// A connection with or without TLS.
pub(super) type Socket = Box<dyn Duplex>;

/// The addresses of one server.
#[derive(Clone, Debug)]
pub struct Listeners {
    grpc: SocketAddr,
    http: SocketAddr,
    kafka: SocketAddr,
    nats: SocketAddr,
    /// `None` for an older build that a benchmark compares.
    mqtt: Option<SocketAddr>,
    /// The authority of the server's certificate, as PEM. `None` = no TLS.
    authority: Option<Arc<str>>,
}

impl Listeners {
    /// The listeners of a server that has all of them.
    pub fn of(server: &Server, authority: Option<&str>) -> Self {
        let (kafka, nats) = (server.kafka.expect("Kafka's listener is on"), server.nats.expect("NATS is on"));
        Self {
            grpc: server.grpc,
            http: server.http,
            kafka,
            nats,
            mqtt: server.mqtt,
            authority: authority.map(Arc::from),
        }
    }

    fn address(&self, protocol: Protocol) -> SocketAddr {
        match protocol {
            Protocol::Grpc => self.grpc,
            Protocol::Http1 | Protocol::Http2 | Protocol::WebSocket => self.http,
            Protocol::Kafka => self.kafka,
            Protocol::Nats => self.nats,
            Protocol::Mqtt => self.mqtt.expect("the MQTT listener is on"),
        }
    }

    /// A connection as an ordinary client makes it.
    pub(super) async fn connect(&self, protocol: Protocol) -> Result<Socket, Failure> {
        let stream = TcpStream::connect(self.address(protocol)).await?;
        stream.set_nodelay(true)?;
        self.secure(protocol, stream).await
    }

    /// A connection from `source` on which nothing was said yet.
    pub(super) async fn dial(&self, protocol: Protocol, source: Ipv4Addr, reads: bool) -> Result<TcpStream, Failure> {
        let socket = TcpSocket::new_v4()?;
        // A connection that ends with a reset frees its port at once. The table needs more ports than there are.
        SockRef::from(&socket).set_linger(Some(std::time::Duration::ZERO))?;
        if !reads {
            SockRef::from(&socket).set_tcp_mss(PACKET_BYTES)?;
            socket.set_recv_buffer_size(4 * PACKET_BYTES)?;
        }
        socket.set_nodelay(true)?;
        socket.bind((source, 0).into())?;
        Ok(socket.connect(self.address(protocol)).await?)
    }

    /// Begins TLS if the server has it. A NATS server sends its greeting before that.
    pub(super) async fn secure(&self, protocol: Protocol, mut stream: TcpStream) -> Result<Socket, Failure> {
        if protocol == Protocol::Nats {
            read_until(&mut stream, "\r\n").await?;
        }
        let Some(authority) = &self.authority else { return Ok(Box::new(stream)) };
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.as_bytes())?)?;
        let builder = ClientConfig::builder_with_provider(liftbridge_tls::crypto_provider());
        let mut config =
            builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols.extend(protocol.is_http2().then(|| b"h2".to_vec()));
        Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(HOST)?, stream).await?))
    }

    /// A connection for the generated gRPC client.
    pub(super) async fn channel(&self) -> Result<Channel, Failure> {
        let endpoint = match &self.authority {
            None => Endpoint::from_shared(format!("http://{}", self.grpc))?,
            Some(authority) => {
                let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&**authority)).domain_name(HOST);
                Endpoint::from_shared(format!("https://{}", self.grpc))?.tls_config(tls)?
            }
        };
        Ok(endpoint.connect().await?)
    }
}

/// Sends `CONNECT` and these operations, and waits until the NATS endpoint has taken them.
pub(super) async fn greet_nats(socket: &mut Socket, login: Option<Login>, operations: &str) -> Result<(), Failure> {
    let mut options = json!({"verbose": false, "headers": true, "no_responders": true, "protocol": 1});
    if let Some(login) = login {
        (options["user"], options["pass"]) = (login.name.into(), login.password.into());
    }
    send(socket, format!("CONNECT {options}\r\n{operations}PING\r\n").as_bytes()).await?;
    let said = read_until(socket, "PONG\r\n").await?;
    if said.contains("-ERR") { Err(said.into()) } else { Ok(()) }
}

pub(super) async fn send(socket: &mut Socket, bytes: &[u8]) -> Result<(), Failure> {
    socket.write_all(bytes).await?;
    Ok(socket.flush().await?)
}

/// Reads a short text up to `end`, and no byte more.
pub(super) async fn read_until(source: &mut (impl AsyncRead + Unpin), end: &str) -> Result<String, Failure> {
    let mut said = Vec::new();
    while !said.ends_with(end.as_bytes()) {
        match source.read_u8().await {
            Ok(byte) => said.push(byte),
            Err(error) => return Err(format!("{error} after {:?}", String::from_utf8_lossy(&said)).into()),
        }
    }
    Ok(String::from_utf8(said)?)
}
