//! Helpers for the tests of listeners: certificates, and a client that trusts them.

#![allow(clippy::unwrap_used, clippy::new_without_default, missing_docs, reason = "only tests use this")]

use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::tls::{ClientAuthorities, TlsFiles};

/// The name in the server's certificates.
pub const SERVER_NAME: &str = "localhost";

/// A certificate with its key, PEM.
pub struct Certified {
    pub certificate: String,
    pub key: String,
}

/// An authority that signs certificates.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Self {
        Self::named("authority")
    }

    pub fn named(common_name: &str) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn certificate(&self) -> String {
        self.0.pem()
    }

    /// A certificate for `common_name`. It is also valid for a server on this machine.
    pub fn certify(&self, common_name: &str) -> Certified {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Certified { certificate: certificate.pem(), key: key.serialize_pem() }
    }

    /// Writes the files of a server. If `clients` is given, its clients need a certificate from that authority.
    pub fn write(&self, directory: &Path, server: &Certified, clients: Option<&Authority>) -> TlsFiles {
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        TlsFiles {
            certificate: write("server.pem", &server.certificate),
            key: write("server.key", &server.key),
            client_authorities: clients
                .map(|authority| ClientAuthorities::File(write("clients.pem", &authority.certificate()))),
        }
    }

    /// Makes a TLS connection over an open TCP connection. The client trusts this authority and shows `identity`.
    pub async fn connect(
        &self,
        stream: TcpStream,
        identity: Option<&Certified>,
        flavor: &[u8],
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.certificate().as_bytes()).unwrap()).unwrap();
        let builder = ClientConfig::builder_with_provider(liftbridge_tls::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let mut config = match identity {
            None => builder.with_no_client_auth(),
            Some(certified) => {
                let chain = vec![CertificateDer::from_pem_slice(certified.certificate.as_bytes()).unwrap()];
                let key = PrivateKeyDer::from_pem_slice(certified.key.as_bytes()).unwrap();
                builder.with_client_auth_cert(chain, key).unwrap()
            }
        };
        config.alpn_protocols = vec![flavor.to_vec()];
        TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(SERVER_NAME).unwrap(), stream).await
    }
}
