//! What each language says about a schema.

/// One of the messages of a Protobuf file. Avro and JSON Schema have only one type of record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordType(pub(crate) usize);

/// The texts that stand for a schema.
#[derive(Debug)]
pub(crate) struct Forms {
    /// What the registry gives back.
    pub(crate) stored: String,
    /// Equal for two spellings of the same schema.
    pub(crate) canonical: String,
    /// Also equal if only the order of fields, imports or keys differs.
    pub(crate) normalized: String,
}
