//! A batch: a fixed header and the records of one append. Batches are the unit on disk, in replication and in the
//! batch API. This module checks whether a batch is valid. The log decides whether a batch fits at its end.
//!
//! The leader writes the first 44 bytes, and they have their own checksum. So the leader can append a batch that was
//! encoded elsewhere by filling them in, and the log can step from batch to batch without reading records. The layout
//! of a batch is drawn in [`header`], that of a record in [`crate::record`].

mod builder;
pub(crate) mod condenser;
mod copies;
mod encoded;
mod header;
mod kafka_body;
mod open_batch;
mod part;
mod records;
pub(crate) mod remains;
mod role;
#[cfg(test)]
mod tests;
mod transactional;

use bytes::Bytes;
use liftbridge_types::{Codec, Offset};
use thiserror::Error;

pub use builder::BatchBuilder;
pub(crate) use builder::Watermarks;
pub use encoded::{
    Content, EncodedBatch, EncodedBatchError, EncodedBatchRules, KafkaRules, MergeWriter, merged_offset,
};
pub(crate) use header::MAGIC;
pub use header::{
    BATCH_BYTES_MAX, BatchHeader, FORMAT_VERSION, HEADER_BYTES, LEADER_PART_BYTES, LeaderPart, ProducerStamp,
};
pub use kafka_body::{
    KAFKA_NULL_HEADER, KAFKA_NULL_MARK, KAFKA_TIME_HEADER, empty_means_null, kafka_epoch, kafka_offset,
    kafka_producer_time, kafka_time,
};
pub use open_batch::{OpenBatch, RecordView, RecordViews};
pub use records::Records;
pub use role::BatchRole;

use crate::compression;
use crate::kafka::KafkaBatchError;
use crate::record::RecordFault;

/// Why bytes are not a batch that this version can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// The bytes end before the batch does.
    #[error("batch is cut off: {available} of {needed} bytes")]
    Truncated {
        /// The size of the batch, as far as it is known.
        needed: usize,
        /// The number of bytes available.
        available: usize,
    },
    /// The bytes do not start like a batch.
    #[error("no batch begins here")]
    Magic,
    /// The batch has a newer format than this version can read.
    #[error("batch has format version {version}, this version reads up to {FORMAT_VERSION}")]
    Version {
        /// The format version of the batch.
        version: u8,
    },
    /// The leader's part of the header differs from what was written.
    #[error("batch header has checksum {computed:08x}, stored is {stored:08x}")]
    HeaderChecksum {
        /// The stored checksum.
        stored: u32,
        /// The checksum of the actual bytes.
        computed: u32,
    },
    /// The rest of the batch differs from what was written.
    #[error("batch has checksum {computed:08x}, stored is {stored:08x}")]
    Checksum {
        /// The stored checksum.
        stored: u32,
        /// The checksum of the actual bytes.
        computed: u32,
    },
    /// A header field has a value that no writer produces, although the checksums match.
    #[error("batch header field `{field}` has the impossible value {value}")]
    Field {
        /// The name of the field.
        field: &'static str,
        /// The value of the field.
        value: u64,
    },
    /// The batch uses a feature that this version does not support.
    #[error("batch uses {feature}, which this version does not support")]
    Unsupported {
        /// The feature.
        feature: &'static str,
    },
    /// The batch is encrypted and no key is at hand. Only the log that stored it can read it.
    #[error("the batch is encrypted")]
    Encrypted,
    /// The batch is encrypted, and the key of its segment is missing or damaged. It cannot be read any more.
    #[error("the batch is encrypted, and the file with its key is missing or damaged")]
    KeyLost,
    /// The records were damaged and set aside. Another log may still have them.
    #[error("the records were damaged and set aside")]
    SetAside,
    /// The batch is encrypted and cannot be decrypted with the key of its segment, although the checksums match.
    #[error("the batch was changed, or written for another place: it does not open with the key of its segment")]
    Forged,
    /// The compressed records are something that no writer produces, although the checksums match.
    #[error("the records of the batch are not valid {codec} data")]
    Compressed {
        /// The codec that the header names.
        codec: Codec,
    },
    /// A record is malformed, although the checksums match.
    #[error("record {index} of the batch is malformed at byte {position}: {fault}")]
    Record {
        /// The index of the record in the batch, from 0.
        index: u32,
        /// The position in the batch where the record starts.
        position: usize,
        /// The error in the record.
        fault: RecordFault,
    },
    /// The batch does not continue the log that contains it.
    #[error("batch starts at offset {base}, where {expected} or later is due")]
    OutOfPlace {
        /// The offset where the batch starts.
        base: Offset,
        /// The lowest offset where it could start.
        expected: Offset,
    },
    /// The batch has bytes after its last record.
    #[error("{bytes} bytes follow the last record of the batch")]
    LeftOver {
        /// The number of these bytes.
        bytes: usize,
    },
    /// The Kafka section of the batch is malformed, although the checksums match.
    #[error(transparent)]
    Kafka(KafkaBatchError),
}

