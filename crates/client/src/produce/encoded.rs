//! A batch from the moment in which it leaves its line until its outcome is known.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_commitlog::{BatchBuilder, OpenBatch, RecordView};
use liftbridge_types::{Compression, Header, Stamp, message_id};
use tokio::time::Instant;

use crate::error::PublishError;
use crate::idempotence::Sequencer;
use crate::produce::ack::{Fate, Outcome};
use crate::produce::line::Batch;
use crate::produce::sender::BatchTry;

thread_local! {
    /// Compresses the batches of all partitions. A compressor is expensive to make, and may take megabytes.
    static COMPRESSOR: RefCell<BatchBuilder> = RefCell::default();
}

/// A batch that takes no more messages. It is encoded at its first try, because its header has its stamp.
pub(super) struct Encoded {
    /// The messages before the first try, and the batch after it.
    records: Option<BatchBuilder>,
    bytes: Bytes,
    pub(super) count: u32,
    /// The stamp of its last try, if it is idempotent.
    pub(super) stamp: Option<Stamp>,
    /// Whether it is part of a transaction. All its tries have the same stamp then.
    pub(super) is_transactional: bool,
    pub(super) fate: Arc<Fate>,
    /// What its outcome gives back to the producer's memory. Of the parts of a batch only the last one has this.
    pub(super) held_bytes: Option<usize>,
    /// When it got its first message.
    pub(super) began_at: Instant,
    /// Why it may be stored already, if it was sent again after that.
    pub(super) doubt: Option<PublishError>,
}

impl Encoded {
    pub(super) fn new(Batch { mut records, fate, held_bytes, began_at, transaction }: Batch) -> Self {
        records.set_transactional(transaction.is_some());
        let (count, held_bytes) = (records.record_count(), Some(held_bytes));
        Self {
            records: Some(records),
            bytes: Bytes::new(),
            count,
            stamp: transaction,
            is_transactional: transaction.is_some(),
            fate,
            held_bytes,
            began_at,
            doubt: None,
        }
    }

    /// The batch and the stamp for the next try. Call this in the order in which the batches are sent.
    pub(super) fn next_try(mut self, sequencer: Option<&Sequencer>, compression: Compression) -> BatchTry<Self> {
        // A batch that was encoded without a stamp stays without one.
        if let Some(sequencer) = sequencer.filter(|_| self.records.is_some() || self.stamp.is_some()) {
            self.stamp = Some(sequencer.stamp(self.stamp.map(|last| last.sequence), self.count));
        }
        if let Some(records) = self.records.take() {
            self.bytes = encode(records, self.stamp, compression);
        }
        BatchTry { bytes: self.bytes.clone(), stamp: self.stamp, kept: self }
    }

    /// Whether all its messages have ids. Only after the first try.
    pub(super) fn has_ids(&self) -> bool {
        self.open().records().all(|record| matches!(message_id(record.headers()), Ok(Some(_))))
    }

    /// Makes a batch of each message, with the sequence that it has. Only after the first try.
    pub(super) fn split(self) -> Vec<Self> {
        let open = self.open();
        let part = |(index, record): (u32, RecordView<'_>)| {
            let stamp = self.stamp.map(|first| first.plus(index));
            let bytes = encode(builder_of(&open, [record]), stamp, Compression::NONE);
            let (held_bytes, doubt) = (self.held_bytes.filter(|_| index + 1 == self.count), self.doubt.clone());
            Self { records: None, bytes, count: 1, stamp, fate: Arc::default(), held_bytes, doubt, ..self }
        };
        let parts: Vec<Self> = (0..).zip(open.records()).map(part).collect();
        self.fate.resolve(Outcome::Split(parts.iter().map(|part| Arc::clone(&part.fate)).collect()));
        parts
    }

    /// Makes the next tries go without a stamp. Only after the first try.
    pub(super) fn remove_stamp(&mut self) {
        let open = self.open();
        (self.bytes, self.stamp) = (encode(builder_of(&open, open.records()), None, Compression::NONE), None);
    }

    fn open(&self) -> OpenBatch {
        OpenBatch::parse(&self.bytes).expect("this process has encoded it")
    }
}

fn builder_of<'a>(batch: &OpenBatch, records: impl IntoIterator<Item = RecordView<'a>>) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    for record in records {
        let header = |(name, value)| Header { name: batch.share(name), value: batch.share(value) };
        let headers: Vec<Header> = record.headers().map(header).collect();
        builder.push(record.key(), record.value(), &headers).expect("a batch has taken these records before");
    }
    builder
}

fn encode(mut records: BatchBuilder, stamp: Option<Stamp>, compression: Compression) -> Bytes {
    records.stamp_with(stamp.map(Into::into));
    let bytes = match compression {
        Compression::NONE => records.encode(),
        compression => COMPRESSOR.with_borrow_mut(|compressor| {
            compressor.append(&mut records).expect("the compressor is empty");
            compressor.compress_with(compression);
            compressor.encode()
        }),
    };
    bytes.expect("a batch has at least one message")
}
