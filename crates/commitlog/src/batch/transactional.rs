//! The forms in which readers and the archive get the batches of a transaction.

use liftbridge_types::Codec;

use super::{Batch, BatchError, BatchHeader, BatchRole, HEADER_BYTES};
use super::{kafka_epoch, kafka_offset, kafka_time};
use crate::kafka::{KafkaBatch, KafkaHead, KafkaProducer, KafkaWriter};

impl Batch {
    /// What it has to do with a transaction.
    #[inline]
    pub fn role(&self) -> BatchRole {
        BatchRole::of(&self.bytes)
    }

    /// The batch without its records. It covers the same offsets.
    #[must_use]
    pub fn emptied(&self) -> Self {
        self.header_alone(self.role())
    }

    pub(crate) fn header_alone(&self, role: BatchRole) -> Self {
        let mut bytes = vec![0; HEADER_BYTES];
        let header = BatchHeader {
            bytes: super::header::HEADER_BYTES_U32,
            record_count: 0,
            producer: self.header.producer.filter(|_| role != BatchRole::Plain),
            codec: Codec::None,
            is_encrypted: false,
            is_kafka: false,
            ..self.header
        };
        header.encode_into(&mut bytes, role);
        Self { header, bytes: bytes.into() }
    }

    /// The batch as if it had been written outside of a transaction, for readers that know none. The caller has made
    /// sure that its records are to be read. A marker becomes an empty batch.
    ///
    /// # Errors
    /// When the batch is encrypted, or its Kafka section is malformed.
    pub fn into_plain(self) -> Result<Self, BatchError> {
        let mut bytes = match self.role() {
            BatchRole::Plain => return Ok(self),
            BatchRole::Commit | BatchRole::Abort | BatchRole::Lost => return Ok(self.header_alone(BatchRole::Plain)),
            BatchRole::Transactional if self.header.is_encrypted => return Err(BatchError::Encrypted),
            BatchRole::Transactional if self.header.is_kafka => {
                let stored = self.kafka_section()?;
                let plain = stored.with_head(KafkaHead { is_transactional: false, ..*stored.head() });
                [&[0; HEADER_BYTES][..], plain.section()].concat()
            }
            BatchRole::Transactional => self.bytes.to_vec(),
        };
        self.header.encode_into(&mut bytes, BatchRole::Plain);
        Ok(Self { header: self.header, bytes: bytes.into() })
    }

    /// A marker as Kafka's control batch. `None` for other batches.
    pub(super) fn kafka_marker(&self) -> Option<KafkaBatch> {
        let stamp = self.header.producer.filter(|_| self.role().is_marker())?;
        let producer =
            KafkaProducer { id: stamp.id.cast_signed(), epoch: stamp.epoch.cast_signed(), base_sequence: -1 };
        let mut writer = KafkaWriter::default();
        writer.push_marker(self.role() == BatchRole::Commit, kafka_time(self.header.append_time));
        let head =
            KafkaHead { is_transactional: true, is_control: true, producer: Some(producer), ..KafkaHead::default() };
        Some(writer.finish(kafka_offset(self.header.base_offset), kafka_epoch(self.header.leader_epoch), head))
    }
}
