//! How a value or a key names its schema, in Confluent's way.
//!
//! ```text
//! in the bytes:  0 | id (i32, big-endian) | path of a Protobuf message | data
//! in a header:   1 | guid (16 bytes)      | path of a Protobuf message
//! ```

use liftbridge_types::SchemaName;

use crate::input::Input;
use crate::language::RecordType;
use crate::lookup::ValidateError;
use crate::mismatch::Mismatch;
use crate::schema::Schema;

/// The header that names the schema of a value. It wins over the value's first bytes.
pub const VALUE_ID_HEADER: &str = "__value_schema_id";
/// The same for a key.
pub const KEY_ID_HEADER: &str = "__key_schema_id";

/// A value or a key.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    /// Its bytes.
    pub bytes: &'a [u8],
    /// The value of the last header that names its schema.
    pub header: Option<&'a [u8]>,
}

/// A part whose schema is known by name.
#[derive(Debug)]
pub(crate) struct Framed<'a> {
    pub(crate) name: SchemaName,
    /// What follows the name.
    rest: &'a [u8],
    /// The data, if the name is in a header.
    apart: Option<&'a [u8]>,
}

impl<'a> Part<'a> {
    /// The schema that it names.
    pub fn schema_name(self) -> Option<SchemaName> {
        self.framed(None).map(|framed| framed.name)
    }

    /// `context` is that of the stream's subject.
    #[inline]
    pub(crate) fn framed(self, context: Option<&str>) -> Option<Framed<'a>> {
        let (name, rest) = match self.header.unwrap_or(self.bytes).split_first()? {
            (0, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (name_of_id(i32::from_be_bytes(*id), context), rest))?
            }
            (1, rest) if self.header.is_some() => {
                rest.split_first_chunk().map(|(guid, rest)| (SchemaName::Guid(u128::from_be_bytes(*guid)), rest))?
            }
            _ => return None,
        };
        Some(Framed { name, rest, apart: self.header.map(|_| self.bytes) })
    }

    /// Why it names no schema. `what` is `value` or `key`.
    pub(crate) fn unnamed(self, what: &str, advice: &str) -> ValidateError {
        ValidateError::Mismatch(match (self.header, self.bytes.first()) {
            (Some(_), _) => format!("the header `__{what}_schema_id` has no schema id"),
            (None, None | Some(0)) => format!("the {what} is too short for a schema id{advice}"),
            (None, Some(first)) => {
                format!("the {what} begins with `{}`, not with a schema id{advice}", first.escape_ascii())
            }
        })
    }
}

impl<'a> Framed<'a> {
    /// The type of the record, and its data.
    #[inline]
    pub(crate) fn open(&self, schema: &Schema) -> Result<(RecordType, &'a [u8]), Mismatch> {
        let mut input = Input(self.rest);
        Ok((schema.read_record_type(&mut input)?, self.apart.unwrap_or(input.0)))
    }
}

#[inline]
pub(crate) fn name_of_id(id: i32, context: Option<&str>) -> SchemaName {
    match context {
        None => SchemaName::Id(id),
        Some(context) => SchemaName::IdInContext { id, context: context.into() },
    }
}

pub(crate) fn prefix(id: i32, schema: &Schema, record: RecordType) -> Vec<u8> {
    let mut prefix = [&[0][..], &id.to_be_bytes()].concat();
    schema.write_record_type(record, &mut prefix);
    prefix
}
