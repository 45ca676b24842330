//! The field that carries record batches.

use bytes::Bytes;
use liftbridge_commitlog::kafka::KafkaBatch;

use crate::field::Field;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// The leader epoch by which the bridge marks a batch for a mirror: the batch must get the base offset that it names.
/// Kafka's producers send -1 or 0 there.
pub const COPY_EPOCH: i32 = -2;

/// Record batches in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Records {
    /// As they were read. They may be malformed, and Kafka may cut the last one off.
    Unchecked(Bytes),
    /// To be written.
    Batches(Vec<KafkaBatch>),
}

impl Default for Records {
    fn default() -> Self {
        Self::Unchecked(Bytes::new())
    }
}

impl Records {
    /// Their bytes.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Unchecked(bytes) => bytes,
            Self::Batches(batches) => {
                batches.iter().flat_map(|it| it.prefix().into_iter().chain(it.section().clone())).collect()
            }
        }
    }
}

impl Field for Records {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Bytes::read(reader).map(Self::Unchecked)
    }

    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Unchecked(bytes) => bytes.write(writer),
            Self::Batches(batches) => {
                writer.put_length(Some(batches.iter().map(KafkaBatch::wire_bytes).sum()));
                for batch in batches {
                    writer.put(&batch.prefix());
                    writer.put_shared(batch.section());
                }
            }
        }
    }
}
