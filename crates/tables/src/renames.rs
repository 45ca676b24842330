//! Follows a field through the versions of its schema.
//!
//! `amount` is renamed to `cents`, by an Avro alias or under its Protobuf number. Its values go on in the column
//! `amount`, so a sum has all of them. If a later field is called `amount` again, it gets the column `amount__2`.
//!
//! The *key* of a field is the name of its first column.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use liftbridge_schemas::{DataField, DataType, FieldIdentity};
use serde::{Deserialize, Serialize};

/// A column remembers no more names than this, and no more Protobuf messages.
const NAMES_MAX: usize = 64;
const MESSAGES_MAX: usize = 256;

/// What a folder does with a renamed field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Renames {
    /// Each name has its own column. Folders from before format 3 go on so, because queries rely on their columns.
    #[default]
    Split,
    /// It stays in its column.
    Joined,
}

/// What the reader of a table has to know about a field. Nested names are paths, such as `after.cents`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Renamed {
    /// Its values are in a column with another name.
    Moved {
        /// Its name in a schema.
        field: String,
        /// The column.
        column: String,
    },
    /// Each of these two columns has a part of its values.
    Split([String; 2]),
}

pub(crate) fn key_of(column: &DataField) -> &str {
    column.source.as_deref().unwrap_or(&column.name)
}

pub(crate) fn has_name(column: &DataField, name: &str) -> bool {
    key_of(column) == name || column.identity.names.iter().any(|own| own == name)
}

/// The key of the columns that have the values of a field. `siblings` are the names of all fields of its record.
pub(crate) fn known_key<'a>(columns: &'a [DataField], field: &DataField, siblings: &HashSet<&str>) -> Option<&'a str> {
    let name = field.name.as_str();
    let with_own_key = columns.iter().filter(|column| key_of(column) == name);
    let mut namesakes = with_own_key.chain(columns.iter().filter(|column| has_name(column, name)));

    if let Some((message, number)) = field.identity.numbers.first_key_value() {
        let by_number = columns.iter().find(|column| column.identity.numbers.get(message) == Some(number));
        // Fields of different messages share a column by their name. Within one message, only the number counts.
        // A sibling that has the column's own name goes before a field that has only another one of its names.
        let is_free = |column: &&DataField| {
            !column.identity.numbers.contains_key(message)
                && (key_of(column) == name || !siblings.contains(key_of(column)))
        };
        return by_number.or_else(|| namesakes.find(is_free)).map(key_of);
    }

    // The column belongs to the sibling that has a newer one of its names.
    let is_free = |column: &&DataField| {
        let mut newer_names = column.identity.names.iter().skip_while(|own| *own != name).skip(1);
        !newer_names.any(|newer| siblings.contains(newer.as_str()))
    };
    if let Some(column) = namesakes.find(is_free) {
        return Some(key_of(column));
    }
    let aliases = Vec::from_iter(field.former_names());
    // A sibling with a name that this field has given up is a new field, and has no claim to the column.
    let is_of_sibling = |name: &str| siblings.contains(name) && aliases.iter().all(|alias| *alias != name);
    let is_former_column = |column: &&DataField| {
        aliases.iter().any(|alias| has_name(column, alias))
            && !is_of_sibling(key_of(column))
            && !column.identity.names.iter().any(|own| is_of_sibling(own))
    };
    columns.iter().find(is_former_column).map(key_of)
}

/// The identity of a column after it has taken the values of a field. `before` is `None` for a new column.
pub(crate) fn identity_with(before: Option<&DataField>, key: &str, field: &DataField) -> FieldIdentity {
    let mut identity = before.map(|column| column.identity.clone()).unwrap_or_default();
    for (message, number) in &field.identity.numbers {
        if identity.numbers.len() < MESSAGES_MAX {
            identity.numbers.entry(message.clone()).or_insert(*number);
        }
    }
    if field.name == key && field.identity.names.is_empty() {
        return identity;
    }

    let names = &mut identity.names;
    if names.is_empty() && before.is_some() {
        names.push(key.to_owned());
    }
    if names.len() < NAMES_MAX && !names.contains(&field.name) {
        names.push(field.name.clone());
    }
    for alias in &field.identity.names {
        if names.len() < NAMES_MAX && !names.contains(alias) {
            names.insert(0, alias.clone());
        }
    }
    identity
}

/// The fields of these columns whose values are not all in the column of their name.
pub(crate) fn renamed_fields(columns: &[DataField], prefix: &str) -> BTreeSet<Renamed> {
    let path = |name: &str| format!("{prefix}{name}");
    let split = |one: &str, other: &str| Renamed::Split([path(one.min(other)), path(one.max(other))]);
    let keys = HashSet::<&str>::from_iter(columns.iter().map(key_of));
    let mut by_number = BTreeMap::new();
    let mut found = BTreeSet::new();
    for column in columns {
        let key = key_of(column);
        let FieldIdentity { names, numbers } = &column.identity;
        for number in numbers {
            let first = *by_number.entry(number).or_insert(key);
            if first != key {
                found.insert(split(first, key));
            }
        }
        // A field that reuses a name has a key that is none of its names. And where fields have numbers, a shared name
        // does not make them one.
        let may_be_split = numbers.is_empty() && names.iter().any(|name| name == key);
        for name in names.iter().filter(|name| *name != key) {
            if may_be_split && keys.contains(name.as_str()) {
                found.insert(split(name, key));
            } else {
                found.insert(Renamed::Moved { field: path(name), column: path(key) });
            }
        }
        if let DataType::Record(fields) = column.data_type.innermost() {
            found.extend(renamed_fields(fields, &format!("{prefix}{}.", column.name)));
        }
    }
    found
}

/// Whether a reader of the files sees no difference between these columns.
pub(crate) fn look_alike(one: &[DataField], other: &[DataField]) -> bool {
    let is_alike =
        |(one, other): (&DataField, &DataField)| one.name == other.name && is_same(&one.data_type, &other.data_type);
    one.len() == other.len() && one.iter().zip(other).all(is_alike)
}

fn is_same(one: &DataType, other: &DataType) -> bool {
    match (one, other) {
        (DataType::Record(one), DataType::Record(other)) => look_alike(one, other),
        (DataType::List(one), DataType::List(other)) | (DataType::Map(one), DataType::Map(other)) => {
            is_same(one, other)
        }
        _ => one == other,
    }
}
