//! Collects the bytes of a message. Large record batches are not copied.

use bytes::Bytes;

use crate::field::Field;
use crate::form::Form;
use crate::reader::TEXT_BYTES_MAX;

/// Fewer bytes than this are copied, because a slice of their own in a write would cost more.
const SHARED_BYTES_MIN: usize = 2048;

/// A message that is being written.
#[derive(Debug)]
pub struct Writer {
    chunks: Vec<Bytes>,
    /// The bytes after the chunks.
    open: Vec<u8>,
    pub(crate) form: Form,
}

impl Writer {
    pub(crate) fn new(form: Form) -> Self {
        Self { chunks: Vec::new(), open: Vec::with_capacity(128), form }
    }

    /// The version of the message.
    pub fn version(&self) -> i16 {
        self.form.version
    }

    /// Ends a struct.
    pub fn put_no_tagged_fields(&mut self) {
        self.put_tagged_fields(&[]);
    }

    /// Ends a struct with the fields that are set. [`Self::tagged`] encodes them, and their tags must rise.
    pub fn put_tagged_fields(&mut self, fields: &[Option<Vec<u8>>]) {
        if self.form.is_flexible {
            self.put_varint(fields.iter().flatten().count());
            fields.iter().flatten().for_each(|field| self.put(field));
        }
    }

    /// The bytes of a tagged field of this message.
    pub fn tagged(&self, tag: usize, value: &impl Field) -> Vec<u8> {
        let (mut field, value) = (Self::new(self.form), value.encode(self.form));
        field.put_varint(tag);
        field.put_varint(value.len());
        field.put(&value);
        field.open
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.open.extend_from_slice(bytes);
    }

    pub(crate) fn put_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            return self.put(bytes);
        }
        self.chunks.extend([std::mem::take(&mut self.open).into(), bytes.clone()]);
    }

    /// The length of bytes or of an array. `None` = null.
    pub(crate) fn put_length(&mut self, length: Option<usize>) {
        if !self.form.is_flexible {
            return self.put(&length.map_or(-1, |length| i32::try_from(length).unwrap_or(i32::MAX)).to_be_bytes());
        }
        self.put_varint(length.map_or(0, |length| length + 1));
    }

    fn put_varint(&mut self, mut rest: usize) {
        while rest >= 0x80 {
            self.open.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        self.open.push(rest.to_le_bytes()[0]);
    }

    /// A text that is too long is cut. Only an error that repeats a long name can be.
    pub(crate) fn put_text(&mut self, text: Option<&str>) {
        let text = text.map(|text| &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]);
        match self.form.is_flexible {
            true => self.put_length(text.map(str::len)),
            false => self.put(&text.map_or(-1, |text| i16::try_from(text.len()).unwrap_or(i16::MAX)).to_be_bytes()),
        }
        self.put(text.unwrap_or_default().as_bytes());
    }

    pub(crate) fn into_chunks(mut self) -> Vec<Bytes> {
        self.chunks.push(self.open.into());
        self.chunks
    }
}
