//! Decodes for a reader that keeps the result for good. It must not take a schema that is out of reach for a bad value.

use std::cell::RefCell;

use liftbridge_boxed::boxed;
use liftbridge_commitlog::Record;
use liftbridge_schemas::{DataType, Decoded, DecodedMessage, LookupAnswer, SchemaLookup, ValidateError};
use liftbridge_types::SchemaName;
use tokio::time::Instant;

use super::{Decoding, value_of};
use crate::schemas::lookups::TIMEOUT;

/// Why it is not known yet what a message contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotDecoded {
    /// [Look this up](Decoding::look_up), and try again.
    NeedsLookup(SchemaName),
    /// The client may not read this schema.
    Hidden(SchemaName),
}

/// A part of a message that can have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessagePart {
    /// Its key.
    Key,
    /// Its value.
    Value,
}

/// Gives no answer about a hidden schema, where other readers hear that it does not exist.
struct Exact<'a> {
    decoding: &'a Decoding,
    hidden: RefCell<Option<SchemaName>>,
}

impl Decoding {
    /// Like [`Self::decode_if_encoded`], but the only errors in its result are those of the message itself.
    ///
    /// # Errors
    /// When a schema is out of reach.
    pub fn decode_exactly(&self, record: &Record) -> Result<DecodedMessage, NotDecoded> {
        let key = self.exactly(|answers| self.key_by(record, answers).transpose())?.and_then(Result::ok);
        let has_schema = self.decoder.expects_schema(value_of(record));
        let value = if has_schema { self.exactly(|answers| self.value_by(record, answers))? } else { None };
        Ok(DecodedMessage { key, value })
    }

    /// The type of a decoded key or value.
    ///
    /// # Errors
    /// When an earlier version of its schema has to be looked up.
    pub fn data_type(&self, part: MessagePart, decoded: &Decoded) -> Result<DataType, NotDecoded> {
        let decoder = if part == MessagePart::Key { self.keys.decoder() } else { &self.decoder };
        // Other users' subjects may have the same schema. Their hidden versions count as absent.
        match decoder.data_type(decoded.schema_id, decoded.record, self) {
            Ok(data_type) => Ok(data_type),
            Err(ValidateError::Mismatch(_)) => Ok(DataType::Json),
            Err(ValidateError::NeedsLookup(name)) => Err(NotDecoded::NeedsLookup(name)),
        }
    }

    /// Asks the registry.
    ///
    /// # Errors
    /// Says why it has not answered.
    #[boxed]
    pub async fn look_up(&mut self, name: SchemaName) -> Result<(), String> {
        self.lookups.make_room();
        if self.lookups.failure(&name).is_none() {
            self.lookups.look_up([name.clone()].into(), Instant::now() + TIMEOUT).await;
        }
        self.lookups.failure(&name).map_or(Ok(()), |reason| Err(reason.to_owned()))
    }

    fn exactly<T>(
        &self,
        work: impl FnOnce(&dyn SchemaLookup) -> Option<Result<T, ValidateError>>,
    ) -> Result<Option<Result<T, String>>, NotDecoded> {
        let answers = Exact { decoding: self, hidden: RefCell::new(None) };
        match work(&answers) {
            None => Ok(None),
            Some(Ok(result)) => Ok(Some(Ok(result))),
            Some(Err(ValidateError::Mismatch(reason))) => Ok(Some(Err(reason))),
            Some(Err(ValidateError::NeedsLookup(name))) => {
                Err(answers.hidden.into_inner().map_or(NotDecoded::NeedsLookup(name), NotDecoded::Hidden))
            }
        }
    }
}

impl SchemaLookup for Exact<'_> {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        let Decoding { lookups, may_read, .. } = self.decoding;
        let answer = lookups.find(name)?;
        if answer.found.is_some() && lookups.find_readable(name, &**may_read)?.found.is_none() {
            self.hidden.replace(Some(name.clone()));
            return None;
        }
        Some(answer)
    }
}
