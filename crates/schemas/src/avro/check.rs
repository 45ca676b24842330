//! Checks Avro's bytes without allocating.

use super::{Avro, Shape, TypeId};
use crate::input::{Input, Items};
use crate::mismatch::Mismatch;

impl Avro {
    /// Checks that the bytes are exactly one value.
    pub(crate) fn check(&self, value: &[u8]) -> Result<(), Mismatch> {
        let mut input = Input(value);
        self.pass(self.root, &mut input, &mut Items::default(), 0)?;
        match input.0.len() {
            0 => Ok(()),
            count => Err(Mismatch::new(format_args!("{count} bytes are left after the last field"))),
        }
    }

    /// Reads past one value of the type `id`.
    fn pass(&self, id: TypeId, input: &mut Input<'_>, items: &mut Items, depth: usize) -> Result<(), Mismatch> {
        items.count(depth)?;
        match &self.types[id].shape {
            Shape::Null => Ok(()),
            Shape::Boolean => boolean(input).map(drop),
            Shape::Int => int(input).map(drop),
            Shape::Long => input.zigzag().map(drop),
            Shape::Float => input.take(4).map(drop),
            Shape::Double => input.take(8).map(drop),
            Shape::Bytes => bytes(input).map(drop),
            Shape::String => length(input).and_then(|count| input.skip_text(count)),
            Shape::Fixed(size) => input.take(*size).map(drop),
            Shape::Enum(symbols) => choice(input, &symbols.names, "symbol").map(drop),
            Shape::Union(branches) => self.pass(*choice(input, branches, "branch")?, input, items, depth),
            Shape::Array(item) => blocks(input, |input, index| {
                self.pass(*item, input, items, depth + 1).map_err(|mismatch| mismatch.within(index))
            }),
            Shape::Map(value) => blocks(input, |input, index| {
                string(input)
                    .and_then(|_| self.pass(*value, input, items, depth + 1))
                    .map_err(|mismatch| mismatch.within(index))
            }),
            Shape::Record(record) => record.fields.iter().try_for_each(|field| {
                self.pass(field.type_id, input, items, depth + 1).map_err(|mismatch| mismatch.within(&field.name))
            }),
        }
    }
}

#[inline]
pub(super) fn boolean(input: &mut Input<'_>) -> Result<bool, Mismatch> {
    match input.array()? {
        [byte @ (0 | 1)] => Ok(byte == 1),
        _ => Err(Mismatch::expected("a boolean", "another byte")),
    }
}

#[inline]
pub(super) fn int(input: &mut Input<'_>) -> Result<i32, Mismatch> {
    input.zigzag()?.try_into().map_err(|_| Mismatch::expected("an int", "a larger number"))
}

#[inline]
fn length(input: &mut Input<'_>) -> Result<u64, Mismatch> {
    input.zigzag()?.try_into().map_err(|_| Mismatch::new("a length is negative"))
}

#[inline]
pub(super) fn bytes<'a>(input: &mut Input<'a>) -> Result<&'a [u8], Mismatch> {
    length(input).and_then(|count| input.take(count))
}

pub(super) fn string<'a>(input: &mut Input<'a>) -> Result<&'a str, Mismatch> {
    length(input).and_then(|count| input.text(count))
}

#[inline]
pub(super) fn choice<'a, T>(input: &mut Input<'_>, all: &'a [T], what: &str) -> Result<&'a T, Mismatch> {
    let chosen = usize::try_from(input.zigzag()?).ok().and_then(|position| all.get(position));
    chosen.ok_or_else(|| Mismatch::new(format_args!("the schema has no such {what}")))
}

/// Reads the items of an array or a map. `item` must bound their number.
pub(super) fn blocks<'a>(
    input: &mut Input<'a>,
    mut item: impl FnMut(&mut Input<'a>, u64) -> Result<(), Mismatch>,
) -> Result<(), Mismatch> {
    let mut first = 0_u64;
    loop {
        let count = input.zigzag()?;
        if count == 0 {
            return Ok(());
        }
        // Readers skip a block by its size, so they would disagree about a wrong one.
        let size = if count < 0 { Some(length(input)?) } else { None };
        let before = input.0.len();
        let end = first.saturating_add(count.unsigned_abs());
        (first..end).try_for_each(|index| item(input, index))?;
        if size.is_some_and(|size| size != (before - input.0.len()) as u64) {
            return Err(Mismatch::new("a block of items has another size than it says"));
        }
        first = end;
    }
}
