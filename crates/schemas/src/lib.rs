//! Avro, Protobuf and JSON Schema, and a registry of them. Nothing here does I/O.
//!
//! | part | job |
//! |---|---|
//! | [`Schema`] | a compiled schema: it checks, encodes and decodes values, and is compared with other versions |
//! | [`Validator`], [`Encoder`], [`Decoder`] | do that for the messages of a stream, and name missing schemas |
//! | [`Registry`] | subjects, versions and ids, as they follow from the records of `__schemas` |
//! | [`confluent`] | the JSON of Confluent's REST API |
//!
//! ```
//! use liftbridge_schemas::{Bundle, RowRules, Schema};
//! use liftbridge_types::{SchemaDefinition, SchemaType};
//!
//! let text = r#"{"type": "record", "name": "Order", "fields": [{"name": "count", "type": "int"}]}"#;
//! let schema = Schema::compile(&Bundle::new(SchemaDefinition::new(SchemaType::Avro, text)))?;
//! let record = schema.record_named(None)?;
//! let mut value = Vec::new();
//! schema.encode(record, r#"{"count": 3}"#, RowRules::default(), &mut value)?;
//! assert_eq!(value, [6]);
//! assert_eq!(schema.decode(record, &value)?, r#"{"count":3}"#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod avro;
mod budget;
mod bundle;
mod comparison;
pub mod confluent;
mod data_type;
mod decoder;
mod encoder;
mod framing;
mod hashes;
mod input;
mod json;
mod language;
mod limits;
mod lookup;
mod message_indexes;
mod mismatch;
mod numbers;
mod other_registries;
mod protobuf;
mod registry;
mod row;
mod schema;
#[cfg(test)]
mod testing;
mod times;
mod validator;

pub use bundle::Bundle;
pub use data_type::{Branch, DataField, DataType, FieldIdentity, NamedTypes};
pub use decoder::{Decoded, DecodedMessage, Decoder, KeyDecoder};
pub use encoder::{Encoder, EncoderChoice};
pub use framing::{KEY_ID_HEADER, Part, VALUE_ID_HEADER};
pub use language::RecordType;
pub use limits::TEXT_BYTES_MAX;
pub use lookup::{LookupAnswer, ResolvedSchema, SchemaLookup, ValidateError};
pub use message_indexes::{adopt_message_indexes, ambiguous_messages};
pub use mismatch::{InvalidSchema, Mismatch};
pub use other_registries::{OTHER_REGISTRY_HEADER, OtherRegistries};
pub use protobuf::ClientLibrary;
pub use registry::{
    Change, Code, Config, ContractSettings, Decision, Deleted, Entry, Imported, Level, Mode, Outcome, Record,
    Registration, Registry, RegistryError, Stored, StrayVersion, TextFormat, View, WantedVersion,
};
pub use row::RowRules;
pub use schema::Schema;
pub use times::{DateRules, Dates};
pub use validator::{PartRule, Validation, Validator};
