//! `unevaluatedProperties` and `unevaluatedItems`. They concern what neither their schema nor its subschemas name.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Rules, WriterBranch, parts_of, rest_of};
use crate::comparison::Comparison;
use crate::json::documents::Node;
use crate::mismatch::Mismatch;

/// The keywords through which a schema can evaluate a property or an item, besides `$ref` and `properties`.
const EVALUATING: [&str; 13] = [
    "allOf",
    "anyOf",
    "oneOf",
    "if",
    "then",
    "else",
    "dependentSchemas",
    "patternProperties",
    "additionalProperties",
    "prefixItems",
    "items",
    "additionalItems",
    "contains",
];

impl Rules {
    pub(super) fn unevaluated_properties_follow(
        self,
        part: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        let Some(own) = part.get_since_2019("unevaluatedProperties") else { return Ok(()) };
        // Only these subschemas evaluate their properties in every value.
        let certain = parts_of(part, memory)?;
        if part.get("additionalProperties").is_some() || certain[1..].iter().any(|it| rest_of(*it).is_some()) {
            return Ok(());
        }
        self.others_follow(&certain, own, written, memory).or_else(|mismatch| {
            let is_unchanged =
                written.parts.iter().any(|it| self.evaluates_no_less("unevaluatedProperties", part, *it, memory));
            if is_unchanged { Ok(()) } else { Err(mismatch) }
        })
    }

    pub(super) fn unevaluated_items_follow(
        self,
        part: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        if as_further_items(part).is_some() {
            return self.items_follow(part, written, memory);
        }
        if part.get_since_2019("unevaluatedItems").is_none()
            || written.parts.iter().any(|it| self.evaluates_no_less("unevaluatedItems", part, *it, memory))
        {
            return Ok(());
        }
        Err(Mismatch::new("`unevaluatedItems` is new or narrower, or a subschema beside it has changed"))
    }

    /// Which conditional subschemas evaluate something depends on the value. So they must stay as they are.
    fn evaluates_no_less(self, keyword: &str, reader: Node<'_>, writer: Node<'_>, memory: &mut Comparison) -> bool {
        let mut names = writer.get("properties").into_iter().flat_map(Node::members);
        let keeps_names =
            names.all(|(name, _)| memory.step().is_ok() && reader.value["properties"].get(name).is_some());
        // Two targets of a `$ref` count as the same if they take the same values, even if they name other properties.
        let keeps_names = keeps_names
            && named_within(writer, memory)
                .zip(named_within(reader, memory))
                .is_some_and(|(old, new)| old.is_subset(&new));
        let mut are_same = |own: Option<Node<'_>>, other: Option<Node<'_>>| match (own, other) {
            (Some(own), Some(other)) => self.are_same(own, other, memory),
            (own, other) => own.is_none() && other.is_none(),
        };
        keeps_names
            && are_same(reader.get(keyword), writer.get_since_2019(keyword))
            && are_same(reader.target(), writer.target())
            && EVALUATING.iter().all(|keyword| are_same(reader.get(keyword), writer.get(keyword)))
    }
}

/// `None` if the comparison has used up its steps.
fn named_within<'a>(object: Node<'a>, memory: &mut Comparison) -> Option<BTreeSet<&'a str>> {
    let lists =
        holders(object, memory).ok()?.into_iter().flat_map(|it| [it.get("properties"), it.get("patternProperties")]);
    lists.flatten().flat_map(Node::members).map(|(name, _)| memory.step().ok().map(|()| name)).collect()
}

/// The schemas whose properties an object may have beside its additional ones. The first is the object itself.
pub(super) fn holders<'a>(object: Node<'a>, memory: &mut Comparison) -> Result<Vec<Node<'a>>, Mismatch> {
    let mut holders = vec![object];
    if object.get("additionalProperties").is_none() && rest_of(object).is_some() {
        let mut next = 0;
        while let Some(holder) = holders.get(next).copied() {
            memory.steps(1 + holder.lookup_steps() / 32)?;
            holders.extend(holder.in_place());
            next += 1;
        }
    }
    Ok(holders)
}

/// Without subschemas, `unevaluatedItems` is the schema of the items after the first ones.
pub(super) fn as_further_items(array: Node<'_>) -> Option<&Value> {
    let schema = array.get_since_2019("unevaluatedItems")?;
    (array.in_place().next().is_none() && array.get("contains").is_none()).then_some(schema.value)
}
