//! Batches that clients have encoded, on their way into the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_auth::Owner;
use liftbridge_commitlog::{BatchBuilder, HEADER_BYTES};
use liftbridge_types::{AckPolicy, Offset, Stamp};

use crate::transactions::Marker;
use crate::write::policy::{CheckedBatch, Writer};
use crate::write::publish_reply::PublishReply;

/// A batch to store as it is.
#[derive(Debug)]
pub struct PublishBatch {
    /// The batch.
    pub batch: CheckedBatch,
    /// What the answer waits for.
    pub ack_policy: AckPolicy,
    /// The stamp in the header of the batch, with the message that it has to follow.
    pub stamp: Option<Stamp>,
    /// Whose share of memory the producer counts towards.
    pub owner: Option<Owner>,
    /// The end of the gap of the partition's last takeover, if its producer may go on without the messages lost there.
    pub taken_over_at: Option<Offset>,
    /// The batches of which this is one. `None` if it depends on no other batch.
    pub order: Option<BatchOrder>,
}

/// Keeps the order of batches that are published one after the other: once one of them is not stored, the partition
/// refuses the later ones. So their publisher can send all of them again. Clones are the same order.
#[derive(Clone, Debug, Default)]
pub struct BatchOrder {
    is_broken: Arc<AtomicBool>,
}

impl BatchOrder {
    /// Wraps the reply for the next batch, so that the order learns of a refusal.
    pub fn watch(&self, reply: PublishReply) -> PublishReply {
        let order = self.clone();
        PublishReply::calling(move |outcome| {
            // The partition answers a batch that it refuses before it stores a later one.
            if outcome.is_err() {
                order.is_broken.store(true, Ordering::Release);
            }
            reply.answer(outcome);
        })
    }

    /// Whether an earlier batch was not stored.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Acquire)
    }
}

/// The records of a proposal.
#[derive(Debug)]
pub(crate) enum Records {
    /// Messages that were published one by one. The log may store others in the same batch.
    Gathered(BatchBuilder),
    /// A batch of its own.
    Encoded(CheckedBatch, Option<BatchOrder>),
    /// The end of a transaction.
    Marker(Marker),
}

impl Records {
    /// The number of offsets that they take.
    pub(crate) fn count(&self) -> u32 {
        match self {
            Self::Gathered(builder) => builder.record_count(),
            Self::Encoded(batch, _) => batch.encoded.offset_count(),
            Self::Marker(_) => 1,
        }
    }

    /// Who writes them.
    pub(crate) fn writer(&self) -> Writer {
        match self {
            Self::Gathered(_) | Self::Marker(_) => Writer::Client,
            Self::Encoded(batch, _) => batch.writer,
        }
    }

    /// The order in which the log has to store them, if they are one of several batches of a client.
    pub(crate) fn order(&self) -> Option<&BatchOrder> {
        match self {
            Self::Gathered(_) | Self::Marker(_) => None,
            Self::Encoded(_, order) => order.as_ref(),
        }
    }

    /// The size of the batch that they would be, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Gathered(builder) => builder.bytes(),
            Self::Encoded(batch, _) => batch.encoded.bytes(),
            Self::Marker(_) => HEADER_BYTES,
        }
    }
}
