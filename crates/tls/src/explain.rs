//! Explains a TLS error to the person who set up the certificates, and says how to fix it.

use std::error::Error as StdError;
use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

/// The command that makes a certificate which every client accepts.
const GOOD_CERTIFICATE: &str = "`openssl req -x509` with `-addext subjectAltName=DNS:HOST` and `-addext basicConstraints=critical,CA:FALSE` \
     makes a good one, see `Certificates` in docs/reference/configuration.md";

/// Explains why a handshake failed. `error` is the result of the attempt to connect.
pub fn explain_handshake(error: &io::Error) -> String {
    if let Some(reason) = tls_error(error) {
        return explain(reason);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the other end hung up during the TLS handshake: perhaps it does not speak TLS".to_owned()
        }
        _ => error.to_string(),
    }
}

/// Explains why a connection broke after its handshake. This matters in TLS 1.3, where a server checks the client's
/// certificate only then.
pub fn explain_connection(error: &io::Error) -> String {
    tls_error(error).map_or_else(|| error.to_string(), explain)
}

/// Whether a handshake failed because the other end does not speak TLS.
pub fn is_without_tls(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)))
}

/// The TLS error inside an I/O error.
fn tls_error(error: &io::Error) -> Option<&Error> {
    let mut inner: &(dyn StdError + 'static) = error.get_ref()?;
    loop {
        if let Some(found) = inner.downcast_ref::<Error>() {
            return Some(found);
        }
        inner = match inner.downcast_ref::<io::Error>() {
            Some(error) => error.get_ref()?,
            None => inner.source()?,
        };
    }
}

/// Explains a TLS error.
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => "the other end does not speak TLS".to_owned(),
        Error::InvalidCertificate(reason) => explain_certificate(reason),
        Error::NoCertificatesPresented => "the other end shows no certificate, and has to".to_owned(),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::PeerIncompatible(
            PeerIncompatible::NoSignatureSchemesInCommon | PeerIncompatible::NoCipherSuitesInCommon,
        ) => {
            format!(
                "the other end has no algorithm in common with this one ({error}); keys for the curve P-521 are not supported, those for P-256 are"
            )
        }
        Error::General(reason) => reason.clone(),
        other => other.to_string(),
    }
}

fn explain_certificate(reason: &CertificateError) -> String {
    match reason {
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            format!("the certificate names no host (it has no subjectAltName): {GOOD_CERTIFICATE}")
        }
        CertificateError::UnknownIssuer => {
            "the certificate is neither trusted here nor signed by a trusted authority: name the file with that authority's certificate, which \
             has to be marked as one (CA:TRUE), or with this certificate itself"
                .to_owned()
        }
        CertificateError::BadSignature => {
            "a trusted authority has the name of the one that signed the certificate, and another key: perhaps the authority was made again, and \
             the certificate was not"
                .to_owned()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            format!("the certificate is signed in a way that is not supported: {GOOD_CERTIFICATE}")
        }
        CertificateError::Other(other) => match other.0.downcast_ref::<webpki::Error>() {
            Some(webpki::Error::CaUsedAsEndEntity) => format!(
                "the certificate is marked as an authority's (CA:TRUE), and is not itself the trusted one: trust this very certificate, or make \
                 another, {GOOD_CERTIFICATE}"
            ),
            Some(webpki::Error::UnsupportedCertVersion) => format!(
                "the certificate is of X.509 version 1, which cannot name hosts: sign it again with `openssl x509 -req` and `-extfile`, or {GOOD_CERTIFICATE}"
            ),
            _ => format!("the certificate is not valid: {reason}"),
        },
        // The text of `reason` begins with "certificate".
        CertificateError::NotValidForNameContext { .. }
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYetContext { .. } => format!("the {reason}"),
        CertificateError::Expired => "the certificate has expired".to_owned(),
        CertificateError::NotValidYet => "the certificate is not valid yet: compare the clocks of both machines".to_owned(),
        _ => format!("the certificate is not valid: {reason}"),
    }
}

fn explain_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => "the other end wants a certificate from this one, and got none".to_owned(),
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateExpired
        | AlertDescription::CertificateRevoked => {
            format!("the other end refuses the certificate that it was shown, or wants one ({alert:?})")
        }
        AlertDescription::HandshakeFailure => {
            "the other end has no algorithm in common with this one: perhaps its key is for the curve P-521, which is not supported, or it \
             wants a certificate from this one"
                .to_owned()
        }
        AlertDescription::NoApplicationProtocol => {
            "the other end speaks TLS, but another protocol over it: perhaps this is the wrong port".to_owned()
        }
        other => format!("the other end ended the TLS handshake ({other:?})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_found_inside_the_error_of_a_connection() {
        let error =
            io::Error::new(io::ErrorKind::InvalidData, Error::InvalidMessage(InvalidMessage::InvalidContentType));
        assert!(explain_handshake(&error).contains("does not speak TLS"));
        assert!(explain_handshake(&io::Error::other(error)).contains("does not speak TLS"));
        assert!(explain_handshake(&io::ErrorKind::UnexpectedEof.into()).contains("hung up"));
    }

    #[test]
    fn the_errors_of_common_mistakes_say_what_to_do() {
        let check = |error: Error, expected: &str| {
            let told = explain(&error);
            assert!(told.contains(expected) && !told.contains('\n'), "{told}");
        };
        check(Error::AlertReceived(AlertDescription::CertificateRequired), "wants a certificate");
        check(Error::AlertReceived(AlertDescription::UnknownCA), "refuses the certificate");
        check(CertificateError::UnknownIssuer.into(), "trusted authority");
        check(CertificateError::Expired.into(), "expired");
    }
}
