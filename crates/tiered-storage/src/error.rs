//! Why work on an archive has failed.

use liftbridge_commitlog::KeyError;
use thiserror::Error;

use crate::store::{Cause, StoreError};

/// Why work on an archive has failed. Each text is one line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ArchiveError {
    /// A request has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store answers, but does not have the archive. Nothing counts as lost.
    #[error("{url} does not have `{cluster_id}/archive.json`. Check the bucket and its prefix, or mount the drive")]
    NoMarker {
        /// The store.
        url: String,
        /// The archive's cluster.
        cluster_id: String,
    },
    /// Another cluster has adopted the archive.
    #[error("cluster `{0}` has adopted this archive, so this cluster neither uploads nor sweeps. Stop this cluster")]
    Closed(String),
    /// An object is missing or damaged for certain.
    #[error(
        "the object {object} is {how}. Check that no lifecycle rule covers the archive, and run `liftbridge-admin archive verify`"
    )]
    Lost {
        /// Its URL.
        object: String,
        /// `missing` or `damaged`.
        how: &'static str,
    },
    /// A master key is missing or wrong.
    #[error("the archive cannot be encrypted or decrypted: {0}")]
    Key(#[from] KeyError),
    /// Any other reason.
    #[error("{0}")]
    Other(String),
}

impl ArchiveError {
    /// Whether the store has answered "not found".
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Store(StoreError { cause: Cause::Missing, .. }))
    }

    /// Whether another try cannot help.
    pub fn is_loss(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }
}
