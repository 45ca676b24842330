//! Reads certificates and private keys from files, in the usual forms: PEM, which may have other sections around
//! it, or DER.
//!
//! If a file cannot be used, the error names the command that converts it. No error contains key material.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;

/// The most bytes of a file. A bundle of all public authorities has about 250 kB.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Some editors on Windows write this before a text.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The marks of a private key with a passphrase. The first is for PKCS#8, the second for the older form, which
/// names its cipher in a header.
const ENCRYPTED_MARKS: [&[u8]; 2] = [b"-----BEGIN ENCRYPTED PRIVATE KEY-----", b"Proc-Type: 4,ENCRYPTED"];
/// The bytes of a PKCS#12 archive after its outer length: version 3, then the start of a sequence.
const PKCS12_START: &[u8] = &[0x02, 0x01, 0x03, 0x30];

/// A file has no usable certificate or key. Each text says what to do.
#[derive(Debug, Error)]
pub enum CertificateFileError {
    /// The file cannot be read.
    #[error("it cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The file is far larger than any file with certificates.
    #[error("it has more than {FILE_BYTES_MAX} bytes, which no file with certificates has")]
    TooLarge,
    /// A section begins like PEM but cannot be parsed.
    #[error("it is damaged: {0}")]
    Damaged(pem::Error),
    /// The file has no certificate.
    #[error("it holds no certificate, neither as PEM (`-----BEGIN CERTIFICATE-----`) nor as DER")]
    NoCertificate,
    /// The file has a key and no certificate.
    #[error("it holds a private key and no certificate: perhaps the two files are exchanged")]
    KeyInstead,
    /// The file has no private key.
    #[error("it holds no private key, neither as PEM (`-----BEGIN PRIVATE KEY-----`) nor as DER")]
    NoKey,
    /// The file has a certificate and no key.
    #[error("it holds a certificate and no private key: perhaps the two files are exchanged")]
    CertificateInstead,
    /// The key has a passphrase. The server has no way to ask for it.
    #[error(
        "its private key has a passphrase: write the key without one, with `openssl pkey -in KEY.pem -out PLAIN-KEY.pem`, and let only \
         this program's user read that file"
    )]
    Passphrase,
    /// The file is a PKCS#12 archive, which Windows and Java write.
    #[error("it is a PKCS#12 archive: write it as PEM, with `openssl pkcs12 -in ARCHIVE -nodes -out CERT-AND-KEY.pem`")]
    Pkcs12,
}

/// The contents of a file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, CertificateFileError> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX { Err(CertificateFileError::TooLarge) } else { Ok(bytes) }
}

/// The certificates in a file, in their order. There is at least one.
pub(crate) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, CertificateFileError> {
    let file = without_mark(file);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(file).collect();
    let found = found.map_err(CertificateFileError::Damaged)?;
    if !found.is_empty() {
        return Ok(found);
    }
    if is_pkcs12(file) {
        return Err(CertificateFileError::Pkcs12);
    }
    if x509_parser::parse_x509_certificate(file).is_ok_and(|(rest, _)| rest.is_empty()) {
        return Ok(vec![CertificateDer::from(file.to_vec())]);
    }
    let has_key = has_passphrase(file) || key(file).is_some();
    Err(if has_key { CertificateFileError::KeyInstead } else { CertificateFileError::NoCertificate })
}

/// The first private key in a file.
pub(crate) fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, CertificateFileError> {
    let file = without_mark(file);
    if has_passphrase(file) {
        return Err(CertificateFileError::Passphrase);
    }
    if let Some(key) = key(file) {
        return Ok(key);
    }
    Err(match certificates(file) {
        Ok(_) => CertificateFileError::CertificateInstead,
        Err(error @ (CertificateFileError::Pkcs12 | CertificateFileError::Damaged(_))) => error,
        Err(_) => CertificateFileError::NoKey,
    })
}

fn key(file: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let in_pem = PrivateKeyDer::from_pem_slice(file).ok();
    in_pem.or_else(|| PrivateKeyDer::try_from(file).ok().filter(|_| !is_pkcs12(file)).map(|key| key.clone_key()))
}

fn without_mark(file: &[u8]) -> &[u8] {
    file.strip_prefix(BYTE_ORDER_MARK).unwrap_or(file)
}

fn has_passphrase(file: &[u8]) -> bool {
    ENCRYPTED_MARKS.iter().any(|mark| file.windows(mark.len()).any(|window| window == *mark))
}

/// Whether the file is DER and begins like a PKCS#12 archive.
fn is_pkcs12(file: &[u8]) -> bool {
    let [0x30, length, rest @ ..] = file else { return false };
    // If the length byte is larger than 0x80, the rest of it says how many more bytes the length has.
    let content = rest.get(usize::from(length.saturating_sub(0x80))..);
    content.is_some_and(|content| content.starts_with(PKCS12_START))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self_signed, signed_by_authority};

    #[test]
    fn a_certificate_is_found_as_pem_and_as_der_and_beside_its_key() {
        let pair = self_signed(&["localhost"]);
        let key_first = format!("{}\r\nnotes\r\n{}", pair.key_pem, pair.pem);
        for file in
            [pair.pem.as_bytes(), key_first.as_bytes(), &pair.der, &[BYTE_ORDER_MARK, pair.pem.as_bytes()].concat()]
        {
            assert_eq!(certificates(file).unwrap(), std::slice::from_ref(&pair.der));
        }
        for file in [pair.key_pem.as_bytes(), key_first.as_bytes(), &pair.key_der] {
            assert_eq!(private_key(file).unwrap().secret_der(), pair.key_der);
        }
    }

    #[track_caller]
    fn check(file: &[u8], of_certificate: &str, of_key: &str) {
        let refused = certificates(file).unwrap_err().to_string();
        assert!(refused.contains(of_certificate), "{refused}");
        let refused = private_key(file).unwrap_err().to_string();
        assert!(refused.contains(of_key), "{refused}");
    }

    #[test]
    fn a_file_that_cannot_be_used_says_why_and_what_to_do() {
        check(b"", "no certificate", "no private key");
        check(b"garbage", "no certificate", "no private key");
        check(b"-----BEGIN CERTIFICATE-----\nMIIB", "damaged", "damaged");
        let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n";
        check(encrypted.as_bytes(), "exchanged", "openssl pkey -in");
        let older = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nMIIB\n-----END RSA PRIVATE KEY-----\n";
        assert!(private_key(older.as_bytes()).unwrap_err().to_string().contains("openssl pkey -in"));
        check(&[0x30, 0x82, 0x09, 0x17, 0x02, 0x01, 0x03, 0x30, 0x82], "openssl pkcs12", "openssl pkcs12");
        let pair = signed_by_authority(&["localhost"]);
        assert!(certificates(pair.key_pem.as_bytes()).unwrap_err().to_string().contains("exchanged"));
        assert!(private_key(pair.pem.as_bytes()).unwrap_err().to_string().contains("exchanged"));
    }
}
