//! Writes FlatBuffers from front to back, straight into the transport's buffer. The usual builders work from back to
//! front in a buffer of their own, which would copy each value once more.
//!
//! Each table, vector and string is a block whose size is a multiple of 8. So all fields are aligned, and the size of
//! a block does not depend on its position. The block of a table is its vtable, the table, and then the blocks that
//! its fields point to.

use bytes::BufMut;

/// The size of the widest number.
const ALIGNMENT: usize = 8;
/// The size of an offset, and of the length of a vector.
const OFFSET_BYTES: usize = 4;

/// A field of a table.
#[derive(Clone, Copy)]
pub enum Field<'a> {
    /// Not written. A reader takes the default.
    Absent,
    /// A number of at most 4 bytes, or a `bool`.
    Narrow(u32),
    /// A number of 8 bytes.
    Wide(u64),
    /// A `string` or a `[ubyte]`.
    Bytes(&'a [u8]),
    /// A table.
    Table(&'a dyn Encode),
    /// A vector of tables.
    Tables(&'a dyn EncodeList),
}

/// A message that can be written as a table.
pub trait Encode {
    /// Calls `take` once, with the fields in the order of the schema. Each call must give the same fields.
    fn with_fields(&self, take: &mut dyn FnMut(&[Field<'_>]));
}

/// A list that can be written as a vector of tables.
pub trait EncodeList {
    /// Calls `take` with the fields of each table. Each call must give the same tables in the same order.
    fn for_each_table(&self, take: &mut dyn FnMut(&[Field<'_>]));
}

impl<const N: usize> Encode for [Field<'_>; N] {
    fn with_fields(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        take(self);
    }
}

/// Writes a message of less than 2 GiB, which is the limit of the format.
pub fn encode(message: &impl Encode, into: &mut impl BufMut) {
    message.with_fields(&mut |fields| {
        put_u32(ALIGNMENT + vtable_room(fields), into);
        into.put_bytes(0, ALIGNMENT - OFFSET_BYTES);
        put_table(fields, into);
    });
}

impl<'a> Field<'a> {
    /// An `int` or an enum. The default, 0, is left out.
    pub fn int(number: i32) -> Self {
        if number == 0 { Self::Absent } else { Self::Narrow(number.cast_unsigned()) }
    }

    /// A `long`. The default, 0, is left out.
    pub fn long(number: i64) -> Self {
        if number == 0 { Self::Absent } else { Self::Wide(number.cast_unsigned()) }
    }

    /// A `string` or a `[ubyte]`. An empty one is left out.
    pub fn bytes<T: AsRef<[u8]> + ?Sized>(bytes: &'a T) -> Self {
        if bytes.as_ref().is_empty() { Self::Absent } else { Self::Bytes(bytes.as_ref()) }
    }

    /// What the field takes in its table.
    fn inline_bytes(&self) -> usize {
        match self {
            Self::Absent => 0,
            Self::Wide(_) => 8,
            Self::Narrow(_) | Self::Bytes(_) | Self::Table(_) | Self::Tables(_) => 4,
        }
    }

    /// The size of the block that the field points to.
    fn block_bytes(&self) -> usize {
        let mut bytes = 0;
        match self {
            Self::Absent | Self::Narrow(_) | Self::Wide(_) => {}
            // A string ends with a zero byte.
            Self::Bytes(content) => bytes = OFFSET_BYTES + content.len() + 1,
            Self::Table(table) => table.with_fields(&mut |fields| bytes = table_block_bytes(fields)),
            Self::Tables(list) => {
                bytes = OFFSET_BYTES;
                list.for_each_table(&mut |fields| bytes += OFFSET_BYTES + table_block_bytes(fields));
            }
        }
        bytes.next_multiple_of(ALIGNMENT)
    }

    fn put_block(&self, into: &mut impl BufMut) {
        match self {
            Self::Absent | Self::Narrow(_) | Self::Wide(_) => {}
            Self::Bytes(content) => {
                put_u32(content.len(), into);
                into.put_slice(content);
                into.put_bytes(0, self.block_bytes() - OFFSET_BYTES - content.len());
            }
            Self::Table(table) => table.with_fields(&mut |fields| put_table(fields, into)),
            Self::Tables(list) => put_list(*list, into),
        }
    }
}

fn vtable_bytes(fields: &[Field<'_>]) -> usize {
    4 + 2 * fields.len()
}

/// The vtable with its padding. The table after it begins with an offset, and its wide numbers follow that.
fn vtable_room(fields: &[Field<'_>]) -> usize {
    (vtable_bytes(fields) + OFFSET_BYTES).next_multiple_of(ALIGNMENT) - OFFSET_BYTES
}

fn table_bytes(fields: &[Field<'_>]) -> usize {
    OFFSET_BYTES + fields.iter().map(Field::inline_bytes).sum::<usize>()
}

fn table_block_bytes(fields: &[Field<'_>]) -> usize {
    let own_bytes = (vtable_room(fields) + table_bytes(fields)).next_multiple_of(ALIGNMENT);
    own_bytes + fields.iter().map(Field::block_bytes).sum::<usize>()
}

/// Writes a vtable. In its table, the wide numbers come before all other fields.
fn put_vtable(fields: &[Field<'_>], into: &mut impl BufMut) {
    put_u16(vtable_bytes(fields), into);
    put_u16(table_bytes(fields), into);
    let wide_count = fields.iter().filter(|field| matches!(field, Field::Wide(_))).count();
    let (mut next_wide, mut next_narrow) = (OFFSET_BYTES, OFFSET_BYTES + 8 * wide_count);
    for field in fields {
        let next = if matches!(field, Field::Wide(_)) { &mut next_wide } else { &mut next_narrow };
        put_u16(if matches!(field, Field::Absent) { 0 } else { *next }, into);
        *next += field.inline_bytes();
    }
    into.put_bytes(0, vtable_room(fields) - vtable_bytes(fields));
}

fn put_table(fields: &[Field<'_>], into: &mut impl BufMut) {
    put_vtable(fields, into);
    // Positions count from the start of the block.
    let start = vtable_room(fields);
    let padded_end = (start + table_bytes(fields)).next_multiple_of(ALIGNMENT);
    put_u32(start, into);
    let mut at = start + OFFSET_BYTES;
    for field in fields {
        if let Field::Wide(number) = field {
            into.put_u64_le(*number);
            at += field.inline_bytes();
        }
    }
    let mut next_block = padded_end;
    for field in fields {
        match field {
            Field::Absent | Field::Wide(_) => continue,
            Field::Narrow(number) => into.put_u32_le(*number),
            Field::Bytes(_) | Field::Tables(_) => put_u32(next_block - at, into),
            Field::Table(table) => table.with_fields(&mut |inner| put_u32(next_block + vtable_room(inner) - at, into)),
        }
        at += field.inline_bytes();
        next_block += field.block_bytes();
    }
    into.put_bytes(0, padded_end - at);
    fields.iter().for_each(|field| field.put_block(into));
}

fn put_list(list: &dyn EncodeList, into: &mut impl BufMut) {
    let mut count = 0;
    list.for_each_table(&mut |_| count += 1);
    put_u32(count, into);
    let padded_end = (OFFSET_BYTES + count * OFFSET_BYTES).next_multiple_of(ALIGNMENT);
    let (mut at, mut next_block) = (OFFSET_BYTES, padded_end);
    list.for_each_table(&mut |fields| {
        put_u32(next_block + vtable_room(fields) - at, into);
        at += OFFSET_BYTES;
        next_block += table_block_bytes(fields);
    });
    into.put_bytes(0, padded_end - at);
    list.for_each_table(&mut |fields| put_table(fields, into));
}

#[expect(clippy::cast_possible_truncation, reason = "the transport sends no message of 4 GiB")]
fn put_u32(number: usize, into: &mut impl BufMut) {
    into.put_u32_le(number as u32);
}

#[expect(clippy::cast_possible_truncation, reason = "a table has a dozen fields")]
fn put_u16(number: usize, into: &mut impl BufMut) {
    into.put_u16_le(number as u16);
}
