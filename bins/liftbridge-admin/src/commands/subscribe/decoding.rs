//! `subscribe --decode`: turns values into JSON by their schemas.

use std::sync::Arc;

use liftbridge_client::{Client, ReceivedMessage};
use liftbridge_commitlog::empty_means_null;
use liftbridge_schemas::{Decoded, Decoder, Part, PartRule, VALUE_ID_HEADER};

use crate::failure::Failure;
use crate::known_schemas::{KnownSchemas, checks_of};

#[derive(Debug)]
pub(super) struct Decoding {
    decoder: Decoder,
    schemas: KnownSchemas,
}

impl Decoding {
    pub(super) async fn begin(client: &Client, stream: &str) -> Result<Self, Failure> {
        let rule = checks_of(client, stream).await?.and_then(|checks| PartRule::of_values(stream, &checks.value));
        Ok(Self { decoder: Decoder::new(rule.map(Arc::new)), schemas: KnownSchemas::new(client) })
    }

    /// The JSON of a message, or why there is none. `None` for a tombstone.
    pub(super) async fn decode(&mut self, message: &ReceivedMessage) -> Option<Result<Decoded, String>> {
        let value = Part { bytes: &message.value, header: message.headers.get(VALUE_ID_HEADER).map(AsRef::as_ref) };
        let headers = message.headers.iter().map(|(name, value)| (name.as_bytes(), &value[..]));
        if !self.decoder.has_work(value, || empty_means_null(message.key.is_some(), headers)) {
            return None;
        }
        Some(self.schemas.give_to(|answers| self.decoder.decode(value, answers)).await)
    }
}
