//! Measures of a parsed value.

use serde_json::Value;

/// The first node of a `BTreeMap` has room for 11 members.
const OBJECT_BYTES: usize = 640;

/// The items of an array, or the values of an object.
pub(super) fn children(value: &Value) -> impl Iterator<Item = &Value> {
    let members = value.as_object().into_iter().flat_map(|members| members.values());
    value.as_array().into_iter().flatten().chain(members)
}

/// The bytes of a string, or of the names of an object.
pub(super) fn text_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Object(members) => members.keys().map(String::len).sum(),
        _ => 0,
    }
}

/// The memory of a value without its children.
pub(super) fn own_bytes(value: &Value) -> usize {
    let has_members = value.as_object().is_some_and(|members| !members.is_empty());
    size_of::<Value>() + text_bytes(value) + if has_members { OBJECT_BYTES } else { 0 }
}

/// The memory of a copy.
pub(super) fn copy_bytes(value: &Value) -> usize {
    own_bytes(value) + children(value).map(copy_bytes).sum::<usize>()
}

/// The steps to compare or hash all of a value.
pub(super) fn reading_steps(value: &Value) -> usize {
    1 + text_bytes(value) / 32 + children(value).map(reading_steps).sum::<usize>()
}
