//! How far the start of a node has come.
//!
//! A server that was a member before knows much without the other servers, and is asked for it when they are gone.
//! Its answers may be old, like those of a server that has lost contact later. It opens no partition before the
//! cluster has registered it. Until then it is not known which partitions this broker leads, where it is in sync, and
//! which of its logs are gone.

/// How far a start has come. It never goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Readiness {
    /// The cluster does not know this incarnation of the broker.
    Unregistered,
    /// The partitions are being opened.
    Opening,
    /// The partitions are open. The controller has yet to hear from the broker.
    Opened,
    /// The start is complete.
    Started,
}
