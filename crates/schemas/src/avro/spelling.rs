//! One spelling for all texts that Java's library takes for the same schema. Its serializers send a schema as they
//! print it, and not as its file has it.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::parse::full_name;

/// Java keeps each of these members only for the types that it belongs to.
const RESERVED: [&str; 9] = ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "values"];

/// Removes what has no meaning from a type in the parser's fixed form.
pub(super) fn simplify(json: &mut Value, namespace: &str) {
    let object = match json {
        Value::Array(branches) => return branches.iter_mut().for_each(|branch| simplify(branch, namespace)),
        Value::Object(object) => object,
        _ => return,
    };
    let own: &[&str] = match object.get("type").and_then(Value::as_str) {
        Some("array") => &["items"],
        Some("map") => &["values"],
        Some("enum") => &["name", "namespace", "doc", "aliases", "symbols"],
        Some("fixed") => &["name", "namespace", "doc", "aliases", "size"],
        Some("record" | "error") => &["name", "namespace", "doc", "aliases", "fields"],
        _ => &[],
    };
    object.retain(|name, _| own.contains(&name.as_str()) || !RESERVED.contains(&name.as_str()));
    let namespace = object.get("namespace").and_then(Value::as_str).unwrap_or(namespace).to_owned();
    simplify_doc_and_aliases(object, &namespace);

    for (name, value) in object.iter_mut() {
        match (name.as_str(), value) {
            ("items" | "values", inner) => simplify(inner, &namespace),
            ("fields", Value::Array(fields)) => {
                fields.iter_mut().filter_map(Value::as_object_mut).for_each(|field| simplify_field(field, &namespace));
            }
            _ => {}
        }
    }
    if object.len() == 1 {
        *json = json["type"].take();
    }
}

fn simplify_field(field: &mut Map<String, Value>, namespace: &str) {
    simplify_doc_and_aliases(field, "");
    if let Some(Value::String(order)) = field.remove("order")
        && !order.eq_ignore_ascii_case("ascending")
    {
        field.insert("order".to_owned(), order.to_ascii_lowercase().into());
    }
    if let Some(inner) = field.get_mut("type") {
        simplify(inner, namespace);
    }
}

fn simplify_doc_and_aliases(object: &mut Map<String, Value>, namespace: &str) {
    object.retain(|name, value| name != "doc" || value.is_string());
    if let Some(Value::Array(aliases)) = object.remove("aliases")
        && !aliases.is_empty()
    {
        let full = BTreeSet::from_iter(aliases.iter().filter_map(Value::as_str).map(|it| full_name(it, namespace)));
        object.insert("aliases".to_owned(), full.into_iter().collect());
    }
}
