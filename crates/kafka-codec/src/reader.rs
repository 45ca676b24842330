//! Takes values from the front of a frame, and never reads beyond its end.

use bytes::{Buf as _, Bytes};
use thiserror::Error;

use crate::form::Form;

/// The most elements of all arrays of one message. An element can take one byte in a frame, and a hundred in memory.
const ELEMENTS_MAX: usize = 500_000;
/// The longest text. Kafka has the same limit in all versions.
pub(crate) const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Why bytes are no message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// A field reaches beyond the end.
    #[error("the message ends too early")]
    Truncated,
    /// A length is negative or too large.
    #[error("the message has an impossible length")]
    Length,
    /// A text is not UTF-8.
    #[error("the message has a text that is not UTF-8")]
    NotUtf8,
    /// The arrays are too long.
    #[error("the message has more than {ELEMENTS_MAX} elements")]
    TooManyElements,
    /// A response belongs to another request.
    #[error("the response is to another request")]
    Correlation,
}

/// The unread part of a message.
#[derive(Debug)]
pub struct Reader {
    rest: Bytes,
    pub(crate) form: Form,
    elements_left: usize,
}

impl Reader {
    /// A reader at the start of `bytes`.
    pub fn new(bytes: Bytes, form: Form) -> Self {
        Self { rest: bytes, form, elements_left: ELEMENTS_MAX }
    }

    /// The version of the message.
    pub fn version(&self) -> i16 {
        self.form.version
    }

    /// How many elements of arrays were read.
    pub fn element_count(&self) -> usize {
        ELEMENTS_MAX - self.elements_left
    }

    /// Skips the tagged fields at the end of a struct. They are all optional.
    ///
    /// # Errors
    /// When they are malformed.
    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        self.read_tagged_fields(&mut |_, _| Ok(()))
    }

    /// Calls `read` with the tag and the value of each tagged field.
    ///
    /// # Errors
    /// When they are malformed.
    pub fn read_tagged_fields(
        &mut self,
        read: &mut dyn FnMut(usize, &mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        for _ in 0..if self.form.is_flexible { self.varint()? } else { 0 } {
            let (tag, length) = (self.varint()?, self.varint()?);
            let mut value = Self { rest: self.take(length)?, ..*self };
            read(tag, &mut value)?;
            self.elements_left = value.elements_left;
        }
        Ok(())
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        if count <= self.rest.len() { Ok(self.rest.split_to(count)) } else { Err(DecodeError::Truncated) }
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let array = *self.rest.first_chunk().ok_or(DecodeError::Truncated)?;
        self.rest.advance(N);
        Ok(array)
    }

    /// The length of bytes or of an array. `None` = null.
    pub(crate) fn length(&mut self) -> Result<Option<usize>, DecodeError> {
        match self.form.is_flexible {
            true => Ok(self.varint()?.checked_sub(1)),
            false => nullable(i32::from_be_bytes(self.array()?)),
        }
    }

    pub(crate) fn text_length(&mut self) -> Result<Option<usize>, DecodeError> {
        let length =
            if self.form.is_flexible { self.length()? } else { nullable(i16::from_be_bytes(self.array()?).into())? };
        if length > Some(TEXT_BYTES_MAX) { Err(DecodeError::Length) } else { Ok(length) }
    }

    pub(crate) fn count_elements(&mut self, count: usize) -> Result<(), DecodeError> {
        self.elements_left = self.elements_left.checked_sub(count).ok_or(DecodeError::TooManyElements)?;
        Ok(())
    }

    fn varint(&mut self) -> Result<usize, DecodeError> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return usize::try_from(value).map_err(|_| DecodeError::Length);
            }
        }
        Err(DecodeError::Length)
    }
}

fn nullable(length: i32) -> Result<Option<usize>, DecodeError> {
    if length == -1 { Ok(None) } else { usize::try_from(length).map(Some).map_err(|_| DecodeError::Length) }
}
