//! Turns rows of JSON into the values of a checked stream.

use std::sync::Arc;

use liftbridge_types::{Header, SchemaCheck, SchemaName, SubjectVersion};

use crate::finding::{Find, Found, Stop};
use crate::framing::{VALUE_ID_HEADER, prefix};
use crate::judge::PartRule;
use crate::language::RecordType;
use crate::misfit::Misfit;
use crate::row::RowRules;
use crate::schema::Schema;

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
    /// See [`Stop`].
    pub fn new(rule: &PartRule, choice: &EncoderChoice, answers: &dyn Find) -> Result<Self, Stop> {
        let message = choice.message.as_deref();
        if rule.names_record() && message.is_none() {
            return Err(Stop::Misfit(
                "the subject depends on the record: name it with the option `message`".to_owned(),
            ));
        }
        let (subject, has_id) = (rule.subject(message.unwrap_or_default()), rule.check != SchemaCheck::Plain);
        let is_named = has_id || choice.version.is_some();
        let found = if is_named { Found::named(&choice.name(rule), answers)? } else { rule.latest(answers)? };
        let schema = Arc::clone(found.compiled()?);
        let record = schema.record_named(message).map_err(|it| Stop::Misfit(it.under(found.label(&subject))))?;
        let prefix = if has_id { prefix(found.id, &schema, record) } else { Vec::new() };
        Ok(Self { id: found.id, schema, record, prefix })
    }

    /// The id of its schema.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The value for a row. It removes a header that would name another schema.
    ///
    /// # Errors
    /// When the row does not fit.
    pub fn encode(&self, row: &[u8], headers: &mut Vec<Header>, rules: RowRules) -> Result<Vec<u8>, Misfit> {
        let row = str::from_utf8(row).map_err(|_| Misfit::new("the row is not UTF-8"))?;
        let mut value = Vec::with_capacity(self.prefix.len() + row.len());
        value.extend_from_slice(&self.prefix);
        self.schema.encode(self.record, row, rules, &mut value)?;
        headers.retain(|header| header.name != VALUE_ID_HEADER);
        Ok(value)
    }
}
