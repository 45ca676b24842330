//! Finds the schemas for which a short value or row can take long.

use super::{Avro, Field, Shape, TypeId};

/// The most items that one byte of a value may stand for.
const ITEMS_PER_BYTE_MAX: usize = 24;
/// The most fields, defaults and branches that one object of a row may stand for.
const ITEMS_PER_OBJECT_MAX: usize = 2000;
/// A measure that still grows after so many passes over the types counts as unbounded.
const PASSES_MAX: usize = 32;

impl Avro {
    /// Whether a few bytes can stand for very many items, because nulls and records take no bytes of their own.
    pub(crate) fn is_costly(&self) -> bool {
        let is_empty = |id: TypeId| matches!(self.types[id].shape, Shape::Null | Shape::Fixed(0));
        self.exceeds(ITEMS_PER_BYTE_MAX, |shape, known| match shape {
            Shape::Array(item) if is_empty(*item) => usize::MAX,
            Shape::Record(record) => {
                let empty = record.fields.iter().filter(|field| is_empty(field.type_id)).count();
                let inner = record.fields.iter().map(|field| known[field.type_id]).max().unwrap_or(0);
                if empty == record.fields.len() { usize::MAX } else { 1 + empty + inner }
            }
            _ => 0,
        })
    }

    /// Whether defaults can make a short row very large, or unions can make the encoder try it very often.
    pub(crate) fn is_costly_to_encode(&self) -> bool {
        let takes_objects = |id: &&TypeId| matches!(self.types[**id].shape, Shape::Record(_) | Shape::Map(_));
        self.exceeds(ITEMS_PER_OBJECT_MAX, |shape, known| match shape {
            Shape::Array(inner) | Shape::Map(inner) => known[*inner].max(1),
            Shape::Fixed(size) => usize::try_from(size / 16).unwrap_or(usize::MAX),
            Shape::Union(branches) => {
                let tried: usize = branches.iter().filter(takes_objects).map(|id| known[*id]).sum();
                branches.iter().map(|id| known[*id]).fold(tried.max(8 * branches.len()), usize::max)
            }
            Shape::Record(record) => {
                let filled = |field: &Field| {
                    let default = field.default.as_deref().unwrap_or_default();
                    1 + default.len() / 8 + default.matches('{').count() * known[field.type_id]
                };
                let own = record.fields.iter().map(filled).sum();
                record.fields.iter().map(|field| known[field.type_id]).fold(own, usize::max)
            }
            _ => 0,
        })
    }

    /// Measures each type by the measures of the others, until none changes. Types can contain themselves.
    fn exceeds(&self, limit: usize, measure: impl Fn(&Shape, &[usize]) -> usize) -> bool {
        let mut known = vec![0; self.types.len()];
        for _ in 0..PASSES_MAX {
            let before = known.clone();
            for (id, own) in self.types.iter().enumerate() {
                known[id] = measure(&own.shape, &known);
                if known[id] > limit {
                    return true;
                }
            }
            if known == before {
                return false;
            }
        }
        true
    }
}
