//! What a JSON Schema says about one part of a value, whatever references and choices lead there.

use std::collections::BTreeSet;

use serde_json::Value;

use super::documents::Node;
use super::types::Types;
use crate::budget::Budget;
use crate::data_type::{Branch, DataField, DataType, NamedTypes, TypeWalk};
use crate::times::Form;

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

    /// What it says about each member of an object that has no fixed names.
    fn map_value(&self) -> Option<Self> {
        if self.keyword("properties").or(self.keyword("patternProperties")).is_some() {
            return None;
        }
        let value = Self::of(
            Vec::from_iter(self.paid_nodes().filter_map(|node| node.get("additionalProperties"))),
            self.budget,
        );
        (![Types::ALL, Types::NONE].contains(&value.types)).then_some(value)
    }

    /// The kind of time that a string is, if all schemas of strings say the same.
    pub(super) fn time_form(&self) -> Option<Form> {
        let format = self.keyword("format")?;
        let mut strings =
            self.paid_nodes().filter(|node| node.get("type").is_some_and(|it| Types::named(it).meets(Types::STRING)));
        match format.as_str()? {
            _ if strings.any(|node| node.value.get("format") != Some(format)) => None,
            "date" => Some(Form::Date),
            "date-time" => Some(Form::Instant),
            _ => None,
        }
    }

    /// The walk knows an object by its `properties`, because references to it have nodes of their own.
    pub(super) fn data_type(&self, named_types: NamedTypes, walk: &mut TypeWalk<usize>) -> DataType {
        let properties = || self.nodes.iter().filter_map(|node| node.get("properties"));
        let Some(first) = properties().chain(self.nodes.iter().copied()).next() else { return DataType::Json };
        // Many schemas have `properties` without `type`.
        let types = if self.types.or(Types::NULL) == Types::ALL { Types::OBJECT } else { self.types };
        walk.enter(first.address(), |walk| {
            let branches =
                types.each().filter_map(|(_, one)| match one {
                    Types::BOOLEAN => Some(DataType::Boolean),
                    Types::INTEGER if types.and(Types::NUMBER) == Types::INTEGER => Some(DataType::Long),
                    Types::NUMBER => Some(DataType::Double),
                    Types::STRING => Some(match self.time_form().filter(|_| named_types == NamedTypes::Decoded) {
                        Some(Form::Date) => DataType::Date,
                        Some(_) => DataType::Instant,
                        None => DataType::Text,
                    }),
                    Types::ARRAY => Some(DataType::List(self.item().data_type(named_types, walk).into())),
                    Types::OBJECT
                        if named_types == NamedTypes::Decoded
                            && let Some(value) = self.map_value() =>
                    {
                        Some(DataType::Map(value.data_type(named_types, walk).into()))
                    }
                    Types::OBJECT => {
                        let names = BTreeSet::from_iter(properties().flat_map(Node::members).map(|(name, _)| name));
                        Some(DataType::record(names.into_iter().map(|name| {
                            DataField::new(walk.name(name), self.property(name).data_type(named_types, walk))
                        })))
                    }
                    _ => None,
                });
            DataType::union(branches.map(|data_type| Branch { wrapper: None, data_type }))
        })
    }
}
