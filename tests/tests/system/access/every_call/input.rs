//! Makes one text or one list of an input large.

use std::fmt;

use serde_json::Value;

use super::site::TARGET;

/// A text or a list below this size is no test of a limit.
const SIZE_MIN: usize = 100;

/// The sizes at which the search for the largest allowed input begins.
pub(super) struct Sizes {
    pub(super) text_bytes: usize,
    /// The values in all elements of a list together. A server counts these against its pool.
    pub(super) list_values: usize,
}

/// A text or a list of a small input.
pub(super) struct Part<'a> {
    sample: &'a Value,
    /// Its place, as a JSON pointer.
    pointer: String,
}

impl<'a> Part<'a> {
    pub(super) fn all_of(sample: &'a Value) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut pending = vec![String::new()];
        while let Some(pointer) = pending.pop() {
            match sample.pointer(&pointer).unwrap() {
                Value::Object(fields) => pending.extend(fields.keys().map(|name| format!("{pointer}/{name}"))),
                Value::Array(elements) if !elements.is_empty() => {
                    pending.push(format!("{pointer}/0"));
                    parts.push(Self { sample, pointer });
                }
                Value::String(_) => parts.push(Self { sample, pointer }),
                _ => {}
            }
        }
        parts
    }

    /// The numbers of bytes or of elements to try. Each is half of the one before.
    pub(super) fn falling_sizes(&self, sizes: &Sizes) -> impl Iterator<Item = usize> {
        let first = match self.sample.pointer(&self.pointer).unwrap() {
            Value::Array(elements) => sizes.list_values / value_count(&elements[0]),
            _ => sizes.text_bytes,
        };
        std::iter::successors(Some(first), |size| Some(size / 2).filter(|half| *half >= SIZE_MIN))
    }

    /// The whole input, with this part repeated up to `size`.
    pub(super) fn enlarged(&self, size: usize) -> Value {
        let mut input = self.sample.clone();
        match input.pointer_mut(&self.pointer).unwrap() {
            Value::Array(elements) => {
                let first = elements[0].clone();
                elements.extend((1..size).map(|index| numbered(&first, index)));
            }
            Value::String(text) if text.is_empty() => *text = "x".repeat(size),
            Value::String(text) => *text = text.repeat(size / text.len()),
            other => unreachable!("`{other}` is neither a text nor a list"),
        }
        input
    }
}

impl fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.pointer)
    }
}

fn value_count(value: &Value) -> usize {
    match value {
        Value::Array(elements) => elements.iter().map(value_count).sum(),
        Value::Object(fields) => 1 + fields.values().map(value_count).sum::<usize>(),
        _ => 1,
    }
}

/// An element with names and numbers of its own, because a server answers a repeated element only once.
fn numbered(element: &Value, index: usize) -> Value {
    match element {
        Value::String(text) if text.contains(TARGET) => format!("{text}{index}").into(),
        Value::Number(_) if element == 0 => index.into(),
        Value::Object(fields) => fields.iter().map(|(name, value)| (name.clone(), numbered(value, index))).collect(),
        other => other.clone(),
    }
}
