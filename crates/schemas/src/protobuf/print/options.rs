//! Writes the options of a file, a message or a field.

use std::collections::BTreeSet;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, Value};

/// Each option as `name = value`.
pub(super) fn assignments(options: &DynamicMessage) -> Vec<String> {
    let own = options.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let custom = options.extensions().map(|(field, value)| (format!("({})", field.full_name()), field.kind(), value));
    let mut all = Vec::new();
    for (name, kind, value) in own.chain(custom) {
        all.extend(literals(&kind, value).into_iter().map(|literal| format!("{name} = {literal}")));
    }
    all
}

/// One for each item of a list or a map. The library's text format has a map in a random order.
fn literals(kind: &Kind, value: &Value) -> Vec<String> {
    match (value, kind) {
        (Value::Map(map), Kind::Message(entry)) => {
            let pair = |(key, value): (&MapKey, &Value)| {
                let key = literal(&entry.map_entry_key_field().kind(), &key.clone().into());
                format!("{{ key: {key} value: {} }}", literal(&entry.map_entry_value_field().kind(), value))
            };
            Vec::from_iter(BTreeSet::from_iter(map.iter().map(pair)))
        }
        (Value::List(items), _) => items.iter().map(|item| literal(kind, item)).collect(),
        _ => vec![literal(kind, value)],
    }
}

fn literal(kind: &Kind, value: &Value) -> String {
    match (value, kind) {
        (Value::String(text), _) => quoted(text.as_bytes()),
        (Value::Bytes(bytes), _) => quoted(bytes),
        (Value::EnumNumber(number), Kind::Enum(symbols)) if let Some(symbol) = symbols.get_value(*number) => {
            symbol.name().to_owned()
        }
        (Value::Message(message), _) => {
            let members = |(field, value): (FieldDescriptor, &Value)| {
                literals(&field.kind(), value).into_iter().map(move |item| format!("{}: {item}", field.name()))
            };
            format!("{{ {} }}", Vec::from_iter(message.fields().flat_map(members)).join(" "))
        }
        _ => value.to_string(),
    }
}

pub(super) fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

pub(super) fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}
