//! The answer to a publish that succeeded.

use liftbridge_types::{Offset, PartitionId, Timestamp};

/// The confirmation that a message is stored as its ack policy demands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The stream it was stored in.
    pub stream: String,
    /// The partition it was stored in.
    pub partition: PartitionId,
    /// The subject that the partition is attached to.
    pub partition_subject: String,
    /// The offset it got.
    pub offset: Offset,
    /// When the partition's leader received it.
    pub received_at: Option<Timestamp>,
    /// When the ack policy was met. For a message that travelled in a batch, it is the client's time when the answer
    /// came, and not before `received_at`.
    pub committed_at: Option<Timestamp>,
    /// Whether the partition had the message already: it knew the [id](crate::Outgoing::id), or the client had to send
    /// the message again. `offset` is then that of the stored message.
    pub duplicate: bool,
    /// Whether that was because of its id. The stored message may then have another content.
    pub duplicate_id: bool,
}
