//! The JSON of an Avro schema, as leniently as Java's parser reads it.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::parse::{FULL_NAME_BYTES_MAX, full_name};
use crate::mismatch::Mismatch;

/// Where each named type is defined, by its full name. So a type can be used before its definition.
#[derive(Default)]
pub(super) struct Definitions<'a>(BTreeMap<String, &'a Map<String, Value>>);

impl<'a> Definitions<'a> {
    pub(super) fn of(documents: &'a [Value]) -> Self {
        let mut definitions = Self::default();
        documents.iter().for_each(|document| definitions.add(document, ""));
        definitions
    }

    pub(super) fn get(&self, full_name: &str) -> Option<&'a Map<String, Value>> {
        self.0.get(full_name).copied()
    }

    fn add(&mut self, json: &'a Value, namespace: &str) {
        match (json, json["type"].as_str()) {
            (Value::Array(branches), _) => branches.iter().for_each(|branch| self.add(branch, namespace)),
            (_, Some("array")) => self.add(&json["items"], namespace),
            (_, Some("map")) => self.add(&json["values"], namespace),
            (Value::Object(object), Some("record" | "error" | "enum" | "fixed")) => {
                let name = full_name(
                    json["name"].as_str().unwrap_or_default(),
                    json["namespace"].as_str().unwrap_or(namespace),
                );
                // The parser refuses a longer one.
                if name.len() <= FULL_NAME_BYTES_MAX {
                    for field in json["fields"].as_array().into_iter().flatten() {
                        self.add(&field["type"], name.rsplit_once('.').map_or("", |(namespace, _)| namespace));
                    }
                    self.0.entry(name).or_insert(object);
                }
            }
            _ => {}
        }
    }
}

/// Reads JSON that may have comments. They become blanks, so that an error names the right line and column.
pub(super) fn read(text: &str) -> Result<Value, Mismatch> {
    let mut json = text.as_bytes().to_vec();
    let mut is_in_string = false;
    let mut at = 0;
    while at < json.len() {
        let comment_bytes = match &json[at..] {
            [b'/', b'/', rest @ ..] if !is_in_string => 2 + memchr::memchr2(b'\n', b'\r', rest).unwrap_or(rest.len()),
            [b'/', b'*', rest @ ..] if !is_in_string => {
                4 + memchr::memmem::find(rest, b"*/").ok_or_else(|| Mismatch::new("a comment is not closed"))?
            }
            _ => 0,
        };
        json[at..at + comment_bytes].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
        is_in_string ^= json[at] == b'"';
        at += if json[at] == b'\\' { 2 } else { 1 };
    }
    serde_json::from_slice(&json).map_err(Mismatch::no_json)
}
