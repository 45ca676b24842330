//! Reads the bytes of one value. Avro and Protobuf have the same varints.

use crate::limits::{DEPTH_MAX, ITEMS_MAX};
use crate::mismatch::Mismatch;

/// The bytes that are not read yet.
#[derive(Debug)]
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(crate) fn take(&mut self, count: u64) -> Result<&'a [u8], Mismatch> {
        let taken = usize::try_from(count).ok().and_then(|count| self.0.split_off(..count));
        taken.ok_or_else(too_short)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Mismatch> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(too_short)?;
        self.0 = rest;
        Ok(*bytes)
    }

    #[inline]
    pub(crate) fn text(&mut self, count: u64) -> Result<&'a str, Mismatch> {
        str::from_utf8(self.take(count)?).map_err(|_| Mismatch::new("the text is not UTF-8"))
    }

    /// Like [`Self::text`]. Short texts are mostly ASCII, which is faster to see.
    #[inline]
    pub(crate) fn skip_text(&mut self, count: u64) -> Result<(), Mismatch> {
        let bytes = self.take(count)?;
        if bytes.is_ascii() { Ok(()) } else { Input(bytes).text(count).map(drop) }
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, Mismatch> {
        let mut number = 0;
        for group in 0..10 {
            let [byte] = self.array()?;
            number |= u64::from(byte & 0x7f) << (7 * group);
            if byte < 0x80 && (group < 9 || byte < 2) {
                return Ok(number);
            }
        }
        Err(Mismatch::new("a number has more than 64 bits"))
    }

    #[inline]
    pub(crate) fn zigzag(&mut self) -> Result<i64, Mismatch> {
        let number = self.varint()?;
        Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }
}

fn too_short() -> Mismatch {
    Mismatch::new("the bytes end too early")
}

pub(crate) fn write_zigzag(number: i64, bytes: &mut Vec<u8>) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), bytes);
}

pub(crate) fn write_count(count: usize, bytes: &mut Vec<u8>) {
    write_zigzag(count.try_into().unwrap_or(i64::MAX), bytes);
}

/// Bounds the work for one value.
#[derive(Debug, Default)]
pub(crate) struct Items(u32);

impl Items {
    /// Counts an item that is nested so deep.
    #[inline]
    pub(crate) fn count(&mut self, depth: usize) -> Result<(), Mismatch> {
        self.0 = self.0.saturating_add(1);
        if self.are_too_many() {
            return Err(Mismatch::too_many_items());
        }
        if depth > DEPTH_MAX {
            return Err(Mismatch::too_deep());
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn are_too_many(&self) -> bool {
        self.0 > ITEMS_MAX
    }
}
