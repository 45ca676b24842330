//! Which certificates are trusted, and how they are read.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{DistinguishedName, Error, RootCertStore};
use webpki::anchor_from_trusted_cert;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

use crate::certificate_files::{CertificateFileError, certificates, read};
use crate::validity::Validity;

/// Trusted certificates: those of authorities, and those of single servers and clients. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TrustedCertificates {
    /// The authorities. webpki accepts every certificate that one of these has signed. It checks neither whether
    /// the signing certificate is marked as an authority nor whether it has expired.
    roots: Arc<RootCertStore>,
    /// All trusted certificates. A server or client that shows one of these needs no authority.
    themselves: Arc<[CertificateDer<'static>]>,
}

impl TrustedCertificates {
    /// Reads trusted certificates from a file.
    ///
    /// # Errors
    /// When the file cannot be read or has no certificate.
    pub fn read(path: &Path) -> Result<Self, CertificateFileError> {
        Self::from_bytes(&read(path)?)
    }

    /// Reads trusted certificates from the contents of a file.
    ///
    /// # Errors
    /// When the contents have no certificate.
    pub fn from_bytes(file: &[u8]) -> Result<Self, CertificateFileError> {
        let trusted = Self::new(certificates(file)?);
        if trusted.is_empty() { Err(CertificateFileError::NoCertificate) } else { Ok(trusted) }
    }

    /// The certificates that the operating system trusts. Empty if the system has none.
    pub fn of_system() -> Self {
        Self::new(rustls_native_certs::load_native_certs().certs)
    }

    /// Trusts no certificate.
    pub fn none() -> Self {
        Self::new(Vec::new())
    }

    fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let (mut roots, mut themselves) = (RootCertStore::empty(), Vec::new());
        for certificate in certificates {
            // Bundles may contain certificates in unsupported forms. These are skipped, and the others are used.
            let Ok(anchor) = anchor_from_trusted_cert(&certificate) else { continue };
            if is_authority(&certificate) {
                roots.roots.push(anchor.to_owned());
            }
            themselves.push(certificate);
        }
        Self { roots: Arc::new(roots), themselves: themselves.into() }
    }

    /// Whether no certificate is trusted.
    pub fn is_empty(&self) -> bool {
        self.themselves.is_empty()
    }

    /// When the authority that has issued this chain is valid. `None` if it is not among these certificates.
    pub fn validity_of_issuer(&self, chain: &[CertificateDer<'_>]) -> Option<Validity> {
        Validity::of_issuer(chain, &self.themselves)
    }

    /// The authorities. This can be empty although single certificates are trusted.
    pub(crate) fn roots(&self) -> &Arc<RootCertStore> {
        &self.roots
    }

    /// The names of the authorities that have signed acceptable certificates. Many clients show a certificate only
    /// if one of these has signed it, so the issuers of single certificates are included.
    pub(crate) fn issuers(&self) -> Vec<DistinguishedName> {
        let single = self.themselves.iter().filter(|certificate| !is_authority(certificate));
        let issuer = |certificate: &CertificateDer<'_>| {
            let (_, certificate) = parse_x509_certificate(certificate).ok()?;
            Some(certificate.issuer().as_raw().to_vec().into())
        };
        self.roots.subjects().into_iter().chain(single.filter_map(issuer)).collect()
    }

    /// Whether this certificate is trusted itself, byte for byte.
    pub(crate) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.themselves.iter().any(|trusted| trusted == certificate)
    }
}

/// Whether a certificate may sign others. Version 1 has no field for this. All such certificates count as
/// authorities, because some old authorities have them.
fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    let parsed = parse_x509_certificate(certificate);
    parsed.is_ok_and(|(_, certificate)| certificate.version() == X509Version::V1 || certificate.is_ca())
}

/// The source of the trusted certificates of a verifier.
#[derive(Clone, Debug)]
pub enum Trust {
    /// Certificates that were read before.
    Fixed(TrustedCertificates),
    /// A file, or the operating system if there is no path. They are read again for each connection, so renewed
    /// certificates count from the next connection on.
    OnDisk(Option<PathBuf>),
}

impl Trust {
    /// The certificates that are trusted now.
    ///
    /// # Errors
    /// When the file cannot be used any more.
    pub fn current(&self) -> Result<TrustedCertificates, Error> {
        match self {
            Self::Fixed(trusted) => Ok(trusted.clone()),
            Self::OnDisk(None) => Ok(TrustedCertificates::of_system()),
            Self::OnDisk(Some(path)) => TrustedCertificates::read(path)
                .map_err(|error| Error::General(format!("no certificates to trust in `{}`: {error}", path.display()))),
        }
    }
}
