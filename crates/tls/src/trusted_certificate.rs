//! Checks a certificate that is trusted itself, so that no authority has to sign it.
//!
//! `openssl req -x509` makes such certificates: they are signed with their own key and marked as an authority's.
//! webpki never accepts a certificate like this for a server. OpenSSL and Go accept it if exactly this certificate
//! is trusted, and so does this module. The handshake proves that the other end has the key. This module checks the
//! rest.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, ExtendedKeyPurpose};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

/// The end of the connection that shows the certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
}

/// Checks the period of validity and the purpose. The certificate must be trusted itself, so its signature does not
/// matter. The name is checked elsewhere.
pub(crate) fn check(certificate: &CertificateDer<'_>, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
    let (_, certificate) = parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    check_time(&certificate, now)?;
    check_purpose(&certificate, purpose)
}

fn check_time(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let time = ASN1Time::from_timestamp(seconds).map_err(|_| Error::FailedToGetCurrentTime)?;
    let validity = certificate.validity();
    if time < validity.not_before {
        return Err(CertificateError::NotValidYet.into());
    }
    if time > validity.not_after { Err(CertificateError::Expired.into()) } else { Ok(()) }
}

/// A certificate without a list of purposes is valid for all of them.
fn check_purpose(certificate: &X509Certificate<'_>, purpose: Purpose) -> Result<(), Error> {
    let purposes = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let Some(purposes) = purposes.map(|extension| extension.value) else { return Ok(()) };
    let (is_meant, required) = match purpose {
        Purpose::Server => (purposes.server_auth, ExtendedKeyPurpose::ServerAuth),
        Purpose::Client => (purposes.client_auth, ExtendedKeyPurpose::ClientAuth),
    };
    if is_meant || purposes.any {
        return Ok(());
    }
    let both = [
        (purposes.server_auth, ExtendedKeyPurpose::ServerAuth),
        (purposes.client_auth, ExtendedKeyPurpose::ClientAuth),
    ];
    let presented = both.into_iter().filter_map(|(has, purpose)| has.then_some(purpose)).collect();
    Err(CertificateError::InvalidPurposeContext { required, presented }.into())
}
