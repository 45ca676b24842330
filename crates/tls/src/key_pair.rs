//! A certificate with its private key. It is checked that they belong together. The key is never shown.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use thiserror::Error;

use crate::certificate_files::{CertificateFileError, certificates, private_key, read};
use crate::config::crypto_provider;
use crate::explain::explain;
use crate::validity::Validity;

/// The identifier of the curve P-521 in DER. Every key for this curve contains it.
const P521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];

/// The certificate and the key cannot be used together. Each text says what to do.
#[derive(Debug, Error)]
pub enum KeyPairError {
    /// The certificate's file cannot be used.
    #[error("the certificate's file cannot be used: {0}")]
    Certificate(CertificateFileError),
    /// The key's file cannot be used.
    #[error("the key's file cannot be used: {0}")]
    Key(CertificateFileError),
    /// The key is for an unsupported curve.
    #[error(
        "the key is for the curve P-521, which is not supported: make one for P-256, with `openssl ecparam -name prime256v1 -genkey \
         -noout -out KEY.pem`, and a certificate for it"
    )]
    Curve,
    /// The key has another unsupported kind or size.
    #[error(
        "the key is of a kind that is not supported, which are RSA with 2048 to 4096 bits, the curves P-256 and P-384, and Ed25519: make \
         one with `openssl ecparam -name prime256v1 -genkey -noout -out KEY.pem`, and a certificate for it"
    )]
    KindOfKey,
    /// The certificate is damaged, or has a form that TLS clients do not accept.
    #[error("{0}")]
    Unusable(String),
    /// The key belongs to a certificate further down in the file.
    #[error(
        "the key belongs to certificate {place} of the file: that one has to be the first, before those that signed it"
    )]
    Order {
        /// The number of that certificate, counted from 1.
        place: usize,
    },
    /// The key belongs to another certificate.
    #[error(
        "the key is not that of the certificate: `openssl x509 -in CERT.pem -noout -pubkey` and `openssl pkey -in KEY.pem -pubout` must \
         print the same"
    )]
    Mismatch,
}

/// A certificate chain with the private key of its first certificate.
#[derive(Clone)]
pub struct KeyPair(Arc<CertifiedKey>);

impl KeyPair {
    /// Reads both files. They may be the same file.
    ///
    /// # Errors
    /// See [`KeyPairError`].
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, KeyPairError> {
        let certificate = read(certificate).map_err(KeyPairError::Certificate)?;
        Self::from_bytes(&certificate, &read(key).map_err(KeyPairError::Key)?)
    }

    /// Takes both from the contents of such files.
    ///
    /// # Errors
    /// See [`KeyPairError`].
    pub fn from_bytes(certificate: &[u8], key: &[u8]) -> Result<Self, KeyPairError> {
        let chain = certificates(certificate).map_err(KeyPairError::Certificate)?;
        let key = private_key(key).map_err(KeyPairError::Key)?;
        let kind = if is_p521(&key) { KeyPairError::Curve } else { KeyPairError::KindOfKey };
        let key = crypto_provider().key_provider.load_private_key(key).map_err(|_| kind)?;
        if let Some(public) = key.public_key() {
            let belongs = |certificate: &CertificateDer<'_>| {
                ParsedCertificate::try_from(certificate).map(|parsed| parsed.subject_public_key_info() == public)
            };
            let (own, others) = chain.split_first().expect("a file without certificates is refused");
            if !belongs(own).map_err(|error| KeyPairError::Unusable(explain(&error)))? {
                let place = others.iter().position(|other| belongs(other).unwrap_or(false));
                return Err(place.map_or(KeyPairError::Mismatch, |place| KeyPairError::Order { place: place + 2 }));
            }
        }
        Ok(Self(Arc::new(CertifiedKey::new(chain, key))))
    }

    /// The certificate itself, followed by those of the authorities that signed it. Never empty.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.0.cert
    }

    /// The period in which all certificates of the chain are valid.
    pub fn validity(&self) -> Option<Validity> {
        Validity::of_chain(self.chain())
    }

    /// The pair in the form that TLS configurations take.
    pub fn certified_key(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.0)
    }

    /// Uses this pair for every connection.
    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(SingleCertAndKey::from(self.certified_key()))
    }
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair").field("certificates", &self.chain().len()).finish_non_exhaustive()
    }
}

fn is_p521(key: &PrivateKeyDer<'_>) -> bool {
    key.secret_der().windows(P521.len()).any(|window| window == P521)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self_signed, signed_by_authority};

    #[track_caller]
    fn check(certificate: &str, key: &str, expected: &str) {
        let refused = KeyPair::from_bytes(certificate.as_bytes(), key.as_bytes()).unwrap_err().to_string();
        assert!(refused.contains(expected) && !refused.contains('\n'), "{refused}");
    }

    #[test]
    fn a_key_is_taken_only_with_its_own_certificate() {
        let (own, other) = (self_signed(&["localhost"]), signed_by_authority(&["localhost"]));
        let pair = KeyPair::from_bytes(own.pem.as_bytes(), own.key_pem.as_bytes()).unwrap();
        assert_eq!(pair.chain(), std::slice::from_ref(&own.der));
        check(&own.pem, &other.key_pem, "openssl x509");
        check(&format!("{}{}", other.pem, own.pem), &own.key_pem, "certificate 2 of the file");
        check(&own.key_pem, &own.pem, "exchanged");
    }

    #[test]
    fn a_key_of_an_unsupported_kind_says_which_ones_are_supported() {
        let own = self_signed(&["localhost"]);
        // The form that `openssl ecparam -genkey -noout` writes: a version, the number and its curve.
        let key =
            |curve: &[u8]| [&[0x30, 0x50, 0x02, 0x01, 0x01, 0x04, 0x42], &[7; 66][..], &[0xa0, 0x07], curve].concat();
        let refused = |curve| KeyPair::from_bytes(own.pem.as_bytes(), &key(curve)).unwrap_err().to_string();
        assert!(refused(P521).contains("P-521"), "{}", refused(P521));
        assert!(refused(&[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a]).contains("Ed25519"));
    }

    #[test]
    fn a_missing_file_is_told_from_an_empty_one() {
        let directory = tempfile::tempdir().unwrap();
        let refused = KeyPair::read(&directory.path().join("missing"), directory.path()).unwrap_err().to_string();
        assert!(refused.contains("the certificate's file") && refused.contains("cannot be read"), "{refused}");
    }
}
