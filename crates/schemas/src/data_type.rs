//! The types of a schema's values, as far as all three languages agree on them. A table makes its columns of these.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A field inherits no more names from an earlier version.
const FORMER_NAMES_MAX: usize = 48;
/// Deeper values have the type [`DataType::Json`].
const DEPTH_MAX: usize = 12;
/// So have the values after this many. Types that name each other can make a small schema very wide.
const PARTS_MAX: usize = 2000;
/// A name counts as one more value for each so many bytes.
const NAME_BYTES_PER_PART: usize = 256;

/// What becomes of the types that only a name marks, such as Debezium's times and Confluent's decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NamedTypes {
    /// They are times and numbers.
    Decoded,
    /// They stay the counts, texts and records that store them.
    Stored,
}

/// The type of a value. Each value may also be null. The comments say how it is written in decoded JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataType {
    /// `true` or `false`.
    Boolean,
    /// A whole number of 32 bits.
    Int,
    /// A whole number of 64 bits. Protobuf has it in quotes.
    Long,
    /// A number of 32 bits, or `"NaN"`, `"Infinity"` or `"-Infinity"`.
    Float,
    /// The same with 64 bits.
    Double,
    /// An exact number. Protobuf's `uint64` is one, in quotes.
    Decimal {
        /// The most digits.
        precision: usize,
        /// How many of them follow the point.
        scale: usize,
    },
    /// A text, or the name of a symbol.
    Text,
    /// Bytes in base64.
    Bytes,
    /// `"2026-12-24"`.
    Date,
    /// `"10:00:00"`.
    TimeOfDay,
    /// `"2026-12-24T10:00:00Z"`.
    Instant,
    /// `"2026-12-24T10:00:00"`.
    LocalTime,
    /// An array.
    List(Box<Self>),
    /// An object with any names.
    Map(Box<Self>),
    /// An object with these members. There is at least one.
    Record(Vec<DataField>),
    /// One of at least two types.
    Union(Vec<Branch>),
    /// Any JSON, or a type that contains itself.
    Json,
}

/// One type of a [`DataType::Union`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// If set, a value is an object with this one member. Otherwise the kind of its JSON tells the branch.
    pub wrapper: Option<String>,
    /// Its type.
    pub data_type: DataType,
}

/// A member of a [`DataType::Record`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataField {
    /// Its name.
    pub name: String,
    /// In a table: the field whose values it has, if that has another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The full name of the one Avro record that it has, also within lists and maps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record_name: Option<String>,
    /// What tells it from other fields when its name changes.
    #[serde(default, skip_serializing_if = "FieldIdentity::is_empty")]
    pub identity: FieldIdentity,
    /// Its type.
    pub data_type: DataType,
}

/// How the versions of a schema name one field. A column of a table has this for all versions that it has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldIdentity {
    /// Its names, the newest last. An Avro field has its aliases here, and then its own name. Empty if it has only one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// Its Protobuf number, by the full name of the message. Fields of several messages can share a column.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub numbers: BTreeMap<String, u32>,
}

impl FieldIdentity {
    /// Whether only the name identifies the field.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.numbers.is_empty()
    }
}

impl DataField {
    /// A field with only a name and a type.
    pub fn new(name: impl Into<String>, data_type: DataType) -> Self {
        Self { name: name.into(), source: None, record_name: None, identity: FieldIdentity::default(), data_type }
    }

    /// Its Avro aliases.
    pub fn former_names(&self) -> impl Iterator<Item = &String> {
        self.identity.names.iter().filter(|name| **name != self.name)
    }

    fn inherit_names(&mut self, earlier: &Self) {
        let is_new = |name: &&String| **name != self.name && !self.identity.names.contains(name);
        let mut names = Vec::from_iter(earlier.former_names().filter(is_new).take(FORMER_NAMES_MAX).cloned());
        names.extend(self.former_names().cloned());
        if !names.is_empty() {
            names.push(self.name.clone());
        }
        self.identity.names = names;
        self.data_type.inherit_names(&earlier.data_type);
    }
}

impl DataType {
    /// The type of decimals that each have a scale of their own.
    pub(crate) const ANY_DECIMAL: Self = Self::Decimal { precision: 38, scale: 18 };

