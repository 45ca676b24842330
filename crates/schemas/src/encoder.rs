//! Turns rows of JSON into the values of a checked stream.

use std::sync::Arc;

use liftbridge_types::{Header, SchemaCheck, SchemaName, SubjectVersion};

use crate::framing::{VALUE_ID_HEADER, prefix};
use crate::language::RecordType;
use crate::lookup::{ResolvedSchema, SchemaLookup, ValidateError};
use crate::mismatch::Mismatch;
use crate::row::RowRules;
use crate::schema::Schema;
use crate::validator::PartRule;

/// Which schema a sender wants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncoderChoice {
    /// `None` = the latest one.
    pub version: Option<u32>,
    /// The name of the record. `None` = the first message of a Protobuf file.
    pub message: Option<String>,
}

/// Encodes by one version.
#[derive(Clone, Debug)]
pub struct Encoder {
    id: i32,
    schema: Arc<Schema>,
    record: RecordType,
    prefix: Vec<u8>,
    keeps_mismatches: bool,
}

impl EncoderChoice {
    /// The schema that it means.
    pub fn name(&self, rule: &PartRule) -> SchemaName {
        let subject = rule.subject(self.message.as_deref().unwrap_or_default());
        match self.version {
            Some(version) => SchemaName::Version(SubjectVersion::new(subject, version)),
            None => SchemaName::Latest(subject),
        }
    }
}

impl Encoder {
    /// The encoder for a stream with this rule.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn new(rule: &PartRule, choice: &EncoderChoice, answers: &dyn SchemaLookup) -> Result<Self, ValidateError> {
        let message = choice.message.as_deref();
        if rule.names_record() && message.is_none() {
            return Err(ValidateError::Mismatch(
                "the subject depends on the record: name it with the option `message`, or send an encoded value"
                    .to_owned(),
            ));
        }

        let subject = rule.subject(message.unwrap_or_default());
        let has_id = rule.check != SchemaCheck::Plain;
        let is_named = has_id || choice.version.is_some();
        let found = if is_named { ResolvedSchema::named(&choice.name(rule), answers)? } else { rule.latest(answers)? };
        let schema = Arc::clone(found.compiled()?);
        let record = schema
            .record_named(message)
            .map_err(|mismatch| ValidateError::Mismatch(mismatch.under(found.label(&subject))))?;
        let prefix = if has_id { prefix(found.id, &schema, record) } else { Vec::new() };
        Ok(Self { id: found.id, schema, record, prefix, keeps_mismatches: false })
    }

    /// For a stream that only counts failures: a row that does not fit stays JSON, and the stream's check counts it.
    #[must_use]
    pub fn keeping_mismatches(self, keeps_mismatches: bool) -> Self {
        Self { keeps_mismatches, ..self }
    }

    /// Whether even a short row can take long.
    #[allow(clippy::misnamed_getters, reason = "the field `is_costly` of a schema is about checks")]
    pub fn is_costly(&self) -> bool {
        self.schema.is_costly_to_encode
    }

    /// The names that the columns of CSV can have, such as `address.zip`.
    pub fn field_names(&self) -> Vec<String> {
        self.schema.field_names(self.record)
    }

    /// The id of its schema.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Replaces a row by its value, and removes a header that would name another schema.
    ///
    /// # Errors
    /// When the row does not fit. Nothing is changed then.
    pub fn encode(&self, row: &mut Vec<u8>, headers: &mut Vec<Header>, rules: RowRules) -> Result<(), Mismatch> {
        let mut value = Vec::with_capacity(self.prefix.len() + row.len());
        value.extend_from_slice(&self.prefix);
        let text = str::from_utf8(row).map_err(|_| Mismatch::new("the row is not UTF-8"));
        let encoded = text.and_then(|text| self.schema.encode(self.record, text, rules, &mut value));
        match encoded.and_then(|()| self.schema.fill_empty(self.record, &mut value)) {
            Ok(()) => *row = value,
            Err(_) if self.keeps_mismatches => return Ok(()),
            Err(mismatch) => return Err(mismatch),
        }

        // Such a header wins over the id in the value, so readers would decode with the wrong schema.
        headers.retain(|header| header.name != VALUE_ID_HEADER);
        Ok(())
    }
}
