//! What a JSON Schema says about one part of a value, whatever references and choices lead there.

use std::collections::BTreeSet;

use serde_json::Value;

use super::documents::Node;
use super::types::Types;
use crate::budget::Budget;
use crate::data_type::{DataType, TypeWalk};

/// What a schema says about one value.
pub(super) struct ValueSchemas<'a> {
    /// All schemas that may apply to it.
    pub(super) nodes: Vec<Node<'a>>,
    pub(super) types: Types,
    /// When it is exhausted, no schemas are found for further parts of the value.
    pub(super) budget: &'a Budget,
}

impl<'a> ValueSchemas<'a> {
    pub(super) fn of(schemas: impl IntoIterator<Item = Node<'a>>, budget: &'a Budget) -> Self {
        let mut found = Self { nodes: Vec::new(), types: Types::NONE, budget };
        for schema in schemas {
            let Ok(parts) = schema.parts(|steps| budget.spend(steps)) else { break };
            let choices = parts.iter().filter_map(|part| part.get("anyOf").or(part.get("oneOf")));
            let chosen = Self::of(Vec::from_iter(choices.flat_map(Node::each)), budget);
            found.types = found.types.or(Types::of(&parts).and(chosen.types));
            found.nodes.extend(parts.into_iter().chain(chosen.nodes));
        }
        // Otherwise two branches with the same `$ref` would double the nodes at each level of a row.
        budget.count(4 * found.nodes.len());
        let mut seen = BTreeSet::new();
        found.nodes.retain(|node| seen.insert(node.address()));
        if found.nodes.is_empty() { Self { types: Types::ALL, ..found } } else { found }
    }

    fn paid_nodes(&self) -> impl Iterator<Item = &Node<'a>> {
        self.nodes.iter().take_while(|_| self.budget.spend(8).is_ok())
    }

    pub(super) fn property(&self, name: &str) -> Self {
        Self::of(Vec::from_iter(self.paid_nodes().filter_map(|node| node.get("properties")?.get(name))), self.budget)
    }

    pub(super) fn keyword(&self, keyword: &str) -> Option<&'a Value> {
        self.paid_nodes().find_map(|node| node.value.get(keyword))
    }

    /// What it says about each item of an array.
    pub(super) fn item(&self) -> Self {
        Self::of(Vec::from_iter(self.paid_nodes().filter_map(|node| node.get("items"))), self.budget)
    }

    /// The walk knows an object by its `properties`, because references to it have nodes of their own.
    pub(super) fn data_type(&self, walk: &mut TypeWalk<usize>) -> DataType {
        let properties = || self.nodes.iter().filter_map(|node| node.get("properties"));
        let Some(first) = properties().chain(self.nodes.iter().copied()).next() else { return DataType::Json };
        let is = |types: Types| self.types.or(Types::NULL) == types.or(Types::NULL);
        walk.enter(first.address(), |walk| {
            if is(Types::BOOLEAN) {
                DataType::Boolean
            } else if is(Types::INTEGER) {
                DataType::Long
            } else if is(Types::NUMBER) {
                DataType::Double
            } else if is(Types::STRING) {
                DataType::Text
            } else if is(Types::ARRAY) {
                DataType::List(self.item().data_type(walk).into())
            } else if is(Types::OBJECT) || is(Types::ALL) {
                // Many schemas have `properties` without `type`.
                let names = BTreeSet::from_iter(properties().flat_map(Node::members).map(|(name, _)| name));
                DataType::record(names.into_iter().map(|name| (name, self.property(name).data_type(walk))))
            } else {
                DataType::Json
            }
        })
    }
}
