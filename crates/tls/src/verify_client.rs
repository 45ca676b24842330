//! Checks a client's certificate, on the server's side of a connection.

use std::sync::Arc;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error};

use crate::config::crypto_provider;
use crate::signatures::verify_signatures;
use crate::trust::TrustedCertificates;
use crate::trusted_certificate::{self, Purpose};

/// Whether a client has to show a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificates {
    /// A client without a certificate is refused.
    Required,
    /// A client may show no certificate. If it shows one, the certificate must be valid.
    Optional,
}

/// Accepts clients whose certificate is trusted, or signed by a trusted authority.
#[derive(Debug)]
pub struct ClientVerifier {
    trusted: TrustedCertificates,
    presence: ClientCertificates,
    /// Checks certificates that an authority has signed; `None` = only single certificates are trusted.
    by_authority: Option<Arc<dyn ClientCertVerifier>>,
    issuers: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    /// Trusts these certificates.
    ///
    /// # Errors
    /// When there are none.
    pub fn new(trusted: TrustedCertificates, presence: ClientCertificates) -> Result<Self, VerifierBuilderError> {
        if trusted.is_empty() {
            return Err(VerifierBuilderError::NoRootAnchors);
        }
        let (roots, provider) = (trusted.roots(), crypto_provider());
        let algorithms = provider.signature_verification_algorithms;
        let by_authority = match roots.is_empty() {
            true => None,
            false => Some(WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider).build()?),
        };
        Ok(Self { issuers: trusted.issuers(), trusted, presence, by_authority, algorithms })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.presence == ClientCertificates::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.contains(end_entity) {
            let by_authority = self.by_authority.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            return by_authority.verify_client_cert(end_entity, intermediates, now);
        }
        ParsedCertificate::try_from(end_entity)?;
        trusted_certificate::check(end_entity, Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!(algorithms);
}
