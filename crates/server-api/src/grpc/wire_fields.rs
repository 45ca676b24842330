//! Writes the fields of protobuf messages by hand, for messages that are written for every record. The generated code
//! would first make an object of each, with memory for every text.

use bytes::BufMut;

/// The wire type of texts, bytes and embedded messages.
pub(super) const DELIMITED: u8 = 2;

/// A field of a message. Empty and zero fields are left out, as in the generated code.
#[derive(Clone, Copy)]
pub(super) enum Field<'a> {
    Text(&'a [u8]),
    Number(i64),
}

impl Field<'_> {
    /// The number of bytes of the field, its tag included.
    #[inline]
    pub(super) fn bytes(self) -> usize {
        match self {
            Self::Text([]) | Self::Number(0) => 0,
            Self::Text(text) => 1 + varint_bytes(text.len() as u64) + text.len(),
            Self::Number(number) => 1 + varint_bytes(number.cast_unsigned()),
        }
    }

    #[inline]
    pub(super) fn put(self, tag: u8, into: &mut impl BufMut) {
        match self {
            Self::Text([]) | Self::Number(0) => {}
            Self::Text(text) => {
                put_tagged(tag, text.len() as u64, into);
                into.put_slice(text);
            }
            Self::Number(number) => put_tagged(tag, number.cast_unsigned(), into),
        }
    }
}

#[inline]
fn varint_bytes(number: u64) -> usize {
    let bits = u64::BITS - (number | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// Writes a tag and a number in one piece. For a text, the number is its length.
#[inline]
pub(super) fn put_tagged(tag: u8, mut number: u64, into: &mut impl BufMut) {
    let mut bytes = [tag; 11];
    let mut length = 1;
    for byte in &mut bytes[1..] {
        length += 1;
        let [lowest, ..] = number.to_le_bytes();
        number >>= 7;
        if number == 0 {
            *byte = lowest & 0x7f;
            break;
        }
        *byte = lowest | 0x80;
    }
    into.put_slice(bytes.get(..length).unwrap_or_default());
}
