//! The metadata and rules of a new version, which Confluent calls its data contract.

use std::collections::BTreeSet;

use liftbridge_types::SchemaDefinition;
use serde_json::{Map, Value, json};

/// The property of the metadata that has the number of its version.
pub(super) const VERSION_PROPERTY: &str = "confluent:version";

/// The settings of a subject that concern contracts, by their names in Confluent's API. In a change, null removes one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContractSettings(pub(crate) Map<String, Value>);

impl ContractSettings {
    pub(crate) const GROUP: &str = "compatibilityGroup";
    const METADATA: [&str; 2] = ["defaultMetadata", "overrideMetadata"];
    const RULES: [&str; 2] = ["defaultRuleSet", "overrideRuleSet"];

    pub(crate) fn has_setting(name: &str) -> bool {
        name == Self::GROUP || Self::METADATA.contains(&name) || Self::RULES.contains(&name)
    }

    pub(super) fn is_used(&self) -> bool {
        !self.0.values().all(Value::is_null)
    }

    pub(super) fn or(self, mut other: Self) -> Self {
        other.0.extend(self.0);
        other.0.retain(|_, value| !value.is_null());
        other
    }

    /// Only the versions of one group are compared with each other.
    pub(super) fn group_of(&self, definition: &SchemaDefinition) -> Option<String> {
        property(definition, self.0.get(Self::GROUP)?.as_str()?)
    }

    /// Gives a new version the defaults and the overrides.
    pub(super) fn apply_to(&self, definition: &mut SchemaDefinition) {
        for (own, names) in [(&mut definition.metadata, Self::METADATA), (&mut definition.rule_set, Self::RULES)] {
            let [mut merged, overriding] = names.map(|name| self.0.get(name).cloned().unwrap_or_default());
            merge(&mut merged, parse(own));
            merge(&mut merged, overriding);
            *own = merged.to_string();
        }
    }
}

/// Clients carry out the rules of the latest version. A serializer that adds a version must not end them.
pub(super) fn inherit(definition: &mut SchemaDefinition, latest: &SchemaDefinition) {
    if definition.metadata.is_empty() {
        definition.metadata.clone_from(&latest.metadata);
    }
    if definition.rule_set.is_empty() {
        definition.rule_set.clone_from(&latest.rule_set);
    }
}

pub(super) fn property(definition: &SchemaDefinition, name: &str) -> Option<String> {
    parse(&definition.metadata)["properties"].get(name).map(property_text)
}

pub(super) fn has_properties(definition: &SchemaDefinition, wanted: &[(String, String)]) -> bool {
    let metadata = parse(&definition.metadata);
    metadata.is_object()
        && wanted
            .iter()
            .all(|(name, text)| metadata["properties"].get(name).is_some_and(|it| property_text(it) == *text))
}

pub(super) fn set_version(definition: &mut SchemaDefinition, version: u32) {
    let mut metadata = parse(&definition.metadata);
    merge(&mut metadata, json!({ "properties": { VERSION_PROPERTY: version.to_string() } }));
    definition.metadata = metadata.to_string();
}

/// Metadata or rules without their empty members, and without the number of their version.
pub(super) fn content(text: &str) -> Value {
    let mut members = match parse(text) {
        Value::Object(members) => members,
        Value::Null => Map::new(),
        other => return other,
    };
    if let Some(Value::Object(properties)) = members.get_mut("properties") {
        properties.remove(VERSION_PROPERTY);
    }
    members.retain(|_, value| ![json!(null), json!({}), json!([])].contains(value));
    members.into()
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

fn property_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// A property, a tag or a rule of `new` replaces the one with its name.
fn merge(old: &mut Value, new: Value) {
    match (old, new) {
        (_, Value::Null) => {}
        (Value::Object(old), Value::Object(new)) => {
            for (name, member) in new {
                merge_member(old.entry(name).or_insert(Value::Null), member);
            }
        }
        (old, new) => *old = new,
    }
}

fn merge_member(old: &mut Value, new: Value) {
    match (old, new) {
        (_, Value::Null) => {}
        (Value::Object(old), Value::Object(new)) => old.extend(new),
        (Value::Array(old), Value::Array(new)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced = BTreeSet::from_iter(new.iter().map(name));
            old.retain(|item| !replaced.contains(&name(item)));
            old.extend(new);
        }
        (old, new) => *old = new,
    }
}
