//! Mends small faults of a schema that have only one reading, and that Java's validators pass over. The stored text
//! stays as it is.

use std::collections::BTreeSet;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

/// What a URI cannot have in its fragment. Generators write names such as `List[int]` without escapes.
const NOT_IN_FRAGMENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

pub(super) fn mend(schema: &mut Value) {
    if let Value::Array(schemas) = schema {
        return schemas.iter_mut().for_each(mend);
    }
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        match (keyword.as_str(), value) {
            ("examples", Value::Array(_)) => {}
            ("examples", example) => *example = Value::Array(vec![example.take()]),
            ("required", Value::Array(names)) => {
                let mut seen = BTreeSet::new();
                names.retain(|name| name.as_str().is_none_or(|name| seen.insert(name.to_owned())));
            }
            ("pattern", Value::String(pattern)) => *pattern = with_plain_hyphens(pattern),
            ("$ref", Value::String(reference)) => {
                if let Some((address, fragment)) = reference.split_once('#') {
                    *reference = format!("{address}#{}", utf8_percent_encode(fragment, NOT_IN_FRAGMENT));
                }
            }
            (
                "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies" | "dependentSchemas",
                Value::Object(named),
            ) => named.values_mut().for_each(mend),
            (
                "items"
                | "prefixItems"
                | "additionalItems"
                | "unevaluatedItems"
                | "contains"
                | "additionalProperties"
                | "unevaluatedProperties"
                | "propertyNames"
                | "allOf"
                | "anyOf"
                | "oneOf"
                | "not"
                | "if"
                | "then"
                | "else",
                inner,
            ) => mend(inner),
            _ => {}
        }
    }
}

/// In `[\w-.]` the hyphen stands for itself, because a range cannot begin at a class.
fn with_plain_hyphens(pattern: &str) -> String {
    let mut mended = String::with_capacity(pattern.len());
    let mut is_in_brackets = false;
    let mut rest = pattern.chars();
    while let Some(character) = rest.next() {
        mended.push(character);
        match character {
            '[' | ']' => is_in_brackets = character == '[',
            '\\' => {
                mended.extend(rest.next());
                let looks_like_range = rest.as_str().strip_prefix('-').is_some_and(|end| !end.starts_with([']', '-']));
                if is_in_brackets && looks_like_range && mended.ends_with(['d', 'D', 's', 'S', 'w', 'W']) {
                    mended.push('\\');
                }
            }
            _ => {}
        }
    }
    mended
}
