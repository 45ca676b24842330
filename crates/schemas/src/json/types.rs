//! Sets of JSON's types.

use serde_json::Value;

use super::documents::Node;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Types(u8);

impl Types {
    pub(super) const NULL: Self = Self(1);
    pub(super) const BOOLEAN: Self = Self(2);
    pub(super) const INTEGER: Self = Self(4);
    /// Integers and fractions.
    pub(super) const NUMBER: Self = Self(4 | 8);
    pub(super) const STRING: Self = Self(16);
    pub(super) const ARRAY: Self = Self(32);
    pub(super) const OBJECT: Self = Self(64);
    pub(super) const ALL: Self = Self(127);
    pub(super) const NONE: Self = Self(0);

    const NAMED: [(&str, Self); 7] = [
        ("null", Self::NULL),
        ("boolean", Self::BOOLEAN),
        ("integer", Self::INTEGER),
        ("number", Self::NUMBER),
        ("string", Self::STRING),
        ("array", Self::ARRAY),
        ("object", Self::OBJECT),
    ];

    /// Those that `type`, `enum` and `const` of all parts allow.
    pub(super) fn of(parts: &[Node<'_>]) -> Self {
        let own = |part: &Node<'_>| {
            let named = part.get("type").map_or(Self::ALL, Self::named);
            let listed = values_of(*part).map(|all| all.iter().map(Self::of_value).fold(Self::NONE, Self::or));
            if *part.value == false { Self::NONE } else { named.and(listed.unwrap_or(Self::ALL)) }
        };
        parts.iter().map(own).fold(Self::ALL, Self::and)
    }

    /// Those that the keyword `type` names.
    pub(super) fn named(keyword: Node<'_>) -> Self {
        let found = keyword.each().filter_map(|name| Self::NAMED.iter().find(|it| *name.value == it.0));
        found.map(|(_, types)| *types).fold(Self::NONE, Self::or)
    }

    fn of_value(value: &Value) -> Self {
        match value {
            Value::Null => Self::NULL,
            Value::Bool(_) => Self::BOOLEAN,
            Value::Number(number) if number.is_f64() => Self::NUMBER,
            Value::Number(_) => Self::INTEGER,
            Value::String(_) => Self::STRING,
            Value::Array(_) => Self::ARRAY,
            Value::Object(_) => Self::OBJECT,
        }
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn meets(self, other: Self) -> bool {
        self.and(other) != Self::NONE
    }

    /// Each type that it has whole, with its name.
    pub(super) fn each(self) -> impl Iterator<Item = (&'static str, Self)> {
        Self::NAMED.into_iter().filter(move |(_, types)| self.and(*types) == *types)
    }
}

/// The only values that a schema allows, if it lists them.
pub(super) fn values_of(node: Node<'_>) -> Option<&[Value]> {
    let single = node.value.get("const").map(std::slice::from_ref);
    single.or_else(|| node.value.get("enum")?.as_array().map(Vec::as_slice))
}
