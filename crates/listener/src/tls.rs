//! The certificates of the listeners, and the authorities that verify their clients.
//!
//! They can be replaced while the server runs. Certificates that cannot be used never replace working ones. Errors
//! and log lines never have key material.

use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use liftbridge_tls::{
    CertificateFileError, ClientCertificates, ClientVerifier, KeyPair, TrustedCertificates, Validity, crypto_provider,
};
use rustls::ServerConfig;
use thiserror::Error;
use tokio_rustls::TlsAcceptor;

/// The certificates or the key cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The server's own certificate or key is invalid.
    #[error("failed to load TLS key pair from `{certificate}` and `{key}`: {reason}")]
    KeyPair {
        /// The certificate's file.
        certificate: PathBuf,
        /// The key's file.
        key: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The file with the authorities for clients cannot be read.
    #[error("failed to load TLS client ca certificate: {reason}")]
    ClientAuthorities {
        /// The file or store, and the reason.
        reason: String,
    },
    /// The file has no certificate of an authority.
    #[error("failed to append TLS client certificate: {reason}")]
    NoClientAuthority {
        /// What it has instead.
        reason: String,
    },
}

/// The authorities that sign the certificates of clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuthorities {
    /// The authorities in this PEM file.
    File(PathBuf),
    /// The authorities that the operating system trusts.
    System,
}

/// The files with the certificates and the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate chain, PEM.
    pub certificate: PathBuf,
    /// Its key, PEM.
    pub key: PathBuf,
    /// Clients need a certificate from one of these authorities; `None` = clients need none.
    pub client_authorities: Option<ClientAuthorities>,
}

/// The protocol of a listener, which TLS negotiates with the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpFlavor {
    /// HTTP/1.1 or HTTP/2, as the client likes.
    Http {
        /// Whether clients may show a certificate. The routes decide what clients without one can use.
        takes_certificates: bool,
    },
    /// Only HTTP/2, as gRPC needs it.
    Http2,
}

#[derive(Debug)]
struct Acceptors {
    http: Arc<ServerConfig>,
    /// The same for clients that may show a certificate.
    http_with_certificates: Arc<ServerConfig>,
    http2: Arc<ServerConfig>,
    /// For protocols without negotiation in TLS.
    other: Arc<ServerConfig>,
    validity: Option<Validity>,
    issuer_validity: Option<Validity>,
}

/// The certificates in use. Open connections keep the certificates with which they started.
#[derive(Debug)]
pub struct Tls {
    files: TlsFiles,
    current: ArcSwap<Acceptors>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// When one of them cannot be read or used.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let credentials = Credentials::read(&files)?;
        Self::new(files, &credentials)
    }

    /// Uses these credentials.
    pub fn new(files: TlsFiles, credentials: &Credentials) -> Result<Self, TlsError> {
        let current = ArcSwap::from_pointee(acceptors(&files, credentials)?);
        Ok(Self { files, current })
    }

    /// Reads the files again for new connections.
    ///
    /// # Errors
    /// When one of them cannot be read or used. The certificates in use then stay in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.replace(&Credentials::read(&self.files)?)
    }

    /// Uses these credentials for new connections.
    pub fn replace(&self, credentials: &Credentials) -> Result<(), TlsError> {
        self.current.store(Arc::new(acceptors(&self.files, credentials)?));
        Ok(())
    }

    /// The current settings, for listeners outside this crate.
    pub fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().other)
    }

    /// When the certificate in use expires, in seconds since 1970.
    pub fn expires_at(&self) -> Option<i64> {
        self.validity().map(|validity| validity.expires_at)
    }

    /// When the certificate in use is valid.
    pub fn validity(&self) -> Option<Validity> {
        self.current.load().validity
    }

    /// When its authority is valid, if that is among those which verify clients.
    pub fn issuer_validity(&self) -> Option<Validity> {
        self.current.load().issuer_validity
    }

    /// Whether clients have to show a certificate.
    pub fn asks_clients(&self) -> bool {
        self.files.client_authorities.is_some()
    }

    /// An acceptor that uses the current certificates.
    pub(crate) fn acceptor(&self, flavor: HttpFlavor) -> TlsAcceptor {
        let current = self.current.load();
        let config = match flavor {
            HttpFlavor::Http { takes_certificates: false } => &current.http,
            HttpFlavor::Http { takes_certificates: true } => &current.http_with_certificates,
            HttpFlavor::Http2 => &current.http2,
        };
        TlsAcceptor::from(Arc::clone(config))
    }
}

/// The content of the files.
pub struct Credentials {
    /// The server's certificate chain and its key.
    pub pair: KeyPair,
    /// Clients need a certificate from one of these authorities; `None` = clients need none.
    pub authorities: Option<TrustedCertificates>,
}

impl Credentials {
    /// Reads and checks the files.
    pub fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        let authorities = files.client_authorities.as_ref().map(trusted).transpose()?;
        let pair = KeyPair::read(&files.certificate, &files.key).map_err(|error| key_pair_error(files, &error))?;
        Ok(Self { pair, authorities })
    }
}

fn acceptors(files: &TlsFiles, credentials: &Credentials) -> Result<Acceptors, TlsError> {
    let config = |clients: Option<ClientCertificates>, protocols: &[&[u8]]| {
        let builder = ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| key_pair_error(files, &error))?;
        let builder = match (&credentials.authorities, clients) {
            (Some(authorities), Some(presence)) => {
                builder.with_client_cert_verifier(Arc::new(verifier(authorities, presence)?))
            }
            (None, _) | (_, None) => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(credentials.pair.resolver());
        config.alpn_protocols = protocols.iter().map(|flavor| flavor.to_vec()).collect();
        Ok(Arc::new(config))
    };
    Ok(Acceptors {
        http: config(None, &[b"h2", b"http/1.1"])?,
        http_with_certificates: config(Some(ClientCertificates::Optional), &[b"h2", b"http/1.1"])?,
        http2: config(Some(ClientCertificates::Required), &[b"h2"])?,
        other: config(Some(ClientCertificates::Required), &[])?,
        validity: credentials.pair.validity(),
        issuer_validity: (credentials.authorities.as_ref())
            .and_then(|authorities| authorities.validity_of_issuer(credentials.pair.chain())),
    })
}

/// The error for an invalid certificate or key of the server.
pub fn key_pair_error(files: &TlsFiles, reason: &impl ToString) -> TlsError {
    TlsError::KeyPair { certificate: files.certificate.clone(), key: files.key.clone(), reason: reason.to_string() }
}

/// The verifier for client certificates from these authorities.
pub fn verifier(authorities: &TrustedCertificates, presence: ClientCertificates) -> Result<ClientVerifier, TlsError> {
    ClientVerifier::new(authorities.clone(), presence)
        .map_err(|error| TlsError::NoClientAuthority { reason: error.to_string() })
}

/// The certificates of these authorities.
fn trusted(authorities: &ClientAuthorities) -> Result<TrustedCertificates, TlsError> {
    let ClientAuthorities::File(file) = authorities else { return Ok(TrustedCertificates::of_system()) };
    TrustedCertificates::read(file).map_err(|error| {
        let reason = format!("`{}`: {error}", file.display());
        match error {
            CertificateFileError::Io(_) | CertificateFileError::TooLarge => TlsError::ClientAuthorities { reason },
            _ => TlsError::NoClientAuthority { reason },
        }
    })
}

#[cfg(test)]
mod tests;
