//! Why a configured attachment cannot work.

use thiserror::Error;

/// The configuration cannot be used. Each text is one line that says what to do.
#[derive(Debug, Error)]
pub enum AttachError {
    /// The address of a NATS server is malformed.
    #[error("`{address}` is no address of a NATS server, write it like `nats://127.0.0.1:4222`: {reason}")]
    Address {
        /// The address, without the part that may be a secret.
        address: String,
        /// The reason.
        reason: String,
    },
    /// A file with credentials cannot be read, or holds none.
    #[error("cannot take NATS credentials from `{path}`: {reason}")]
    Credentials {
        /// The file.
        path: String,
        /// The reason.
        reason: String,
    },
    /// The client library refuses the configuration.
    #[error("cannot use the NATS servers: {reason}")]
    Client {
        /// The reason.
        reason: String,
    },
}