    /// The types without parts or parameters, by their names in Iceberg.
    pub const ICEBERG_NAMES: [(&str, Self); 10] = [
        ("boolean", Self::Boolean),
        ("int", Self::Int),
        ("long", Self::Long),
        ("float", Self::Float),
        ("double", Self::Double),
        ("string", Self::Text),
        ("binary", Self::Bytes),
        ("date", Self::Date),
        ("timestamp", Self::LocalTime),
        ("timestamptz", Self::Instant),
    ];

    /// Its name among [`Self::ICEBERG_NAMES`].
    pub fn iceberg_name(&self) -> Option<&'static str> {
        Self::ICEBERG_NAMES.into_iter().find(|(_, own)| own == self).map(|(name, _)| name)
    }

    /// The type with one of those names, or one such as `decimal(12, 2)`.
    pub fn of_iceberg_name(name: &str) -> Option<Self> {
        let Some(parameters) = name.strip_prefix("decimal(") else {
            return Self::ICEBERG_NAMES.into_iter().find(|(own, _)| *own == name).map(|(_, data_type)| data_type);
        };
        let (precision, scale) = parameters.strip_suffix(')')?.split_once(',')?;
        let precision = precision.trim().parse().ok().filter(|precision| (1..=38).contains(precision))?;
        Some(Self::Decimal { precision, scale: scale.trim().parse().ok().filter(|scale| *scale <= precision)? })
    }

    /// The type within all its lists and maps.
    pub fn innermost(&self) -> &Self {
        match self {
            Self::List(inner) | Self::Map(inner) => inner.innermost(),
            _ => self,
        }
    }

    /// Gives its fields the former names that they had in the version before. An Avro alias is needed only by the
    /// version that renames a field, and that one may have no message.
    pub(crate) fn inherit_names(&mut self, earlier: &Self) {
        match (self, earlier) {
            (Self::List(own), Self::List(earlier)) | (Self::Map(own), Self::Map(earlier)) => own.inherit_names(earlier),
            (Self::Union(branches), Self::Union(earlier)) => {
                for branch in branches {
                    if let Some(same) = earlier.iter().find(|it| it.wrapper == branch.wrapper) {
                        branch.data_type.inherit_names(&same.data_type);
                    }
                }
            }
            (Self::Record(fields), Self::Record(earlier)) => {
                let by_name = BTreeMap::from_iter(earlier.iter().map(|field| (&field.name, field)));
                let renamed = BTreeSet::from_iter(fields.iter().flat_map(DataField::former_names).cloned());
                for field in fields {
                    // A field with a name that a sibling has given up is a new one.
                    let own_name = Some(&field.name).filter(|name| !renamed.contains(*name));
                    let before = own_name.into_iter().chain(field.former_names()).find_map(|name| by_name.get(name));
                    if let Some(before) = before {
                        field.inherit_names(before);
                    }
                }
            }
            _ => {}
        }
    }

    pub(crate) fn union(branches: impl IntoIterator<Item = Branch>) -> Self {
        let mut branches = Vec::from_iter(branches);
        if branches.len() > 1 {
            Self::Union(branches)
        } else {
            branches.pop().map_or(Self::Json, |only| only.data_type)
        }
    }

    /// Adds the names that columns of CSV can have, such as `address.zip`.
    pub(crate) fn add_paths(&self, prefix: &str, paths: &mut Vec<String>) {
        let Self::Record(fields) = self else { return };
        for field in fields.iter().filter(|field| prefix.len() + field.name.len() < NAME_BYTES_PER_PART) {
            let path = format!("{prefix}{}", field.name);
            field.data_type.add_paths(&format!("{path}."), paths);
            paths.push(path);
        }
    }

    pub(crate) fn record(fields: impl IntoIterator<Item = DataField>) -> Self {
        let fields = Vec::from_iter(fields);
        if fields.is_empty() { Self::Json } else { Self::Record(fields) }
    }
}

/// Bounds a walk through the types of a schema. A `T` tells one type from the others.
pub(crate) struct TypeWalk<T> {
    open: Vec<T>,
    part_count: usize,
}

