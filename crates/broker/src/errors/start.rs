//! Why a broker did not start.

use thiserror::Error;

/// A broker could not be started. Each text is one line that says what to do.
#[derive(Debug, Error)]
pub enum StartError {
    /// The metadata log could not be opened.
    #[error("cannot open the metadata log: {reason}")]
    Metadata {
        /// Why, and what to do.
        reason: String,
    },
    /// The metadata is from a newer release, or is damaged. Another start would end in the same way.
    #[error("cannot open the metadata log: {reason}")]
    Unreadable {
        /// Why, and what to do.
        reason: String,
    },
    /// The server could not join the cluster.
    #[error("failed to join metadata Raft group: {reason}")]
    Join {
        /// Why, and what to do.
        reason: String,
    },
    /// A member of a cluster refused to let the server in.
    #[error("failed to join metadata Raft group: {reason}")]
    Refused {
        /// Why, and what to do.
        reason: String,
    },
    /// The data directory could not be read or written.
    #[error("cannot use the data directory: {reason}")]
    Storage {
        /// Why, and what to do.
        reason: String,
    },
}
