//! Bounds what a value may cost. `jsonschema` has no such limits.

use serde_json::Value;

use super::documents::Node;
use super::size::{children, copy_bytes, text_bytes};
use crate::input::Items;
use crate::limits::{DEPTH_MAX, ITEMS_MAX};
use crate::mismatch::{InvalidSchema, Mismatch};

/// The most subschemas that a check may be within at once. Each takes some of the stack.
const OPEN_SCHEMAS_MAX: usize = 1000;
/// The same for the search for the faulty field, which takes more, and the most subschemas that it may visit.
const SEARCH_DEPTH_MAX: usize = 300;
const SEARCH_STEPS_MAX: usize = 100_000;
/// So much memory counts as one more step of that search.
const STEP_BYTES: usize = 512;

/// The deepest value for a schema in which so many subschemas for one value name each other in a row.
pub(super) fn depth_max(chain_length: usize) -> Result<usize, InvalidSchema> {
    let depth = (OPEN_SCHEMAS_MAX / chain_length).min(DEPTH_MAX);
    if depth == 0 {
        return Err(InvalidSchema::new("too many references use an `$id`, an anchor or `$dynamicRef`: use pointers"));
    }
    Ok(depth)
}

/// Refuses a text with too many items before they take memory. An item follows a comma or an opening bracket.
#[inline]
pub(super) fn check_long_text(text: &[u8]) -> Result<(), Mismatch> {
    if text.len() <= 2 * ITEMS_MAX as usize {
        return Ok(());
    }
    let mut items = Items::default();
    let mut bytes = text.iter();
    let mut is_in_string = false;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_in_string = !is_in_string,
            b',' if !is_in_string => items.count(0)?,
            b'[' | b'{' if !is_in_string && !matches!(bytes.as_slice().trim_ascii_start(), [b']' | b'}', ..]) => {
                items.count(0)?
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether an object in this JSON has a name twice. Readers differ in the member that they take. A name that
/// makes `serde_json` unwrap its object counts too.
pub(super) fn repeats_name(text: &[u8], parsed: &Value) -> bool {
    // Parsing keeps only one member for each name.
    name_count(text) != Some(member_count(parsed))
}

/// How many members are written in this JSON. `None` if a name makes `serde_json` unwrap its object.
pub(super) fn name_count(text: &[u8]) -> Option<usize> {
    // Each member has one colon outside of strings.
    let mut colons = 0;
    let mut rest = text;
    while let [byte, after @ ..] = rest {
        if *byte != b'"' {
            colons += usize::from(*byte == b':');
            rest = after;
            continue;
        }
        if is_private_name(rest) {
            return None;
        }

        // Skips to the end of the string.
        rest = after;
        while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
            let is_end = rest[at] == b'"';
            rest = rest.get(at + if is_end { 1 } else { 2 }..).unwrap_or_default();
            if is_end {
                break;
            }
        }
    }
    Some(colons)
}

/// `rest` begins with a quote.
fn is_private_name(rest: &[u8]) -> bool {
    let first = || serde_json::Deserializer::from_slice(rest).into_iter::<String>().next()?.ok();
    matches!(rest.get(1), Some(b'$' | b'\\')) && first().is_some_and(|name| name.starts_with("$serde_json::private::"))
}

fn member_count(value: &Value) -> usize {
    match value {
        Value::Array(all) => all.iter().map(member_count).sum(),
        Value::Object(members) => members.len() + members.values().map(member_count).sum::<usize>(),
        _ => 0,
    }
}

pub(super) fn check_size(value: &Value, depth: usize, depth_max: usize, items: &mut Items) -> Result<(), Mismatch> {
    items.count(depth)?;
    let mut check = |inner| check_size(inner, depth + 1, depth_max, items);
    match value {
        _ if depth > depth_max => Err(Mismatch::new(format_args!("this schema takes values up to {depth_max} deep"))),
        Value::Array(all) => all.iter().try_for_each(&mut check),
        Value::Object(members) => members.values().try_for_each(&mut check),
        _ => Ok(()),
    }
}

/// Whether the faulty field can be found at a small cost. That search gathers the faults of all branches of an
/// `anyOf`, so its work can double at each level of a value.
pub(super) fn is_searchable(schema: Node<'_>, value: &Value) -> bool {
    // Each fault has a copy of its path.
    let mut steps = 0;
    visit(schema, value, 0, &mut steps) && steps * (1 + path_bytes_max(value) / STEP_BYTES) <= SEARCH_STEPS_MAX
}

fn path_bytes_max(value: &Value) -> usize {
    match value {
        Value::Object(members) => members.iter().map(|(name, inner)| name.len() + path_bytes_max(inner)).max(),
        _ => children(value).map(path_bytes_max).max(),
    }
    .unwrap_or(0)
}

/// The memory of the faults that one subschema can find. They have copies of parts of the schema and of the value.
fn fault_bytes(schema: Node<'_>, value: &Value) -> usize {
    let bytes = |(keyword, own): (&str, Node<'_>)| match keyword {
        "required" => {
            let is_missing = |name: &&Value| name.as_str().is_some_and(|name| value.get(name).is_none());
            copy_bytes(own.value) / 2 + STEP_BYTES / 2 * children(own.value).filter(is_missing).count()
        }
        "dependencies" | "dependentRequired" => 8 * copy_bytes(own.value),
        "not" | "const" => copy_bytes(own.value),
        "pattern" | "uniqueItems" => text_bytes(own.value) + copy_bytes(value),
        "additionalProperties" | "unevaluatedProperties" => text_bytes(value),
        "unevaluatedItems" => copy_bytes(value) / 8,
        "$ref" => 4 * schema.lookup_steps(),
        _ => 8,
    };
    schema.members().map(bytes).sum::<usize>() + 32 * children(value).count()
}

/// Visits at least what the search would.
fn visit(schema: Node<'_>, value: &Value, depth: usize, steps: &mut usize) -> bool {
    *steps += 1 + fault_bytes(schema, value) / STEP_BYTES;
    let is_unknown = ["$dynamicRef", "$recursiveRef"].iter().any(|it| schema.get(it).is_some())
        || schema.get("$ref").is_some() && schema.target().is_none();
    if *steps > SEARCH_STEPS_MAX || depth > SEARCH_DEPTH_MAX || is_unknown {
        return false;
    }

    let all = |keywords: &'static [&str]| keywords.iter().filter_map(move |keyword| schema.get(keyword));
    let mut fits = |schema, value: &Value| visit(schema, value, depth + 1, steps);
    schema.in_place().all(|it| fits(it, value))
        && match value {
            Value::Object(members) => members.iter().all(|(name, inner)| {
                let named = schema.get("properties").and_then(|it| it.get(name));
                let patterned = all(&["patternProperties"]).flat_map(Node::members).map(|(_, it)| it);
                let others =
                    if named.is_none() { all(&["additionalProperties", "unevaluatedProperties"]) } else { all(&[]) };
                named.into_iter().chain(patterned).chain(others).all(|it| fits(it, inner))
                    && all(&["propertyNames"]).all(|it| fits(it, &Value::from(name.as_str())))
            }),
            Value::Array(items) => items.iter().enumerate().all(|(index, inner)| {
                let lists = all(&["items", "prefixItems", "additionalItems", "unevaluatedItems", "contains"]);
                let mut own = lists.filter_map(|list| {
                    if list.value.is_array() { Some(list.within(list.value.get(index)?)) } else { Some(list) }
                });
                own.all(|it| fits(it, inner))
            }),
            _ => true,
        }
}
