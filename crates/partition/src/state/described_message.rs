//! A stored message as the index of subjects sees it.

use std::borrow::Cow;

use liftbridge_commitlog::RecordView;
use liftbridge_subject_index::{IndexedMessage, RemovalHeaders, counted_bytes, header_block_bytes};
use liftbridge_types::{Offset, Timestamp};

pub(super) struct DescribedMessage<'a> {
    offset: Offset,
    time: Timestamp,
    /// A mirror or an import may have a key that is no text.
    subject: Cow<'a, str>,
    bytes: u32,
    asked: RemovalHeaders<'a>,
}

impl<'a> DescribedMessage<'a> {
    pub(super) fn of(record: RecordView<'a>) -> Self {
        let key = record.key().unwrap_or_default();
        let bytes = counted_bytes(key.len(), header_block_bytes(record.headers()), record.value().len());
        let asked = RemovalHeaders::of(record.headers());
        Self { offset: record.offset, time: record.time, subject: String::from_utf8_lossy(key), bytes, asked }
    }

    pub(super) fn message(&self) -> IndexedMessage<'_> {
        IndexedMessage {
            offset: self.offset,
            time: self.time,
            subject: &self.subject,
            bytes: self.bytes,
            is_rollup: self.asked.is_rollup(),
            time_to_live: self.asked.expires_after(),
        }
    }
}
