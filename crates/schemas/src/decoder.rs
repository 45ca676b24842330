//! Turns the values and keys of a stream into JSON.

use std::sync::Arc;

use liftbridge_types::{SchemaCheck, SchemaName, SchemaSettings, SchemaType, SubjectVersion};

use crate::confluent::{context_of_subject, without_default_context};
use crate::data_type::DataType;
use crate::framing::{Part, name_of_id};
use crate::language::RecordType;
use crate::lookup::{ResolvedSchema, SchemaLookup, ValidateError};
use crate::mismatch::Mismatch;
use crate::schema::Schema;
use crate::validator::PartRule;

/// Renamed fields are followed through so many earlier versions, in so many subjects of a schema.
const HISTORY_VERSIONS_MAX: u32 = 100;
const SUBJECTS_MAX: usize = 4;

/// A value as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The id of its schema.
    pub schema_id: i32,
    /// Its message in a Protobuf file.
    pub record: RecordType,
    /// The full name of that message. The other languages have one type for each schema, and so `None`.
    pub message_type: Option<String>,
    /// On one line.
    pub json: String,
}

impl Decoded {
    fn new(schema_id: i32, schema: &Schema, record: RecordType, data: &[u8]) -> Result<Self, Mismatch> {
        let message_type = schema.protobuf().map(|_| schema.record_name(record).to_owned());
        Ok(Self { schema_id, record, message_type, json: schema.decode(record, data)? })
    }
}

/// What schemas say about a message.
#[derive(Clone, Debug, Default)]
pub struct DecodedMessage {
    /// `None` if the key has no schema, or does not fit it.
    pub key: Option<Decoded>,
    /// The value, or why it has no JSON. `None` for a tombstone.
    pub value: Option<Result<Decoded, String>>,
}

/// Decodes each value that names a schema, also in a stream without checks.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    /// The stream's rule, if its values have no ids.
    plain: Option<Arc<PartRule>>,
    /// The context of the stream's subject.
    context: Option<String>,
}

/// Decodes the keys that have a schema.
#[derive(Clone, Debug)]
pub struct KeyDecoder {
    decoder: Decoder,
    /// Set if the stream does not check its keys. A plain number of eight bytes also looks like an id with data, so ids
    /// then count only if the registry has this subject.
    usual_subject: Option<SchemaName>,
}

impl KeyDecoder {
    /// For the keys of a stream with these settings.
    pub fn of_stream(stream: &str, settings: &SchemaSettings) -> Self {
        if let Some(rule) = PartRule::of_keys(stream, &settings.key) {
            return Self { decoder: Decoder::new(Some(Arc::new(rule))), usual_subject: None };
        }
        let subject = unchecked_key_subject(settings);
        let subject = without_default_context(&subject).replace('%', stream);
        let context = context_of_subject(&subject).map(str::to_owned);
        Self { decoder: Decoder { plain: None, context }, usual_subject: Some(SchemaName::Latest(subject)) }
    }

    /// The decoder for a key. `None` if the key has no schema.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn for_key(&self, key: Part<'_>, answers: &dyn SchemaLookup) -> Result<Option<&Decoder>, ValidateError> {
        let has_schema = match &self.usual_subject {
            Some(subject) if key.header.is_none() => {
                SchemaName::id_in(key.bytes).is_some_and(|id| id > 0)
                    && answers.find(subject).ok_or_else(|| ValidateError::NeedsLookup(subject.clone()))?.found.is_some()
            }
            _ => self.decoder.expects_schema(key),
        };
        Ok(has_schema.then_some(&self.decoder))
    }

    /// The decoder of the keys that have a schema.
    pub fn decoder(&self) -> &Decoder {
        &self.decoder
    }

    /// The subject that [`Self::for_key`] may ask for.
    pub fn usual_subject(&self) -> Option<&SchemaName> {
        self.usual_subject.as_ref()
    }
}

/// Keys are in the context of the values, unless their own subject names one.
fn unchecked_key_subject(settings: &SchemaSettings) -> String {
    let own = settings.key.subject.as_str();
    let context = context_of_subject(if own.starts_with(':') { own } else { &settings.value.subject });
    let prefix = context.map(|context| format!(":{context}:")).unwrap_or_default();
    // A subject with the name of the record cannot be looked up before the key is decoded.
    let name = if own.contains('@') { "%-key" } else { own.strip_prefix(&prefix).unwrap_or(own) };
    format!("{prefix}{name}")
}

