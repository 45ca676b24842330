//! TLS between servers. Both ends show a certificate from the cluster's authority. This module has the caller's end;
//! the listener's end is in [`Tls`]. The greeting compares the names in the certificates.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use liftbridge_auth::Identity;
use liftbridge_listener::{ClientAuthorities, Credentials, Tls, TlsError, TlsFiles, key_pair_error, verifier};
use liftbridge_tls::{AnyName, ClientCertificates, ServerVerifier, Trust, TrustedCertificates, client_config, explain};
use liftbridge_types::BrokerId;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::{CertificateError, ClientConfig, Error};
use tokio_rustls::TlsConnector;

/// The files with the certificates between servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsFiles {
    /// This server's certificate chain, PEM. The common name of its subject is the server's id.
    pub certificate: PathBuf,
    /// Its key, PEM.
    pub key: PathBuf,
    /// The authorities that sign the certificates of the cluster's servers, PEM.
    pub authorities: PathBuf,
}

impl From<PeerTlsFiles> for TlsFiles {
    fn from(files: PeerTlsFiles) -> Self {
        let PeerTlsFiles { certificate, key, authorities } = files;
        Self { certificate, key, client_authorities: Some(ClientAuthorities::File(authorities)) }
    }
}

/// The certificates in use between servers. Open connections keep the certificates with which they started.
#[derive(Debug)]
pub struct PeerTls {
    files: TlsFiles,
    listening: Arc<Tls>,
    calling: ArcSwap<ClientConfig>,
    has_unknown_issuer: AtomicBool,
}

impl PeerTls {
    /// Reads the files.
    ///
    /// # Errors
    /// When one of them cannot be read or used.
    pub fn load(files: PeerTlsFiles) -> Result<Self, TlsError> {
        let files = TlsFiles::from(files);
        let credentials = Credentials::read(&files)?;
        let calling = ArcSwap::new(calling(&credentials));
        let has_unknown_issuer = AtomicBool::new(has_unknown_issuer(&credentials));
        Ok(Self { listening: Arc::new(Tls::new(files.clone(), &credentials)?), files, calling, has_unknown_issuer })
    }

    /// Reads the files again for new connections. The certificate must be for the server `id`.
    ///
    /// # Errors
    /// As [`PeerTls::load`], and when other servers would refuse the certificate. The certificates in use then stay
    /// in use.
    pub fn reload(&self, id: &BrokerId) -> Result<(), TlsError> {
        let credentials = Credentials::read(&self.files)?;
        check(&self.files, &credentials, Some(id))?;
        let calling = calling(&credentials);
        self.listening.replace(&credentials)?;
        self.calling.store(calling);
        self.has_unknown_issuer.store(has_unknown_issuer(&credentials), Ordering::Relaxed);
        Ok(())
    }

    /// Whether none of this server's authorities has signed the certificate in use. Other servers may trust more.
    pub fn has_unknown_issuer(&self) -> bool {
        self.has_unknown_issuer.load(Ordering::Relaxed)
    }

    /// Checks whether other servers would accept the certificate. If `id` is given, the certificate must be for this
    /// server.
    ///
    /// # Errors
    /// When they would refuse it, with the reason.
    pub fn check(&self, id: Option<&BrokerId>) -> Result<(), TlsError> {
        check(&self.files, &Credentials::read(&self.files)?, id)
    }

    /// The TLS settings for the listener.
    pub fn listening(&self) -> Arc<Tls> {
        Arc::clone(&self.listening)
    }

    /// A connector that uses the current certificates.
    pub(crate) fn connector(&self) -> TlsConnector {
        TlsConnector::from(self.calling.load_full())
    }
}

/// Whether a handshake failed because this end did not trust the other end's certificate, or got none.
pub(crate) fn is_disbelief(error: &io::Error) -> bool {
    let reason = error.get_ref().and_then(|reason| reason.downcast_ref::<Error>());
    matches!(reason, Some(Error::InvalidCertificate(_) | Error::NoCertificatesPresented))
}

fn check(files: &TlsFiles, credentials: &Credentials, id: Option<&BrokerId>) -> Result<(), TlsError> {
    check_trust(files, credentials)?;
    let Some(id) = id else { return Ok(()) };
    match credentials.pair.chain().first().map_or_else(Identity::anonymous, |own| Identity::of_server_certificate(own))
    {
        own if super::session::names(&own, id) => Ok(()),
        other => {
            let reason = format!(
                "the certificate is `{other}`'s, and this server is `{id}`: the subject must be `CN={id}`, as with `-subj /CN={id}`"
            );
            Err(key_pair_error(files, &reason))
        }
    }
}

/// Checks whether a server with the same authorities would accept this certificate, both from a caller and from a
/// called server. While the authorities are being replaced, other servers may trust more of them than this one.
fn check_trust(files: &TlsFiles, credentials: &Credentials) -> Result<(), TlsError> {
    let (Some((own, intermediates)), Some(authorities)) =
        (credentials.pair.chain().split_first(), &credentials.authorities)
    else {
        return Ok(());
    };
    let now = UnixTime::now();
    let as_server = of_the_cluster(credentials).check(own, intermediates, &anywhere(), now);
    let as_client = verifier(authorities, ClientCertificates::Required)?;
    match as_server.and_then(|()| as_client.verify_client_cert(own, intermediates, now).map(drop)) {
        Ok(()) => Ok(()),
        Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            tracing::warn!(certificate = %files.certificate.display(),
                "the certificate is not signed by an authority that this server trusts: other servers may refuse it");
            Ok(())
        }
        Err(error) => {
            let reason = format!("other servers would refuse the certificate: {}", explain(&error));
            Err(key_pair_error(files, &reason))
        }
    }
}

fn has_unknown_issuer(credentials: &Credentials) -> bool {
    credentials.pair.chain().split_first().is_some_and(|(own, intermediates)| {
        let checked = of_the_cluster(credentials).check(own, intermediates, &anywhere(), UnixTime::now());
        checked == Err(Error::InvalidCertificate(CertificateError::UnknownIssuer))
    })
}

/// The TLS settings for connections that this server makes.
fn calling(credentials: &Credentials) -> Arc<ClientConfig> {
    let mut config = client_config(Arc::new(of_the_cluster(credentials)), Some(credentials.pair.resolver()));
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

/// Accepts certificates from the cluster's authority, whatever the address of their server. Servers are identified by
/// their ids and can move between addresses. The greeting compares the id with the certificate.
fn of_the_cluster(credentials: &Credentials) -> ServerVerifier<AnyName> {
    let trusted = credentials.authorities.clone().unwrap_or_else(TrustedCertificates::none);
    ServerVerifier::new(Trust::Fixed(trusted), AnyName)
}

/// Any name will do, because the name in a certificate is not checked here.
fn anywhere() -> ServerName<'static> {
    ServerName::try_from("peer").expect("letters are a legal name")
}
