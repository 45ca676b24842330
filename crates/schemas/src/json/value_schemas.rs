//! What a JSON Schema says about one place in a value, whatever references and choices lead there.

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
    /// When it is exhausted, each further place says nothing about its value.
    pub(super) budget: &'a Budget,
}

impl<'a> ValueSchemas<'a> {
    pub(super) fn of(schemas: impl IntoIterator<Item = Node<'a>>, budget: &'a Budget) -> Self {
        let mut place = Self { nodes: Vec::new(), types: Types::NONE, budget };
        for schema in schemas {
            let Ok(parts) = schema.parts(|steps| budget.spend(steps)) else { break };
            let choices = parts.iter().filter_map(|part| part.get("anyOf").or(part.get("oneOf")));
            let chosen = Self::of(Vec::from_iter(choices.flat_map(Node::each)), budget);
            place.types = place.types.or(Types::of(&parts).and(chosen.types));
            place.nodes.extend(parts.into_iter().chain(chosen.nodes));
        }
        // Otherwise two branches with the same `$ref` would double the nodes at each level of a row.
        budget.count(4 * place.nodes.len());
        let mut seen = BTreeSet::new();
        place.nodes.retain(|node| seen.insert(node.address()));
        if place.nodes.is_empty() { Self { types: Types::ALL, ..place } } else { place }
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
        walk.enter(first.address(), |walk| match () {
            () if is(Types::BOOLEAN) => DataType::Boolean,
            () if is(Types::INTEGER) => DataType::Long,
            () if is(Types::NUMBER) => DataType::Double,
            () if is(Types::STRING) => DataType::Text,
            () if is(Types::ARRAY) => DataType::List(self.item().data_type(walk).into()),
            // Many schemas have `properties` without `type`.
            () if is(Types::OBJECT) || is(Types::ALL) => {
                let names = BTreeSet::from_iter(properties().flat_map(Node::members).map(|(name, _)| name));
                DataType::record(names.into_iter().map(|name| (name, self.property(name).data_type(walk))))
            }
            () => DataType::Json,
        })
    }
}
