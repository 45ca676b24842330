//! Schemas as a registry keeps them, in the terms of Confluent's registry.

use std::fmt;

/// The language of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemaType {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, `proto2` or `proto3`.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl SchemaType {
    /// All of them.
    pub const ALL: &[Self] = &[Self::Avro, Self::Protobuf, Self::Json];

    /// Its name in a registry.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// The type with this name, in any case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name().eq_ignore_ascii_case(name))
    }
}

/// One version of a subject. A subject is the history of one schema, such as `orders-value`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SubjectVersion {
    /// The subject.
    pub subject: String,
    /// From 1.
    pub version: u32,
}

impl SubjectVersion {
    /// This version of this subject.
    pub fn new(subject: impl Into<String>, version: u32) -> Self {
        Self { subject: subject.into(), version }
    }
}

impl fmt::Display for SubjectVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version {}", self.subject, self.version)
    }
}

/// Another schema that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SchemaReference {
    /// What the schema calls it: the name of an Avro type, the path of an `import`, or the text of a `$ref`.
    pub name: String,
    /// Where it is registered.
    pub target: SubjectVersion,
}

impl SchemaReference {
    /// `name` stands for `target`.
    pub fn new(name: impl Into<String>, target: SubjectVersion) -> Self {
        Self { name: name.into(), target }
    }
}

/// All that one id stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemaDefinition {
    /// Its language.
    pub schema_type: SchemaType,
    /// The schema itself. Protobuf may also be a `FileDescriptorProto` in base64.
    pub text: String,
    /// The schemas that it uses.
    pub references: Vec<SchemaReference>,
    /// Confluent's `metadata`, as JSON. Empty = none. It is only stored.
    pub metadata: String,
    /// The same for `ruleSet`.
    pub rule_set: String,
}

impl SchemaDefinition {
    /// A schema without references.
    pub fn new(schema_type: SchemaType, text: impl Into<String>) -> Self {
        Self { schema_type, text: text.into(), ..Self::default() }
    }
}

/// A schema that a registry has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegisteredSchema {
    /// The id that messages begin with.
    pub id: i32,
    /// The id for the header of a message. Older registries have none.
    pub guid: Option<u128>,
    /// What it stands for.
    pub definition: SchemaDefinition,
    /// Where it is registered. If it was asked for by subject, this is that one version.
    pub versions: Vec<SubjectVersion>,
}

impl RegisteredSchema {
    /// A schema that is in no subject yet.
    pub fn new(id: i32, guid: Option<u128>, definition: SchemaDefinition) -> Self {
        Self { id, guid, definition, versions: Vec::new() }
    }
}

/// A way to ask for a schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SchemaName {
    /// By its id.
    Id(i32),
    /// By its guid.
    Guid(u128),
    /// The newest version of a subject that is not deleted.
    Latest(String),
    /// One version.
    Version(SubjectVersion),
    /// By its id in a context of Confluent's registry. Each context has its own ids.
    IdInContext {
        /// The id.
        id: i32,
        /// Its name, such as `.prod`.
        context: Box<str>,
    },
}

impl SchemaName {
    /// The id in the first five bytes of a value, if it has that form.
    pub fn id_in(value: &[u8]) -> Option<i32> {
        value.strip_prefix(&[0])?.first_chunk().copied().map(i32::from_be_bytes)
    }

    /// The subject that it names.
    pub fn subject(&self) -> Option<&str> {
        match self {
            Self::Id(_) | Self::Guid(_) | Self::IdInContext { .. } => None,
            Self::Latest(subject) | Self::Version(SubjectVersion { subject, .. }) => Some(subject),
        }
    }
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "schema {id}"),
            Self::IdInContext { id, context } => write!(f, "schema {id} of the context `{context}`"),
            Self::Guid(guid) => write!(f, "the schema with the guid {guid:032x}"),
            Self::Latest(subject) => write!(f, "the subject `{subject}`"),
            Self::Version(version) => version.fmt(f),
        }
    }
}
