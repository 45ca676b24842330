//! Reads FlatBuffers from bytes that cannot be trusted. Each offset is checked when it is followed.
//!
//! Many offsets can point to the same bytes, so a small message can describe a huge one. Each message therefore has a
//! budget that follows from its size. The depth needs no limit, because no table of the schema contains itself.

use std::cell::Cell;
use std::fmt;
use std::ops::Range;

use bytes::Bytes;

/// The most tables in one message. Each header is a table.
pub const TABLES_MAX: usize = 65_536;
/// The budget for each byte of a message. It allows a sender to store equal strings once, up to half of the content.
const BUDGET_PER_BYTE: usize = 2;
/// What a table costs of the budget. A table that is not shared takes at least 8 bytes of the message.
const TABLE_COST: usize = 8 * BUDGET_PER_BYTE;
/// The size of an offset, and of the length of a vector.
const OFFSET_BYTES: usize = 4;
/// A vtable begins with its own size and the size of its table.
const VTABLE_HEAD_BYTES: usize = 4;

/// Why bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// An offset or a length leads out of the message.
    Outside,
    /// The size of a vtable is odd or too small.
    Vtable,
    /// A string is not UTF-8.
    Text,
    /// There are more than [`TABLES_MAX`] tables.
    TooManyTables,
    /// Too many offsets point to the same bytes.
    Repeated,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Outside => write!(f, "an offset or a length leads out of the message"),
            Self::Vtable => write!(f, "a vtable has an invalid size"),
            Self::Text => write!(f, "a string is not UTF-8"),
            Self::TooManyTables => write!(f, "it has more than {TABLES_MAX} tables"),
            Self::Repeated => write!(f, "its offsets point to more than {BUDGET_PER_BYTE} times its own size"),
        }
    }
}

impl std::error::Error for Malformed {}

/// A message that can be read from a table.
pub trait Decode: Sized {
    /// Reads the fields.
    fn from_table(table: &Table<'_>) -> Result<Self, Malformed>;
}

/// Reads a message. Its byte vectors are slices of `bytes`.
pub fn decode<T: Decode>(bytes: &Bytes) -> Result<T, Malformed> {
    let budget = Cell::new(bytes.len().saturating_mul(BUDGET_PER_BYTE));
    let buffer = Buffer { bytes, budget, tables_left: Cell::new(TABLES_MAX) };
    T::from_table(&buffer.table(0)?)
}

/// A message, and how much of it may still be read.
#[derive(Debug)]
struct Buffer<'a> {
    bytes: &'a Bytes,
    budget: Cell<usize>,
    tables_left: Cell<usize>,
}

impl Buffer<'_> {
    fn array<const N: usize>(&self, at: usize) -> Result<[u8; N], Malformed> {
        self.bytes.get(at..).and_then(<[u8]>::first_chunk).copied().ok_or(Malformed::Outside)
    }

    /// The position that the offset at `at` points to.
    fn follow(&self, at: usize) -> Result<usize, Malformed> {
        at.checked_add(u32::from_le_bytes(self.array(at)?) as usize).ok_or(Malformed::Outside)
    }

    /// The `bytes` bytes from `start` on, if the message has them.
    fn range(&self, start: usize, bytes: usize) -> Result<Range<usize>, Malformed> {
        let end = start.checked_add(bytes).filter(|end| *end <= self.bytes.len()).ok_or(Malformed::Outside)?;
        Ok(start..end)
    }

    /// The elements of the vector that the offset at `at` points to.
    fn vector(&self, at: usize, element_bytes: usize) -> Result<Range<usize>, Malformed> {
        let start = self.follow(at)?;
        let count = u32::from_le_bytes(self.array(start)?) as usize;
        self.range(start + OFFSET_BYTES, count.saturating_mul(element_bytes))
    }

    /// The table that the offset at `at` points to.
    fn table(&self, at: usize) -> Result<Table<'_>, Malformed> {
        let start = self.follow(at)?;
        let distance = i32::from_le_bytes(self.array(start)?) as isize;
        let vtable = start.checked_sub_signed(distance).ok_or(Malformed::Outside)?;
        let vtable_bytes = usize::from(u16::from_le_bytes(self.array(vtable)?));
        if vtable_bytes < VTABLE_HEAD_BYTES || !vtable_bytes.is_multiple_of(2) {
            return Err(Malformed::Vtable);
        }
        let slots = self.range(vtable + VTABLE_HEAD_BYTES, vtable_bytes - VTABLE_HEAD_BYTES)?;
        let (slots, _) = self.bytes.get(slots).ok_or(Malformed::Outside)?.as_chunks();
        self.tables_left.set(self.tables_left.get().checked_sub(1).ok_or(Malformed::TooManyTables)?);
        self.spend(TABLE_COST)?;
        Ok(Table { buffer: self, start, slots })
    }

    fn spend(&self, cost: usize) -> Result<(), Malformed> {
        self.budget.set(self.budget.get().checked_sub(cost).ok_or(Malformed::Repeated)?);
        Ok(())
    }
}

