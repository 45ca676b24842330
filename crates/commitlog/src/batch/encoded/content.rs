//! One view of a message, whichever way a client has encoded it.

use std::time::Duration;

use liftbridge_types::{Message, Offset, Timestamp, time_to_live};

use crate::batch::records::Walk;
use crate::batch::{Batch, BatchError};
use crate::kafka::KafkaRecord;
use crate::record::RecordParts;

/// The key, the value and the headers of a message.
#[derive(Clone, Copy, Debug)]
pub struct Content<'a> {
    pub(super) encoding: Encoding<'a>,
    pub(super) payload_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding<'a> {
    Single(&'a Message),
    Native(&'a RecordParts<'a>),
    Kafka(&'a KafkaRecord<'a>),
}

impl<'a> From<&'a Message> for Content<'a> {
    #[inline]
    fn from(message: &'a Message) -> Self {
        Self { encoding: Encoding::Single(message), payload_bytes: message.payload_bytes() }
    }
}

impl<'a> Content<'a> {
    /// The key.
    pub fn key(self) -> Option<&'a [u8]> {
        match self.encoding {
            Encoding::Single(message) => message.key.as_deref(),
            Encoding::Native(record) => record.key,
            Encoding::Kafka(record) => record.key,
        }
    }

    /// The value. Kafka's null is empty.
    pub fn value(self) -> &'a [u8] {
        match self.encoding {
            Encoding::Single(message) => &message.value,
            Encoding::Native(record) => record.value,
            Encoding::Kafka(record) => record.value.unwrap_or_default(),
        }
    }

    /// Whether it has any header.
    #[inline]
    pub fn has_headers(self) -> bool {
        match self.encoding {
            Encoding::Single(message) => !message.headers.is_empty(),
            Encoding::Native(record) => record.has_headers(),
            Encoding::Kafka(record) => record.headers().next().is_some(),
        }
    }

    /// Its time to live, if it has a valid one. In a Kafka record, that header has no meaning.
    pub fn time_to_live(self) -> Option<Duration> {
        match self.encoding {
            Encoding::Single(message) => time_to_live(message.header_pairs()).ok()?,
            Encoding::Native(record) => time_to_live(record.headers()).ok()?,
            Encoding::Kafka(_) => None,
        }
    }

    /// The value of the first header with this name. Kafka's null is empty.
    pub fn header(self, name: &[u8]) -> Option<&'a [u8]> {
        let named = |(found, value): (&[u8], &'a [u8])| (found == name).then_some(value);
        match self.encoding {
            Encoding::Single(message) => message.header_pairs().find_map(named),
            Encoding::Native(record) => record.headers().find_map(named),
            Encoding::Kafka(record) => record.headers().find_map(|(it, value)| named((it, value.unwrap_or_default()))),
        }
    }

    /// The same for the last header with this name, which is the one that Kafka's deserializers read.
    #[inline]
    pub fn last_header(self, name: &[u8]) -> Option<&'a [u8]> {
        let named = |(found, value): (&[u8], &'a [u8])| (found == name).then_some(value);
        match self.encoding {
            Encoding::Single(message) => message.header_pairs().filter_map(named).last(),
            Encoding::Native(record) => record.headers().filter_map(named).last(),
            Encoding::Kafka(record) => {
                record.headers().filter_map(|(it, value)| named((it, value.unwrap_or_default()))).last()
            }
        }
    }

    /// Whether it has no value: Kafka's consumers get null for it.
    #[inline]
    pub fn is_tombstone(self) -> bool {
        match self.encoding {
            Encoding::Kafka(record) => record.value.is_none(),
            _ if !self.value().is_empty() => false,
            Encoding::Single(message) => crate::empty_means_null(message.key.is_some(), message.header_pairs()),
            Encoding::Native(record) => crate::empty_means_null(record.key.is_some(), record.headers()),
        }
    }

    /// The bytes of the key, the value and the headers.
    #[inline]
    pub fn payload_bytes(self) -> usize {
        self.payload_bytes
    }
}

impl Batch {
    /// Calls `visit` with the offset, the time in the log and the content of every record, in offset order. A Kafka
    /// section is not converted, so its headers have the names that their producer gave them.
    ///
    /// # Errors
    /// When a record is malformed. The records before it were visited.
    pub fn visit_contents(&self, mut visit: impl FnMut(Offset, Timestamp, Content<'_>)) -> Result<(), BatchError> {
        if self.header.is_kafka {
            return Ok(self.kafka_records()?.visit(|_, record| {
                let offset = self.header.base_offset.plus(record.offset_delta.into());
                let nanos = self.header.append_time.as_nanos().saturating_add(record.offset_delta.into());
                let content = Content { encoding: Encoding::Kafka(&record), payload_bytes: record.payload_bytes() };
                visit(offset, Timestamp::from_nanos(nanos), content);
                Ok(())
            })?);
        }
        let plain = self.plain()?;
        let mut walk = Walk::new(self.header);
        while let Some(record) = walk.step(&plain)? {
            let (offset, time) = walk.place(&record);
            visit(offset, time, Content { encoding: Encoding::Native(&record), payload_bytes: record.payload_bytes() });
        }
        Ok(())
    }
}
