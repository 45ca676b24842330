//! Checks a server's certificate, on the client's side of a connection.

use rustls::Error;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;

use crate::config::crypto_provider;
use crate::server_names::ServerNameRule;
use crate::signatures::verify_signatures;
use crate::trust::Trust;
use crate::trusted_certificate::{self, Purpose};

/// Accepts a server if its certificate is trusted or signed by a trusted authority. The certificate must also have
/// a name that the rule `N` accepts.
#[derive(Debug)]
pub struct ServerVerifier<N> {
    trust: Trust,
    names: N,
    algorithms: WebPkiSupportedAlgorithms,
}

impl<N: ServerNameRule> ServerVerifier<N> {
    /// Trusts these certificates, if the rule accepts their names.
    pub fn new(trust: Trust, names: N) -> Self {
        Self { trust, names, algorithms: crypto_provider().signature_verification_algorithms }
    }

    /// Checks a certificate without a connection. This does not prove that the other end has the key.
    ///
    /// # Errors
    /// When a server that shows this certificate would be refused.
    pub fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        dialed: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let trusted = self.trust.current()?;
        if trusted.contains(certificate) {
            trusted_certificate::check(certificate, Purpose::Server, now)?;
        } else {
            let (roots, algorithms) = (trusted.roots(), self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)?;
        }
        self.names.check(&parsed, dialed)
    }
}

impl<N: ServerNameRule> ServerCertVerifier for ServerVerifier<N> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates, server_name, now)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!(algorithms);
}

#[cfg(test)]
mod tests;
