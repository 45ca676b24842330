//! `uniqueItems` in linear time. The hash of `jsonschema` ignores how arrays are nested, and rounds large integers.

use std::collections::HashSet;
use std::hash::{Hash, Hasher};

use jsonschema::json::{Array as _, Json, Node as _, cmp, unique};
use jsonschema::{Keyword, ValidationError};
use serde_json::Value;

/// `jsonschema` compares so few items in pairs, without a hash.
const PAIRED_ITEMS_MAX: usize = 15;

/// The keyword, with its value in the schema.
pub(super) struct UniqueItems(pub(super) bool);

impl<'i, F: Json> Keyword<'i, F> for UniqueItems {
    fn validate(&self, value: F::Node<'i>) -> Result<(), ValidationError<'i>> {
        if !<Self as Keyword<'i, F>>::is_valid(self, value) {
            return Err(ValidationError::custom("the value has non-unique elements"));
        }
        Ok(())
    }

    fn is_valid(&self, value: F::Node<'i>) -> bool {
        match value.as_array().filter(|_| self.0) {
            None => true,
            Some(items) if items.len() <= PAIRED_ITEMS_MAX => items.is_unique(),
            Some(_) => Value::as_array(&value.to_value()).is_none_or(|items| are_unique(items)),
        }
    }
}

pub(super) fn are_unique(items: &[Value]) -> bool {
    let hashes_well = |item: &Value| item.is_string() || item.as_f64().is_some_and(|number| number.abs() < 1e15);
    if items.len() <= PAIRED_ITEMS_MAX || items.iter().all(hashes_well) {
        return unique::is_unique(items);
    }
    let mut seen = HashSet::with_capacity(items.len());
    items.iter().all(|item| seen.insert(Item(item)))
}

struct Item<'a>(&'a Value);

impl PartialEq for Item<'_> {
    fn eq(&self, other: &Self) -> bool {
        cmp::equal(self.0, other.0)
    }
}

impl Eq for Item<'_> {}

impl Hash for Item<'_> {
    #[allow(clippy::cast_possible_truncation, reason = "the number is whole, and within the range")]
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self.0).hash(state);
        match self.0 {
            Value::Null => {}
            Value::Bool(flag) => flag.hash(state),
            Value::String(text) => text.hash(state),
            Value::Number(number) => {
                // `1` and `1.0` are the same item.
                let float = number.as_f64().unwrap_or_default();
                let whole = (float.fract() == 0.0 && float.abs() < 1e30).then_some(float as i128);
                number.as_i128().or(whole).ok_or(float.to_bits()).hash(state);
            }
            Value::Array(items) => {
                items.len().hash(state);
                for item in items {
                    Item(item).hash(state);
                }
            }
            // The members are sorted by name.
            Value::Object(members) => {
                members.len().hash(state);
                for (name, inner) in members {
                    (name, Item(inner)).hash(state);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn only_equal_items_share_a_hash() {
        let state = RandomState::new();
        let hash = |text: &str| state.hash_one(Item(&serde_json::from_str(text).unwrap()));
        assert_ne!(hash("[[],[]]"), hash("[[[]]]"));
        assert_ne!(hash("18446744073709551614"), hash("18446744073709551615"));
        assert_eq!(hash(r#"{"a":1,"b":0}"#), hash(r#"{"b":-0.0,"a":1.0}"#));
    }
}
