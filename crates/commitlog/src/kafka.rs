//! Kafka's record batches (magic 2), which a log stores as their producers sent them.
//!
//! ```text
//! on the wire   base offset 8 | length 4 | leader epoch 4 | magic 1 | section
//! in a log      our header, 72 bytes, with flag 7                   | section
//! section       CRC-32C 4 | head 40 | records, compressed as the head says
//! ```
//!
//! So a Kafka consumer gets the producer's bytes and checksum, and nothing is decompressed for it. All other readers
//! get the same records in our own encoding. `docs/log-format.md` has the layout.

mod compression;
mod error;
mod head;
mod record;
#[cfg(test)]
mod tests;
mod wire_batch;
mod writer;

pub use error::KafkaBatchError;
pub use head::{KafkaHead, KafkaProducer, NO_TIME};
pub use record::{KafkaRecord, KafkaRecords};
pub use wire_batch::{KafkaBatch, PREFIX_BYTES};
pub use writer::KafkaWriter;
