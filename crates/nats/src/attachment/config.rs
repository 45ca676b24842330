//! The configuration of an attachment: the addresses of the NATS servers and the credentials for them. Secrets are
//! never shown, neither in logs nor in debug output.

use std::fmt;
use std::path::PathBuf;

/// The addresses of the NATS servers and the credentials for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttachmentConfig {
    /// Addresses such as `nats://127.0.0.1:4222`. One reachable server is enough.
    pub servers: Vec<String>,
    /// The credentials that this server shows.
    pub credentials: Credentials,
    /// `None` = the connection is encrypted only if the NATS servers ask for it.
    pub tls: Option<TlsFiles>,
    /// The name of the cluster. It is the prefix of the subjects on which its servers ask each other.
    pub namespace: String,
}

/// The credentials of a client of NATS servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// None, or those in the address of a server.
    #[default]
    None,
    /// A user with a password.
    User {
        /// Its name.
        user: String,
        /// Its password.
        password: Secret,
    },
    /// A token.
    Token(Secret),
    /// An NKey, whose seed is in this file.
    NkeySeed(PathBuf),
    /// A credentials file with a JWT and the seed of an NKey.
    File(PathBuf),
}

/// Files for TLS connections to NATS servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate chain that this server shows, and its key, as PEM files.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A PEM file with the authorities that sign the NATS servers' certificates; `None` = the authorities that the
    /// system trusts.
    pub authorities: Option<PathBuf>,
    /// Whether the TLS handshake comes before the server's greeting. NATS servers expect this if they have
    /// `handshake_first` set.
    pub is_first: bool,
}

/// A text that debug output does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Wraps a text.
    pub fn new(text: String) -> Self {
        Self(text)
    }

    pub(super) fn reveal(&self) -> String {
        self.0.clone()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
