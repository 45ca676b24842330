//! Avro schemas as a table of types, which name each other by their positions.

mod check;
mod compatibility;
mod cost;
mod data_type;
mod decode;
mod defaults;
mod document;
mod encode;
mod logical;
mod parse;
mod spelling;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::logical::Logical;
use crate::language::Forms;

/// The position of a type in [`Avro::types`].
type TypeId = usize;

#[derive(Debug)]
pub(crate) struct Avro {
    types: Vec<Type>,
    /// How many of them, at the start, come from references.
    imported_count: usize,
    root: TypeId,
    /// For each branch of each union, whether its JSON is wrapped in its name.
    wrapped: BTreeMap<TypeId, Vec<bool>>,
    /// The schema with its members in a fixed order.
    text: String,
}

#[derive(Debug)]
struct Type {
    shape: Shape,
    /// The full name, or a word such as `int` or `array`. A union knows its branches by this.
    name: String,
    /// Full names.
    aliases: Vec<String>,
    logical: Option<Logical>,
    /// Whether `logical` comes from Debezium's name for the type.
    is_debeziums: bool,
}

#[derive(Debug)]
enum Shape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(u64),
    Enum(Symbols),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Record),
}

#[derive(Debug)]
struct Symbols {
    names: Vec<String>,
    positions: BTreeMap<String, usize>,
    has_default: bool,
}

#[derive(Debug, Default)]
struct Record {
    fields: Vec<Field>,
    positions: BTreeMap<String, usize>,
}

#[derive(Debug)]
struct Field {
    name: String,
    aliases: Vec<String>,
    type_id: TypeId,
    /// As JSON.
    default: Option<String>,
}

impl Avro {
    pub(crate) fn name(&self) -> &str {
        &self.types[self.root].name
    }

    pub(crate) fn forget_debeziums_names(&mut self) {
        for own in self.types.iter_mut().filter(|own| own.is_debeziums) {
            own.logical = None;
        }
        self.wrapped = decode::wrapped_branches(&self.types);
    }

    /// The order of a record's fields decides its bytes, so it always counts.
    pub(crate) fn forms(&self) -> Forms {
        Forms { stored: self.text.clone(), canonical: self.text.clone(), normalized: self.text.clone() }
    }
}
