//! Turns the values of a stream into JSON by their schemas.

use std::sync::Arc;

use liftbridge_client::Client;
use liftbridge_commitlog::empty_means_null;
use liftbridge_schemas::{Decoded, Decoder, Part, PartRule, VALUE_ID_HEADER};

use crate::failure::Failure;
use crate::known_schemas::{KnownSchemas, checks_of};

#[derive(Debug)]
pub(crate) struct Decoding {
    decoder: Decoder,
    pub(crate) schemas: KnownSchemas,
}

/// What decoding needs of a message.
pub(crate) struct Encoded<'a> {
    pub(crate) value: &'a [u8],
    pub(crate) has_key: bool,
    pub(crate) headers: &'a [(&'a [u8], &'a [u8])],
}

impl Encoded<'_> {
    pub(crate) fn is_null(&self) -> bool {
        self.value.is_empty() && empty_means_null(self.has_key, self.headers.iter().copied())
    }

    fn part(&self) -> Part<'_> {
        let header = self.headers.iter().rfind(|(name, _)| *name == VALUE_ID_HEADER.as_bytes());
        Part { bytes: self.value, header: header.map(|(_, value)| *value) }
    }
}

impl Decoding {
    pub(crate) async fn begin(client: &Client, stream: &str) -> Result<Self, Failure> {
        let rule = checks_of(client, stream).await?.and_then(|checks| PartRule::of_values(stream, &checks.value));
        Ok(Self { decoder: Decoder::new(rule.map(Arc::new)), schemas: KnownSchemas::new(client) })
    }

    /// Whether the message should have a schema.
    pub(crate) fn expects_schema(&self, message: &Encoded<'_>) -> bool {
        self.decoder.expects_schema(message.part())
    }

    /// The JSON of a message, or why there is none. `None` for a tombstone.
    pub(crate) async fn decode(&mut self, message: &Encoded<'_>) -> Option<Result<Decoded, String>> {
        if !self.decoder.has_work(message.part(), || message.is_null()) {
            return None;
        }
        Some(self.schemas.give_to(|answers| self.decoder.decode(message.part(), answers)).await)
    }
}