impl Decoder {
    /// For a stream with this rule for values.
    pub fn new(rule: Option<Arc<PartRule>>) -> Self {
        let context = rule.as_ref().and_then(|rule| rule.context.clone());
        Self { plain: rule.filter(|rule| rule.check == SchemaCheck::Plain), context }
    }

    /// For the values of a stream with these settings. Their ids are those of the subject's context, also while the
    /// check is off.
    pub fn of_stream(stream: &str, settings: &SchemaSettings) -> Self {
        let subject = settings.value.subject.replace('%', stream);
        let context = context_of_subject(&subject).map(str::to_owned);
        Self { context, ..Self::new(PartRule::of_values(stream, &settings.value).map(Arc::new)) }
    }

    /// The schema that a value names.
    pub fn schema_name(&self, value: Part<'_>) -> Option<SchemaName> {
        value.framed(self.context.as_deref()).map(|framed| framed.name)
    }

    /// Asks only for the first schema that [`Self::decode`] needs, which is cheap.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn prepare(&self, value: Part<'_>, answers: &dyn SchemaLookup) -> Result<(), ValidateError> {
        match (self.schema_name(value), &self.plain) {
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
        &self,
        schema_id: i32,
        record: RecordType,
        answers: &dyn SchemaLookup,
    ) -> Result<DataType, ValidateError> {
        let found = ResolvedSchema::named(&name_of_id(schema_id, self.context.as_deref()), answers)?;
        let schema = found.compiled()?;
        let mut data_type = schema.data_type(record);
        if schema.schema_type() == SchemaType::Avro {
            for registered in found.versions.iter().take(SUBJECTS_MAX) {
                if let Some(earlier) = avro_type_before(registered, answers)? {
                    data_type.inherit_names(&earlier);
                }
            }
        }
        Ok(data_type)
    }

    /// One value.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn decode(&self, value: Part<'_>, answers: &dyn SchemaLookup) -> Result<Decoded, ValidateError> {
        let Some(framed) = value.framed(self.context.as_deref()) else {
            let rule = self.plain.as_ref().ok_or_else(|| value.unnamed("value", ""))?;
            return rule.with_versions(&*rule.latest(answers)?, answers, |schema_id, schema, record| {
                Decoded::new(schema_id, schema, record, value.bytes)
            });
        };
        let found = ResolvedSchema::named(&framed.name, answers)?;
        let schema = found.compiled()?;
        let decoded = framed.open(schema).and_then(|(record, data)| Decoded::new(found.id, schema, record, data));
        decoded.map_err(|mismatch| ValidateError::Mismatch(mismatch.under(&framed.name)))
    }
}

/// The type of the version before this one, with all names that its fields have had.
fn avro_type_before(at: &SubjectVersion, answers: &dyn SchemaLookup) -> Result<Option<DataType>, ValidateError> {
    // All are looked up before any type is made, because each missing answer starts this again.
    let mut earlier = Vec::new();
    for version in at.version.saturating_sub(HISTORY_VERSIONS_MAX).max(1)..at.version {
        let name = SchemaName::Version(SubjectVersion::new(&*at.subject, version));
        earlier.extend(answers.find(&name).ok_or(ValidateError::NeedsLookup(name))?.found);
    }
    let schemas = earlier.iter().flat_map(|found| &found.schema).filter(|it| it.schema_type() == SchemaType::Avro);
    let types = schemas.filter_map(|schema| Some(schema.data_type(schema.record_named(None).ok()?)));
    Ok(types.reduce(|before, mut next| {
        next.inherit_names(&before);
        next
    }))
}

#[cfg(test)]
mod tests {
    use liftbridge_types::TopicConfigs;

    use super::*;

    #[test]
    fn unchecked_keys_go_by_their_own_subject_and_else_by_the_context_of_the_values() {
        let mut settings = SchemaSettings::of(&TopicConfigs::default());
        settings.value.subject = ":.prod:%-value".to_owned();
        for (own, expected) in [
            ("%-key", ":.prod:orders-key"),
            (":.:%-key", "orders-key"),
            (":.test:ids", ":.test:ids"),
            (":.test:@", ":.test:orders-key"),
        ] {
            settings.key.subject = own.to_owned();
            let keys = KeyDecoder::of_stream("orders", &settings);
            assert_eq!(keys.usual_subject, Some(SchemaName::Latest(expected.to_owned())));
            assert_eq!(keys.decoder.context.as_deref(), context_of_subject(expected));
        }
    }
}
