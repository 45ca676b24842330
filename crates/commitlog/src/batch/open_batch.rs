//! A batch whose records are read as slices. This costs a few nanoseconds for each record, because no record gets
//! memory of its own.

use bytes::Bytes;
use liftbridge_types::{Offset, Timestamp};

use super::records::{self, Walk};
use super::{Batch, BatchError, BatchHeader};
use crate::record::RecordParts;

/// A verified batch with uncompressed records.
#[derive(Clone, Debug)]
pub struct OpenBatch {
    header: BatchHeader,
    /// The records, at the position that they have in a batch.
    plain: Bytes,
}

impl OpenBatch {
    /// Verifies the batch at the start of `bytes` like [`Batch::parse`], and decompresses it.
    ///
    /// # Errors
    /// The first error found.
    pub fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        Batch::verify(bytes)?.open()
    }

    /// A batch whose records were checked elsewhere.
    pub(super) fn of_checked(header: BatchHeader, plain: Bytes) -> Self {
        Self { header, plain }
    }

    /// The header. Its length is that of the batch before decompression.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The records, in offset order.
    pub fn records(&self) -> RecordViews<'_> {
        RecordViews { walk: Walk::new(self.header), plain: &self.plain }
    }

    /// `slice` as bytes that keep the memory of the whole batch alive. It must be a key, a value, or a part of a header
    /// of this batch.
    pub fn share(&self, slice: &[u8]) -> Bytes {
        self.plain.slice_ref(slice)
    }
}

impl Batch {
    /// Decompresses the records and checks their structure.
    ///
    /// # Errors
    /// When the batch is encrypted, or holds something that no writer produces although the checksums match.
    pub fn open(&self) -> Result<OpenBatch, BatchError> {
        let plain = self.plain()?;
        records::check_structure(self.header(), &plain)?;
        Ok(OpenBatch { header: *self.header(), plain })
    }
}

impl<'a> IntoIterator for &'a OpenBatch {
    type Item = RecordView<'a>;
    type IntoIter = RecordViews<'a>;

    fn into_iter(self) -> RecordViews<'a> {
        self.records()
    }
}

/// The records of a batch as slices, in offset order.
#[derive(Clone, Debug)]
pub struct RecordViews<'a> {
    walk: Walk,
    plain: &'a [u8],
}

impl<'a> Iterator for RecordViews<'a> {
    type Item = RecordView<'a>;

    #[inline]
    fn next(&mut self) -> Option<RecordView<'a>> {
        // `Batch::open` has checked every record, so there are no errors here.
        let parts = self.walk.step(self.plain).ok().flatten()?;
        let (offset, time) = self.walk.place(&parts);
        Some(RecordView { offset, time, parts })
    }
}

/// A stored message whose fields are slices of its batch.
#[derive(Clone, Copy, Debug)]
pub struct RecordView<'a> {
    /// The offset of the record in the log.
    pub offset: Offset,
    /// The time when the log stored the record.
    pub time: Timestamp,
    parts: RecordParts<'a>,
}

impl<'a> RecordView<'a> {
    /// The key. A missing key differs from an empty one.
    pub fn key(&self) -> Option<&'a [u8]> {
        self.parts.key
    }

    /// The value.
    pub fn value(&self) -> &'a [u8] {
        self.parts.value
    }

    /// Names and values of the headers, in stored order.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone + use<'a> {
        self.parts.headers()
    }

    /// Bytes of the key, the value and the headers.
    pub fn payload_bytes(&self) -> usize {
        self.parts.payload_bytes()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{Compression, Header, LeaderEpoch};
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchBuilder, Watermarks};

    proptest! {
        #[test]
        fn slices_are_what_records_hold(
            messages in prop::collection::vec((prop::option::of(".{0,5}"), ".{0,300}", 0..3_usize), 1..20),
            packed: bool,
        ) {
            let mut builder = BatchBuilder::new();
            for (key, value, header_count) in &messages {
                let header = |number: usize| Header { name: format!("h{number}").into(), value: value.clone().into() };
                let headers: Vec<Header> = (0..*header_count).map(header).collect();
                builder.push(key.as_deref().map(str::as_bytes), value.as_bytes(), &headers).unwrap();
            }
            if packed {
                builder.compress_with("lz4".parse::<Compression>().unwrap());
            }
            let (_, bytes) =
                builder.seal(Offset::new(7), LeaderEpoch::new(1), Timestamp::from_nanos(5), Watermarks::default());
            let bytes = Bytes::copy_from_slice(bytes);
            let (batch, open) = (Batch::parse(&bytes).unwrap(), OpenBatch::parse(&bytes).unwrap());
            prop_assert_eq!(open.records().count(), messages.len());
            for (record, view) in batch.records().zip(&open) {
                let record = record.unwrap();
                prop_assert_eq!((record.offset, record.time), (view.offset, view.time));
                prop_assert_eq!(record.key.as_deref(), view.key());
                prop_assert_eq!(&record.value, &open.share(view.value()));
                let headers = record.headers.iter().map(|header| (&header.name[..], &header.value[..]));
                prop_assert!(headers.eq(view.headers()));
            }
        }
    }
}
