//! TLS for all parts of the project: reads certificates, decides which ones are trusted, and explains errors to the
//! people who run the server.
//!
//! The same rules hold for clients, for servers and for the connections within a cluster. This crate never opens a
//! connection.

mod certificate_files;
mod config;
mod explain;
mod key_pair;
mod server_names;
mod signatures;
mod trust;
mod trusted_certificate;
mod validity;
mod verify_client;
mod verify_server;

pub use certificate_files::CertificateFileError;
pub use config::{client_config, crypto_provider};
pub use explain::{explain, explain_connection, explain_handshake, is_without_tls};
pub use key_pair::{KeyPair, KeyPairError};
pub use server_names::{AnyName, DialedName, ServerNameRule};
pub use trust::{Trust, TrustedCertificates};
pub use validity::Validity;
pub use verify_client::{ClientCertificates, ClientVerifier};
pub use verify_server::ServerVerifier;

#[cfg(test)]
mod testing;
