//! The rules for the name in a server's certificate.

use std::fmt::Debug;

use rustls::Error;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;

/// Decides whether a certificate belongs to the server that was dialed.
pub trait ServerNameRule: Debug + Send + Sync {
    /// Compares the names in the certificate with the name that was dialed.
    ///
    /// # Errors
    /// When the certificate belongs to another server.
    fn check(&self, certificate: &ParsedCertificate<'_>, dialed: &ServerName<'_>) -> Result<(), Error>;
}

/// The certificate must have the name or address that was dialed.
#[derive(Clone, Copy, Debug)]
pub struct DialedName;

impl ServerNameRule for DialedName {
    fn check(&self, certificate: &ParsedCertificate<'_>, dialed: &ServerName<'_>) -> Result<(), Error> {
        verify_server_name(certificate, dialed)
    }
}

/// The certificate may have any name, because the server's identity is checked in another way.
#[derive(Clone, Copy, Debug)]
pub struct AnyName;

impl ServerNameRule for AnyName {
    fn check(&self, _certificate: &ParsedCertificate<'_>, _dialed: &ServerName<'_>) -> Result<(), Error> {
        Ok(())
    }
}
