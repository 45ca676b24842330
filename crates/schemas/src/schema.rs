//! A compiled schema of any language.

use liftbridge_types::SchemaType;

use crate::avro::Avro;
use crate::budget::Budget;
use crate::bundle::Bundle;
use crate::comparison::{Policy, Verdict};
use crate::data_type::{DataType, NamedTypes};
use crate::input::Input;
use crate::json::JsonSchema;
use crate::language::{Forms, RecordType};
use crate::limits::{STORED_SCHEMA_STEPS_MAX, VALUE_STEPS_MAX};
use crate::mismatch::{InvalidSchema, Mismatch};
use crate::protobuf::Protobuf;
use crate::row::{Cell, RowRules};

/// An estimate of the memory for each byte of a schema's text, and for any schema.
const MEMORY_PER_BYTE: usize = 12;
const MEMORY_BYTES_MIN: usize = 16 * 1024;
/// The steps to copy and parse one byte of a text.
const STEPS_PER_BYTE: usize = 8;
/// The names of a schema's fields are listed on the thread of a connection.
const FIELD_NAMES_STEPS_MAX: usize = 200_000;

/// A schema with all that it refers to.
#[derive(Debug)]
pub struct Schema {
    language: Language,
    memory_bytes: usize,
    /// Whether the check of a short value can take long.
    pub(crate) is_costly: bool,
    /// Whether encoding a short row can take long.
    pub(crate) is_costly_to_encode: bool,
    pub(crate) compile_steps: usize,
}

#[derive(Debug)]
enum Language {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(Box<JsonSchema>),
}

impl Schema {
    /// Compiles a schema whose references are all there. This can take long.
    ///
    /// # Errors
    /// When it is invalid, or exceeds a limit.
    pub fn compile(bundle: &Bundle) -> Result<Self, InvalidSchema> {
        Self::compile_within(bundle, STORED_SCHEMA_STEPS_MAX)
    }

    pub(crate) fn compile_within(bundle: &Bundle, steps_max: usize) -> Result<Self, InvalidSchema> {
        let text = &bundle.own().text;
        let imports = bundle.imports()?;
        let budget = Budget::new(steps_max);
        // The bundle counts a reference once, but it is compiled for each of its names.
        budget.spend(STEPS_PER_BYTE * text.len())?;
        imports.iter().try_for_each(|import| budget.spend(STEPS_PER_BYTE * import.text.len()))?;
        let language = match bundle.own().schema_type {
            SchemaType::Protobuf => Language::Protobuf(Protobuf::compile(text, &imports, &budget)?),
            SchemaType::Json => Language::Json(Box::new(JsonSchema::compile(text, &imports, &budget)?)),
            _ => Language::Avro(Avro::compile(text, &imports, &budget)?),
        };

        let pattern_bytes = if let Language::Json(json) = &language { json.pattern_bytes } else { 0 };
        let copy_count = if let Language::Json(json) = &language { json.checker_count() } else { 1 };
        let is_costly = match &language {
            Language::Avro(avro) => avro.is_costly(),
            Language::Protobuf(_) => false,
            Language::Json(json) => json.is_costly(),
        };
        let is_costly_to_encode = is_costly
            || match &language {
                Language::Avro(avro) => avro.is_costly_to_encode(),
                Language::Protobuf(file) => file.is_costly_to_encode(),
                Language::Json(_) => false,
            };
        Ok(Self {
            language,
            is_costly,
            is_costly_to_encode,
            compile_steps: budget.spent(),
            memory_bytes: MEMORY_BYTES_MIN + copy_count * (MEMORY_PER_BYTE * bundle.bytes() + pattern_bytes),
        })
    }

    /// A schema decodes these types unless it is told otherwise here.
    #[must_use]
    pub fn with_named_types(mut self, named_types: NamedTypes) -> Self {
        match &mut self.language {
            Language::Avro(avro) if named_types == NamedTypes::Stored => avro.forget_debeziums_names(),
            Language::Avro(_) => {}
            Language::Protobuf(file) => file.named_types = named_types,
            Language::Json(json) => json.named_types = named_types,
        }
        self
    }

    /// Its language.
    pub fn schema_type(&self) -> SchemaType {
        match self.language {
            Language::Avro(_) => SchemaType::Avro,
            Language::Protobuf(_) => SchemaType::Protobuf,
            Language::Json(_) => SchemaType::Json,
        }
    }

    /// An estimate of the memory that the compiled schema takes.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// `text` is the one that it was compiled from.
    pub(crate) fn forms(&self, text: &str) -> Forms {
        match &self.language {
            Language::Avro(avro) => avro.forms(),
            Language::Protobuf(file) => file.forms(text),
            Language::Json(json) => json.forms(text),
        }
    }

    /// A text that is the same for all spellings of an Avro schema, with or without references. `bundle` is the one
    /// that it was compiled from.
    pub(crate) fn written_out(&self, bundle: &Bundle) -> Option<String> {
        let Language::Avro(avro) = &self.language else { return None };
        avro.written_out(&bundle.imports().ok()?, &Budget::new(STORED_SCHEMA_STEPS_MAX))
    }

    /// The text of an Avro schema with the types of its references written out.
    pub(crate) fn resolved(&self, bundle: &Bundle) -> Result<Option<String>, InvalidSchema> {
        let Language::Avro(avro) = &self.language else { return Ok(None) };
        avro.resolved(&bundle.imports()?, &Budget::new(STORED_SCHEMA_STEPS_MAX)).map(Some).map_err(InvalidSchema::new)
    }

    pub(crate) fn protobuf(&self) -> Option<&Protobuf> {
        if let Language::Protobuf(file) = &self.language { Some(file) } else { None }
    }

