//! How connections are encrypted: passes certificates and keys to the TLS library. Debug output never shows a key.

use std::fmt;
use std::sync::Arc;

use liftbridge_tls::{DialedName, KeyPair, ServerVerifier, Trust, TrustedCertificates, client_config};
use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;

use crate::cluster::connector::{ClientTls, PROTOCOL};
use crate::error::ConnectError;

/// Which servers the client trusts, and the certificate it shows to them. By default it trusts the certificates that
/// the operating system trusts, and shows none.
#[derive(Clone, Default)]
#[must_use]
pub struct TlsOptions {
    ca_pem: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
    server_name: Option<String>,
}

impl TlsOptions {
    /// Trusts only servers with a certificate from one of the authorities in this PEM text, and servers whose own
    /// certificate is in it.
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca_pem = Some(pem.into());
        self
    }

    /// Shows this certificate to servers and proves it with this private key. Both are PEM texts; the certificate
    /// includes its chain.
    pub fn identity_pem(mut self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// Expects this name in the certificates of servers instead of the host they are reached at.
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }

    pub(crate) fn to_config(&self) -> Result<ClientTls, ConnectError> {
        let unusable = |reason: String| ConnectError::Tls { reason };
        let trusted = match &self.ca_pem {
            Some(pem) => TrustedCertificates::from_bytes(pem)
                .map_err(|error| unusable(format!("the file with trusted certificates cannot be used: {error}")))?,
            None => TrustedCertificates::of_system(),
        };
        if trusted.is_empty() {
            return Err(unusable(
                "the operating system trusts no authority: name the certificates to trust".to_owned(),
            ));
        }
        let identity = self.identity.as_ref().map(|(certificate, key)| KeyPair::from_bytes(certificate, key));
        let identity = identity.transpose().map_err(|error| unusable(error.to_string()))?;
        let identity = identity.map(|pair| -> Arc<dyn ResolvesClientCert> { pair.resolver() });
        let server_name = self.server_name.clone().map(ServerName::try_from).transpose();
        let mut config = client_config(Arc::new(ServerVerifier::new(Trust::Fixed(trusted), DialedName)), identity);
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(ClientTls {
            config: Arc::new(config),
            server_name: server_name.map_err(|error| unusable(format!("no server can have that name: {error}")))?,
        })
    }
}

impl fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsOptions")
            .field("own_authority", &self.ca_pem.is_some())
            .field("identity", &self.identity.as_ref().map(|_| "***"))
            .field("server_name", &self.server_name)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_never_printed() {
        let options = TlsOptions::default().identity_pem("a certificate", "a private key");
        assert!(!format!("{options:?}").contains("private"));
    }
}
