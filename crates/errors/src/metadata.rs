//! Why the cluster's metadata could not be changed. Any operation that changes it can fail so.

use liftbridge_types::BrokerId;
use thiserror::Error;

use crate::classes;

/// Nothing can be decided: this server cannot reach a majority of the voters.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the cluster has no majority, `{}` cannot be reached", names(missing))]
pub struct NoMajority {
    /// The ids of the voters that cannot be reached.
    pub missing: Vec<BrokerId>,
}

fn names(ids: &[BrokerId]) -> String {
    let names: Vec<&str> = ids.iter().map(BrokerId::as_str).collect();
    names.join("`, `")
}

/// The cluster's metadata could not be changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MetadataUnavailable {
    /// No controller is known yet: try again. The Go client recognises this text.
    #[error("no known metadata leader")]
    NoLeader {
        /// The majority that is missing, if that is the reason.
        why: Option<NoMajority>,
    },
    /// The metadata log refuses writes, for example because its disk failed. Repair that, then restart the server.
    #[error("metadata log failed: {reason}")]
    LogFailed {
        /// The storage's error text.
        reason: String,
    },
    /// The change is larger than an entry of the metadata log may be. Requests that the API accepts never are.
    #[error("metadata change has {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The server is stopping.
    #[error("server is shutting down")]
    ShuttingDown,
}

classes!(MetadataUnavailable {
    Self::NoLeader { .. } => Unavailable.because("no-controller"),
    Self::LogFailed { .. } => Internal.because("metadata-log-failed"),
    Self::TooLarge { .. } => Full.because("change-too-large"),
    Self::ShuttingDown => Unavailable.because("shutting-down"),
});
