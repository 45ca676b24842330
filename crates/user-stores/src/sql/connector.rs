//! Connects to PostgreSQL, with TLS where the connection leaves the machine.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use liftbridge_auth::StoreError;
use liftbridge_types::is_loopback;
use ring::digest;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinSet;
use tokio_postgres::config::{ChannelBinding as Binding, Host, SslMode};
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{Client, Config, Socket};
use tokio_rustls::TlsConnector;
use x509_parser::signature_algorithm::SignatureAlgorithm;

use crate::config::SqlConfig;
use crate::remote;

pub(super) struct Connector {
    pub(super) config: Config,
    tls: TlsConnector,
}

/// A connection. It is closed when it is dropped.
pub(super) struct Connection {
    pub(super) client: Client,
    _driver: JoinSet<Result<(), tokio_postgres::Error>>,
}

impl Connector {
    pub(super) fn new(settings: &SqlConfig) -> Result<Self, StoreError> {
        // `tokio-postgres` does not know these modes. Our `require` checks the certificate and its name.
        let url = settings.url.read("auth.sql.url")?;
        let url = url.replace("sslmode=verify-full", "sslmode=require").replace("sslmode=verify-ca", "sslmode=require");
        // The parser's error can repeat a part of the password.
        let expected = "`auth.sql.url` must be like `postgres://USER:PASSWORD@HOST/DATABASE`; write special characters \
                        of the password as `%40`, and set `auth.sql.ca` in place of `sslrootcert`";
        let config = url.parse().ok().filter(|config: &Config| !config.get_hosts().is_empty());
        let mut config = config.ok_or_else(|| StoreError(expected.to_owned()))?;
        let needs_binding = config.get_channel_binding() == Binding::Require;
        // A proxy that ends TLS breaks the binding, so it is used only on request. The certificate is checked anyway.
        config.channel_binding(if needs_binding { Binding::Require } else { Binding::Disable });
        // `prefer` is the default. With it, a machine on the way could turn TLS off.
        if config.get_ssl_mode() == SslMode::Prefer {
            let is_plain = |host: &Host| match host {
                Host::Tcp(host) => is_loopback(host) && settings.authorities.is_none() && !needs_binding,
                Host::Unix(_) => true,
            };
            let is_plain =
                config.get_hosts().iter().all(is_plain) && config.get_hostaddrs().iter().all(|ip| ip.is_loopback());
            config.ssl_mode(if is_plain { SslMode::Disable } else { SslMode::Require });
        }
        if needs_binding && config.get_ssl_mode() == SslMode::Disable {
            let reason = "`auth.sql.url` has `channel_binding=require`, which needs TLS: remove it, or name a host and no \
                          `sslmode=disable`";
            return Err(StoreError(reason.to_owned()));
        }
        Ok(Self { config, tls: remote::tls("auth.sql.ca", settings.authorities.as_deref())?.into() })
    }

    pub(super) async fn connect(&self) -> Result<Connection, String> {
        let connected = self.config.connect(Tls { connector: self.tls.clone(), host: String::new() }).await;
        let (client, connection) = connected.map_err(|error| format!("cannot connect: {}", remote::cause(&error)))?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        Ok(Connection { client, _driver: driver })
    }
}

struct Tls {
    connector: TlsConnector,
    host: String,
}

impl MakeTlsConnect<Socket> for Tls {
    type Stream = Encrypted;
    type TlsConnect = Self;
    type Error = Infallible;

    fn make_tls_connect(&mut self, host: &str) -> Result<Self, Infallible> {
        Ok(Self { connector: self.connector.clone(), host: host.to_owned() })
    }
}

impl TlsConnect<Socket> for Tls {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move {
            let name = ServerName::try_from(self.host).map_err(io::Error::other)?;
            self.connector.connect(name, socket).await.map(Encrypted)
        })
    }
}

struct Encrypted(tokio_rustls::client::TlsStream<Socket>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        let certificate = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let hash = certificate.and_then(|certificate| end_point_hash(certificate));
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// The hash of a certificate by the function of its own signature (RFC 5929). Ed25519 has none, also for PostgreSQL.
fn end_point_hash(der: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let id = match SignatureAlgorithm::try_from(&certificate.signature_algorithm) {
        Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) => parameters.hash_algorithm_oid().to_id_string(),
        _ => certificate.signature_algorithm.algorithm.to_id_string(),
    };
    // A function has three ids: with RSA, with ECDSA, and alone.
    let function = match id.as_str() {
        // SHA-256 stands in for SHA-1.
        "1.2.840.113549.1.1.5"
        | "1.2.840.10045.4.1"
        | "1.3.14.3.2.26"
        | "1.2.840.113549.1.1.11"
        | "1.2.840.10045.4.3.2"
        | "2.16.840.1.101.3.4.2.1" => &digest::SHA256,
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" | "2.16.840.1.101.3.4.2.2" => &digest::SHA384,
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" | "2.16.840.1.101.3.4.2.3" => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(function, der).as_ref().to_vec())
}

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