/// A table of a message. A slot is the position of a field in the schema, counted from 0. Slots that are not read are
/// not checked, so a sender can have a newer schema.
#[derive(Debug)]
pub struct Table<'a> {
    buffer: &'a Buffer<'a>,
    start: usize,
    /// For each slot, how far its field is from `start`; 0 = absent.
    slots: &'a [[u8; 2]],
}

impl<'a> Table<'a> {
    fn position(&self, slot: usize) -> Option<usize> {
        let distance = u16::from_le_bytes(*self.slots.get(slot)?);
        (distance != 0).then(|| self.start + usize::from(distance))
    }

    /// The bytes of a number, lowest first.
    pub(super) fn scalar<const N: usize>(&self, slot: usize) -> Result<Option<[u8; N]>, Malformed> {
        self.position(slot).map(|at| self.buffer.array(at)).transpose()
    }

    /// An `int` or an enum; 0 if it is absent.
    pub fn int(&self, slot: usize) -> Result<i32, Malformed> {
        Ok(self.scalar(slot)?.map_or(0, i32::from_le_bytes))
    }

    /// A `long`; 0 if it is absent.
    pub fn long(&self, slot: usize) -> Result<i64, Malformed> {
        Ok(self.scalar(slot)?.map_or(0, i64::from_le_bytes))
    }

    fn slice(&self, slot: usize) -> Result<&'a [u8], Malformed> {
        let Some(at) = self.position(slot) else { return Ok(&[]) };
        let range = self.buffer.vector(at, 1)?;
        self.buffer.spend(range.len())?;
        self.buffer.bytes.get(range).ok_or(Malformed::Outside)
    }

    /// A `[ubyte]` that shares the memory of the message; empty if it is absent.
    pub fn bytes(&self, slot: usize) -> Result<Bytes, Malformed> {
        Ok(self.buffer.bytes.slice_ref(self.slice(slot)?))
    }

    /// A `string`; empty if it is absent.
    pub fn text(&self, slot: usize) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.slice(slot)?).map_err(|_| Malformed::Text)
    }

    /// A `string` that shares the memory of the message; empty if it is absent.
    pub fn text_bytes(&self, slot: usize) -> Result<Bytes, Malformed> {
        Ok(self.buffer.bytes.slice_ref(self.text(slot)?.as_bytes()))
    }

    /// A table within this one; `None` if it is absent.
    pub fn table(&self, slot: usize) -> Result<Option<Table<'a>>, Malformed> {
        self.position(slot).map(|at| self.buffer.table(at)).transpose()
    }

    /// A vector of tables, each read by `read`; empty if it is absent.
    pub fn tables<T, C: FromIterator<T>>(
        &self,
        slot: usize,
        read: impl Fn(&Table<'a>) -> Result<T, Malformed>,
    ) -> Result<C, Malformed> {
        let offsets = self.position(slot).map_or(Ok(0..0), |at| self.buffer.vector(at, OFFSET_BYTES))?;
        offsets.step_by(OFFSET_BYTES).map(|at| read(&self.buffer.table(at)?)).collect()
    }
}
