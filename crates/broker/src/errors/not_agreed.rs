//! Why a change of the metadata was not made, before the caller translates it for its client.

use liftbridge_metadata_raft::Rejection;
use liftbridge_partition::MetadataUnavailable;

/// A change was not made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotAgreed {
    /// It was committed, but rejected when it was applied.
    Rejected(Rejection),
    /// It was not committed, or it is not known whether it was.
    Unavailable(MetadataUnavailable),
}

impl NotAgreed {
    /// [`Self::translate`] for a command that is rejected only if its stream was deleted in the meantime.
    pub(crate) fn translate_deletion<E>(self, unavailable: fn(MetadataUnavailable) -> E, deleted: E) -> E {
        self.translate(unavailable, |rejection| {
            matches!(rejection, Rejection::StreamNotFound | Rejection::PartitionNotFound).then_some(deleted)
        })
    }

    /// The error for the caller. `known` translates the rejections that its command can cause. Any other rejection is a
    /// fault of the metadata's state machine, so the caller gets its text.
    pub(crate) fn translate<E>(
        self,
        unavailable: fn(MetadataUnavailable) -> E,
        known: impl FnOnce(&Rejection) -> Option<E>,
    ) -> E {
        match self {
            Self::Unavailable(reason) => unavailable(reason),
            Self::Rejected(rejection) => known(&rejection)
                .unwrap_or_else(|| unavailable(MetadataUnavailable::LogFailed { reason: rejection.to_string() })),
        }
    }
}