    /// Checks what only a new version must meet. Stored and imported ones have messages already.
    pub(crate) fn check_as_new(&self) -> Result<(), InvalidSchema> {
        let Language::Avro(avro) = &self.language else { return Ok(()) };
        avro.check_defaults(&Budget::new(VALUE_STEPS_MAX))
    }

    /// A Protobuf file as a `FileDescriptorProto` in base64.
    pub fn serialized(&self) -> Option<String> {
        self.protobuf().map(Protobuf::serialized)
    }

    /// Whether it reads all values of `writer`. The work is counted in `total`.
    pub(crate) fn compare(&self, writer: &Self, policy: Policy, total: &Budget) -> Verdict {
        match (&self.language, &writer.language) {
            (Language::Avro(reader), Language::Avro(writer)) => reader.reads(writer, total),
            (Language::Protobuf(reader), Language::Protobuf(writer)) => {
                total.count(self.compile_steps / 32);
                Ok(reader.reads(writer))
            }
            (Language::Json(reader), Language::Json(writer)) => reader.reads(writer, policy, total),
            _ => Ok(Err(Mismatch::expected(self.schema_type().name(), writer.schema_type().name()))),
        }
    }

    /// The Protobuf message with this name. `None` = the first one.
    ///
    /// # Errors
    /// When the file has no such message.
    pub fn record_named(&self, name: Option<&str>) -> Result<RecordType, Mismatch> {
        match &self.language {
            Language::Protobuf(file) => file.message_named(name),
            _ if name.is_none_or(|name| name == self.record_name(RecordType(0))) => Ok(RecordType(0)),
            _ => Err(Mismatch::new("the record has another name")),
        }
    }

    /// Reads what follows the id of a schema: for Protobuf, the path to the message.
    #[inline]
    pub(crate) fn read_record_type(&self, input: &mut Input<'_>) -> Result<RecordType, Mismatch> {
        if let Language::Protobuf(file) = &self.language { file.read_path(input) } else { Ok(RecordType(0)) }
    }

    pub(crate) fn write_record_type(&self, record: RecordType, bytes: &mut Vec<u8>) {
        if let Language::Protobuf(file) = &self.language {
            file.write_path(record, bytes);
        }
    }

    /// Gives bytes to an empty value, which would delete its key. Only Protobuf without an id has such values.
    pub(crate) fn fill_empty(&self, record: RecordType, value: &mut Vec<u8>) -> Result<(), Mismatch> {
        match &self.language {
            Language::Protobuf(file) if value.is_empty() => file.write_a_default(record, value),
            _ => Ok(()),
        }
    }

    /// The full name of an Avro type or a Protobuf message, or the `title` of a JSON Schema.
    pub(crate) fn record_name(&self, record: RecordType) -> &str {
        match &self.language {
            Language::Avro(avro) => avro.name(),
            Language::Protobuf(file) => file.message_name(record),
            Language::Json(json) => json.title(),
        }
    }

    /// The type of a record's values.
    pub fn data_type(&self, record: RecordType) -> DataType {
        self.data_type_within(record, VALUE_STEPS_MAX)
    }

    pub(crate) fn field_names(&self, record: RecordType) -> Vec<String> {
        let mut paths = Vec::new();
        self.data_type_within(record, FIELD_NAMES_STEPS_MAX).add_paths("", &mut paths);
        paths
    }

    fn data_type_within(&self, record: RecordType, steps_max: usize) -> DataType {
        match &self.language {
            Language::Avro(avro) => avro.data_type(),
            Language::Protobuf(file) => file.data_type(record),
            Language::Json(json) => json.data_type(&Budget::new(steps_max)),
        }
    }

    /// Checks a value without its id.
    ///
    /// # Errors
    /// The first field that does not fit.
    #[inline]
    pub fn check(&self, record: RecordType, value: &[u8]) -> Result<(), Mismatch> {
        match &self.language {
            Language::Avro(avro) => avro.check(value),
            Language::Protobuf(file) => file.check(record, value),
            Language::Json(json) => json.check(value),
        }
    }

    /// A value without its id, as one line of JSON.
    ///
    /// # Errors
    /// When it does not fit, or its JSON is too large.
    pub fn decode(&self, record: RecordType, value: &[u8]) -> Result<String, Mismatch> {
        let json = match &self.language {
            Language::Avro(avro) => avro.decode(value)?,
            Language::Protobuf(file) => file.decode(record, value)?,
            Language::Json(_) => JsonSchema::decode(value)?,
        };
        String::from_utf8(json).map_err(|_| Mismatch::new("the text is not UTF-8"))
    }

    /// Appends the value for a row of JSON, without an id.
    ///
    /// # Errors
    /// When the row does not fit, or one of its values would change.
    pub fn encode(&self, record: RecordType, row: &str, rules: RowRules, value: &mut Vec<u8>) -> Result<(), Mismatch> {
        if let Language::Protobuf(file) = &self.language {
            file.admit_row(row)?;
        }
        let budget = Budget::new(VALUE_STEPS_MAX);
        let is_field = |name: &str| matches!(&self.language, Language::Json(json) if json.has_property(name, &budget));
        let row = if rules.is_csv { Cell::parse(row)?.nested(&is_field)? } else { Cell::parse(row)? };
        let takes_member = |name: &str| match &self.language {
            Language::Avro(avro) => avro.takes_member(name),
            Language::Protobuf(file) => file.takes_member(record, name),
            Language::Json(json) => json.takes_member(name, &budget),
        };
        if let Cell::Object(members) = &row {
            rules.check_names(members, takes_member)?;
        }
        match &self.language {
            Language::Avro(avro) => avro.encode(&row, rules, &budget, value),
            Language::Protobuf(file) => file.encode(record, &row, rules, value),
            Language::Json(json) => json.encode(&row, rules, &budget, value),
        }
    }
}
