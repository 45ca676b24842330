//! The changes of conditional keywords that refuse no further value.

use super::{Rules, additional, may_match};
use crate::comparison::Comparison;
use crate::json::documents::Node;

impl Rules {
    /// Whether one keyword of `reader` follows from `writer`, which does not have it with the same value.
    pub(super) fn is_implied(self, keyword: &str, reader: Node<'_>, writer: Node<'_>, memory: &mut Comparison) -> bool {
        let Some(own) = reader.get(keyword) else { return true };
        if keyword == "patternProperties" {
            return own.members().all(|(pattern, schema)| self.pattern_follows(pattern, schema, writer, memory));
        }
        let Some(other) = writer.get(keyword) else { return false };
        match keyword {
            // The comparison is lenient with `oneOf` and with defaults, which would be wrong in reverse.
            "not" => {
                other.members().all(|(_, it)| !it.each().any(|it| it.value.is_object()))
                    && other.get("$ref").is_none()
                    && self.reads(other, own, memory).is_ok()
            }
            // The `if` is the same, or it is refused by itself.
            "then" | "else" => {
                reader.get("if").zip(writer.get("if")).is_some_and(|(own, other)| self.are_same(own, other, memory))
                    && self.reads(own, other, memory).is_ok()
            }
            "propertyNames" => self.reads(own, other, memory).is_ok(),
            "contains" => reader.get("maxContains").is_none() && self.reads(own, other, memory).is_ok(),
            "minContains" => own.value.as_f64() <= other.value.as_f64(),
            "maxContains" => own.value.as_f64() >= other.value.as_f64(),
            "dependencies" | "dependentRequired" | "dependentSchemas" => own
                .members()
                .all(|(name, own)| other.get(name).is_some_and(|other| self.dependency_follows(own, other, memory))),
            _ => false,
        }
    }

    /// Whether each property of `writer` that may match the pattern fits `schema`.
    fn pattern_follows(self, pattern: &str, schema: Node<'_>, writer: Node<'_>, memory: &mut Comparison) -> bool {
        let members = |keyword| writer.get(keyword).into_iter().flat_map(Node::members);
        if let Some(same) = writer.get("patternProperties").and_then(|patterns| patterns.get(pattern)) {
            return self.reads(schema, same, memory).is_ok();
        }
        // With `unevaluatedProperties`, subschemas may allow further properties.
        if writer.get("unevaluatedProperties").is_some()
            || memory.steps(members("properties").count() * (1 + pattern.len() / 256)).is_err()
        {
            return false;
        }
        let named = members("properties").filter(|(name, _)| may_match(pattern, name));
        let mut all = named.chain(members("patternProperties")).map(|(_, other)| other).chain([additional(writer)]);
        all.all(|other| self.reads(schema, other, memory).is_ok())
    }

    /// A dependency is a list of required names, or a schema.
    fn dependency_follows(self, own: Node<'_>, other: Node<'_>, memory: &mut Comparison) -> bool {
        match (own.value.as_array(), other.value.as_array()) {
            (Some(own), Some(other)) => {
                memory.steps(1 + own.len() * other.len()).is_ok() && own.iter().all(|name| other.contains(name))
            }
            (None, None) => self.reads(own, other, memory).is_ok(),
            _ => false,
        }
    }
}
