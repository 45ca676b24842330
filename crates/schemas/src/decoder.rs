//! Turns the values of a stream into JSON.

use std::sync::Arc;

use liftbridge_types::{SchemaCheck, SchemaName, SchemaType};

use crate::data_type::DataType;
use crate::framing::Part;
use crate::language::RecordType;
use crate::lookup::{ResolvedSchema, SchemaLookup, ValidateError};
use crate::validator::PartRule;

/// A value as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The id of its schema.
    pub schema_id: i32,
    /// Its message in a Protobuf file.
    pub record: RecordType,
    /// On one line.
    pub json: String,
}

/// Decodes each value that names a schema, also in a stream without checks.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    /// The stream's rule, if its values have no ids.
    plain: Option<Arc<PartRule>>,
}

impl Decoder {
    /// For a stream with this rule for values.
    pub fn new(rule: Option<Arc<PartRule>>) -> Self {
        Self { plain: rule.filter(|rule| rule.check == SchemaCheck::Plain) }
    }

    /// Asks only for the first schema that [`Self::decode`] needs, which is cheap.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn prepare(&self, value: Part<'_>, answers: &dyn SchemaLookup) -> Result<(), ValidateError> {
        match (value.schema_name(), &self.plain) {
            (Some(name), _) => ResolvedSchema::named(&name, answers).map(drop),
            (None, Some(rule)) => {
                let latest = rule.latest(answers)?;
                // Only Protobuf may need earlier versions.
                if latest.compiled()?.schema_type() != SchemaType::Protobuf {
                    return Ok(());
                }
                rule.with_versions(&latest, answers, |_, schema, record| schema.check(record, value.bytes))
            }
            (None, None) => Ok(()),
        }
    }

    /// Whether a value should have a schema: it names one, or the stream's values have one without that.
    pub fn expects_schema(&self, value: Part<'_>) -> bool {
        self.plain.is_some() || value.header.is_some() || value.schema_name().is_some()
    }

    /// Whether there is a value to decode. An empty one with a schema counts: it is a Protobuf message of defaults.
    pub fn has_work(&self, value: Part<'_>, is_null: impl FnOnce() -> bool) -> bool {
        !value.bytes.is_empty() || (value.header.is_some() || self.plain.is_some()) && !is_null()
    }

    /// The type of the values that were decoded with this schema and record.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn data_type(
        schema_id: i32,
        record: RecordType,
        answers: &dyn SchemaLookup,
    ) -> Result<DataType, ValidateError> {
        Ok(ResolvedSchema::named(&SchemaName::Id(schema_id), answers)?.compiled()?.data_type(record))
    }

    /// One value.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn decode(&self, value: Part<'_>, answers: &dyn SchemaLookup) -> Result<Decoded, ValidateError> {
        let Some(framed) = value.framed() else {
            let rule = self.plain.as_ref().ok_or_else(|| value.unnamed("value", ""))?;
            return rule.with_versions(&*rule.latest(answers)?, answers, |schema_id, schema, record| {
                Ok(Decoded { schema_id, record, json: schema.decode(record, value.bytes)? })
            });
        };
        let found = ResolvedSchema::named(&framed.name, answers)?;
        let schema = found.compiled()?;
        let decoded = framed
            .open(schema)
            .and_then(|(record, data)| Ok(Decoded { schema_id: found.id, record, json: schema.decode(record, data)? }));
        decoded.map_err(|mismatch| ValidateError::Mismatch(mismatch.under(&framed.name)))
    }
}
