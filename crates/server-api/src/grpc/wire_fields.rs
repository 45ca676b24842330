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
    pub(super) fn bytes(self) -> usize {
        match self {
            Self::Text([]) | Self::Number(0) => 0,
            Self::Text(text) => 1 + varint_bytes(text.len() as u64) + text.len(),
            Self::Number(number) => 1 + varint_bytes(number.cast_unsigned()),
        }
    }

    pub(super) fn put(self, tag: u8, into: &mut impl BufMut) {
        match self {
            Self::Text([]) | Self::Number(0) => {}
            Self::Text(text) => {
                into.put_u8(tag);
                put_varint(text.len() as u64, into);
                into.put_slice(text);
            }
            Self::Number(number) => {
                into.put_u8(tag);
                put_varint(number.cast_unsigned(), into);
            }
        }
    }
}

fn varint_bytes(number: u64) -> usize {
    let bits = u64::BITS - (number | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

pub(super) fn put_varint(mut number: u64, into: &mut impl BufMut) {
    let mut bytes = [0; 10];
    let mut length = 0;
    for byte in &mut bytes {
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