/// A verified batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    bytes: Bytes,
}

impl Batch {
    /// Verifies the whole batch at the start of `bytes`: the header, the checksums and the structure of every record.
    /// Use it for bytes from other programs. Afterwards [`Batch::records`] returns no errors. Bytes after the batch
    /// are ignored.
    ///
    /// # Errors
    /// The first error found.
    pub fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        let batch = Self::verify(bytes)?;
        match batch.header.is_kafka {
            true => batch.kafka_records()?.visit(|_, _| Ok(()))?,
            false => records::check_structure(&batch.header, &batch.plain()?)?,
        }
        Ok(batch)
    }

    /// Verifies the header and the checksums of the batch at the start of `bytes`, but not its records. Use it for
    /// batches that [`Batch::parse`] checked when they were appended: if the checksums match, the records are still
    /// the same. Bytes after the batch are ignored.
    ///
    /// # Errors
    /// The first error found.
    pub fn verify(bytes: &Bytes) -> Result<Self, BatchError> {
        let leader = BatchHeader::peek(bytes)?;
        let needed = usize::try_from(leader.bytes).unwrap_or(usize::MAX);
        let batch = bytes.get(..needed).ok_or(BatchError::Truncated { needed, available: bytes.len() })?;
        let header = BatchHeader::decode_rest(leader, batch)?;
        Ok(Self { header, bytes: bytes.slice_ref(batch) })
    }

    /// A batch that a builder just sealed. It needs no verification.
    pub(crate) fn from_sealed(header: BatchHeader, bytes: Bytes) -> Self {
        Self { header, bytes }
    }

    /// The header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The bytes of the batch as stored.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The bytes of the batch by value.
    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The size of the records before compression, in bytes. Reading the records takes this much memory in addition
    /// to the batch itself. 0 when they are not compressed. An estimate for a Kafka section.
    pub fn unpacked_bytes(&self) -> usize {
        match self.header.codec {
            _ if self.header.is_kafka => self.converted_bytes(),
            Codec::None => 0,
            _ => self.bytes.get(HEADER_BYTES..).and_then(compression::plain_bytes).unwrap_or_default(),
        }
    }

    /// The uncompressed records, at the position that they have in a batch. The bytes before them have no meaning.
    fn plain(&self) -> Result<Bytes, BatchError> {
        let codec = self.header.codec;
        if self.header.is_encrypted {
            return Err(BatchError::Encrypted);
        }
        if self.header.is_kafka {
            return self.converted_records().map(Bytes::from);
        }
        if codec == Codec::None {
            return Ok(self.bytes.clone());
        }
        if !compression::is_supported(codec) {
            return Err(BatchError::Unsupported { feature: codec.name() });
        }
        let unpacked = self.bytes.get(HEADER_BYTES..).and_then(|packed| compression::unpack(codec, packed));
        unpacked.map(Bytes::from).ok_or(BatchError::Compressed { codec })
    }

    /// Calls `visit` with the offset and the key of every record, in offset order. Builds no
    /// [`Record`](crate::Record) values.
    ///
    /// # Errors
    /// When a record is malformed. The records before it were visited.
    pub fn visit_keys(&self, mut visit: impl FnMut(Offset, Option<&[u8]>)) -> Result<(), BatchError> {
        if self.header.is_kafka {
            return Ok(self.kafka_records()?.visit(|_, record| {
                visit(self.header.base_offset.plus(record.offset_delta.into()), record.key);
                Ok(())
            })?);
        }
        let plain = self.plain()?;
        let mut walk = records::Walk::new(self.header);
        while let Some(parts) = walk.step(&plain)? {
            visit(self.header.base_offset.plus(u64::from(parts.offset_delta)), parts.key);
        }
        Ok(())
    }

    /// The records, in offset order. Their keys, values and headers share the memory of the batch, or the buffer into
    /// which the whole batch was decompressed.
    pub fn records(&self) -> Records {
        Records::new(self.header, self.plain())
    }
}
