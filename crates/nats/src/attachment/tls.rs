//! TLS settings for both connections to NATS servers.
//!
//! They determine which name a server's certificate must have. Renewed files are used from the next connection on.

use std::path::PathBuf;
use std::sync::Arc;

use async_nats::ServerAddr;
use liftbridge_tls::{DialedName, KeyPair, ServerNameRule, ServerVerifier, Trust, client_config};
use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, Error, SignatureScheme};

use super::config::TlsFiles;

/// How connections to NATS servers are encrypted.
#[derive(Clone, Debug)]
pub(super) struct NatsTls {
    /// Whether connections must be encrypted even if the server does not ask for it.
    pub(super) is_required: bool,
    /// Whether TLS comes before the server's greeting.
    pub(super) is_first: bool,
    trust: Trust,
    identity: Option<KeyPairOnDisk>,
    config: Arc<ClientConfig>,
}

impl NatsTls {
    /// Uses these files for connections to the NATS cluster of the configured servers.
    pub(super) fn new(files: Option<&TlsFiles>, configured: &[ServerAddr]) -> Self {
        let trust = Trust::OnDisk(files.and_then(|files| files.authorities.clone()));
        let identity = files.and_then(|files| files.identity.clone());
        let identity = identity.map(|(certificate, key)| KeyPairOnDisk { certificate, key });
        let verifier = Arc::new(ServerVerifier::new(trust.clone(), ClusterNames::new(configured)));
        let shown = identity.clone().map(|identity| -> Arc<dyn ResolvesClientCert> { Arc::new(identity) });
        Self {
            is_required: files.is_some(),
            is_first: files.is_some_and(|files| files.is_first),
            trust,
            identity,
            config: Arc::new(client_config(verifier, shown)),
        }
    }

    /// Checks whether the files can be used now. An error gives the reason.
    pub(super) fn check(&self) -> Result<(), String> {
        self.trust.current().map_err(|error| liftbridge_tls::explain(&error))?;
        self.identity.as_ref().map_or(Ok(()), |identity| identity.read().map(drop))
    }

    /// The TLS configuration of both connections.
    pub(super) fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }
}

/// The certificate that this server shows. It is read each time a NATS server asks for it.
#[derive(Clone, Debug)]
struct KeyPairOnDisk {
    certificate: PathBuf,
    key: PathBuf,
}

impl KeyPairOnDisk {
    fn read(&self) -> Result<KeyPair, String> {
        let Self { certificate, key } = self;
        KeyPair::read(certificate, key)
            .map_err(|error| format!("cannot show `{}` with `{}`: {error}", certificate.display(), key.display()))
    }
}

impl ResolvesClientCert for KeyPairOnDisk {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let read = self.read().inspect_err(|reason| tracing::warn!(reason, "no certificate for the NATS servers"));
        Some(read.ok()?.certified_key())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// A server's certificate must have the name or address that was dialed.
///
/// NATS clusters often advertise bare IP addresses, while their certificates only have names. So a server at an
/// advertised address may also show a certificate for one of the configured servers. The other NATS clients accept
/// this, too. An advertised name gets no such exception.
#[derive(Debug)]
struct ClusterNames {
    configured: Vec<ServerName<'static>>,
}

impl ClusterNames {
    fn new(configured: &[ServerAddr]) -> Self {
        let name = |address: &ServerAddr| ServerName::try_from(address.host().to_owned()).ok();
        Self { configured: configured.iter().filter_map(name).collect() }
    }
}

impl ServerNameRule for ClusterNames {
    fn check(&self, certificate: &ParsedCertificate<'_>, dialed: &ServerName<'_>) -> Result<(), Error> {
        let is_for = |name: &ServerName<'_>| DialedName.check(certificate, name);
        let refused = is_for(dialed);
        let is_advertised_ip = matches!(dialed, ServerName::IpAddress(_)) && !self.configured.contains(dialed);
        let is_of_cluster = || is_advertised_ip && self.configured.iter().any(|name| is_for(name).is_ok());
        if refused.is_err() && is_of_cluster() { Ok(()) } else { refused }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::CertificateDer;

    use super::*;

    #[track_caller]
    fn check(names: &[&str], dialed: &str, expected: bool) {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let certificate = CertificateParams::new(names).unwrap().self_signed(&KeyPair::generate().unwrap()).unwrap();
        let der = CertificateDer::from(certificate.der().to_vec());
        let rule = ClusterNames::new(&["nats.example", "10.0.0.9"].map(|address| address.parse().unwrap()));
        let accepted = rule.check(&ParsedCertificate::try_from(&der).unwrap(), &ServerName::try_from(dialed).unwrap());
        assert_eq!(accepted.is_ok(), expected, "{dialed}: {accepted:?}");
    }

    #[test]
    fn only_an_advertised_ip_may_show_the_name_of_a_configured_server() {
        check(&["nats.example"], "nats.example", true);
        check(&["nats.example"], "10.0.0.1", true);
        check(&["other.example"], "10.0.0.1", false);
        check(&["10.0.0.1"], "10.0.0.1", true);
        // An advertised name needs a certificate of its own.
        check(&["nats2.example"], "nats2.example", true);
        check(&["nats.example"], "nats2.example", false);
        // The operator configured this address and so expects it in the certificate.
        check(&["nats.example"], "10.0.0.9", false);
        check(&["10.0.0.9"], "10.0.0.9", true);
    }
}