impl<T: PartialEq> TypeWalk<T> {
    pub(crate) const fn new() -> Self {
        Self { open: Vec::new(), part_count: 0 }
    }

    /// Counts a name that is copied into a type.
    pub(crate) fn name<'a>(&mut self, name: &'a str) -> &'a str {
        self.part_count += name.len() / NAME_BYTES_PER_PART;
        name
    }

    /// What `find` gives for a type, unless the walk is within this type already, or has gone too far.
    pub(crate) fn enter(&mut self, id: T, find: impl FnOnce(&mut Self) -> DataType) -> DataType {
        self.part_count += 1;
        if self.open.contains(&id) || self.open.len() == DEPTH_MAX || self.part_count > PARTS_MAX {
            return DataType::Json;
        }
        self.open.push(id);
        let found = find(self);
        self.open.pop();
        found
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{SchemaDefinition, SchemaType};
    use serde_json::json;

    use crate::{Bundle, Schema};

    /// The type of each field.
    fn fields(language: SchemaType, text: &str) -> serde_json::Value {
        let schema = Schema::compile(&Bundle::new(SchemaDefinition::new(language, text))).unwrap();
        let super::DataType::Record(fields) = schema.data_type(schema.record_named(None).unwrap()) else {
            panic!("{text}")
        };
        fields.into_iter().map(|field| (field.name, json!(field.data_type))).collect()
    }

    #[test]
    fn avro_has_logical_types_and_optional_fields() {
        let text = r#"{"type": "record", "name": "Order", "fields": [
            {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
            {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
            {"name": "tags", "type": ["null", {"type": "array", "items": "string"}]},
            {"name": "either", "type": ["int", "string"]},
            {"name": "parent", "type": ["null", "Order"]}]}"#;
        let price = json!({"decimal": {"precision": 9, "scale": 2}});
        let either = json!({"union": [{"wrapper": null, "data_type": "int"}, {"wrapper": null, "data_type": "text"}]});
        let expected =
            json!({"at": "instant", "price": price, "tags": {"list": "text"}, "either": either, "parent": "json"});
        assert_eq!(fields(SchemaType::Avro, text), expected);
    }

    #[test]
    fn a_field_has_its_aliases_or_its_number() {
        let identity = |language, text: &str| {
            let schema = Schema::compile(&Bundle::new(SchemaDefinition::new(language, text))).unwrap();
            json!(schema.data_type(schema.record_named(None).unwrap()))["record"][0]["identity"].clone()
        };
        let avro =
            r#"{"type": "record", "name": "A", "fields": [{"name": "cents", "type": "long", "aliases": ["sum"]}]}"#;
        assert_eq!(identity(SchemaType::Avro, avro), json!({"names": ["sum", "cents"]}));
        let protobuf = r#"syntax = "proto3"; package shop; message Paid { int64 cents = 4; }"#;
        assert_eq!(identity(SchemaType::Protobuf, protobuf), json!({"numbers": {"shop.Paid": 4}}));
    }

    #[test]
    fn protobuf_has_maps_and_well_known_types() {
        let text = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
            import "google/protobuf/wrappers.proto";
            message Order { uint32 count = 1; map<int32, bytes> parts = 2; google.protobuf.Timestamp at = 3;
                google.protobuf.FloatValue weight = 4; repeated Order children = 5; }"#;
        let expected = json!({
            "count": "long", "parts": {"map": "bytes"}, "at": "instant", "weight": "float", "children": {"list": "json"}
        });
        assert_eq!(fields(SchemaType::Protobuf, text), expected);
    }

    #[test]
    fn a_json_schema_has_a_type_where_it_allows_one_type() {
        let text = r##"{"type": "object", "properties": {"count": {"type": ["integer", "null"]},
            "sizes": {"type": "array", "items": {"type": "number"}}, "any": {}, "parent": {"$ref": "#"},
            "note": {"oneOf": [{"type": "null"}, {"type": "string"}]}}}"##;
        let expected =
            json!({"count": "long", "sizes": {"list": "double"}, "any": "json", "parent": "json", "note": "text"});
        assert_eq!(fields(SchemaType::Json, text), expected);
    }
}
