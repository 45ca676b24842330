//! `subscribe --decode`: turns values into JSON by their schemas.

use std::sync::Arc;

use liftbridge_client::{Client, ReceivedMessage};
use liftbridge_commitlog::KAFKA_NULL_HEADER;
use liftbridge_schemas::{Decoded, Decoder, Part, PartRule, VALUE_ID_HEADER};
use liftbridge_types::TIME_TO_LIVE_HEADER;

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
        let header = message.headers.get(VALUE_ID_HEADER).map(AsRef::as_ref);
        let has = |name: &str| message.headers.contains_key(name);
        let is_null = has(TIME_TO_LIVE_HEADER) && message.key.is_some() || has(KAFKA_NULL_HEADER);
        if message.value.is_empty() && (is_null || header.is_none() && !self.decoder.is_plain()) {
            return None;
        }
        let value = Part { bytes: &message.value, header };
        Some(self.schemas.give_to(|answers| self.decoder.decode(value, answers)).await)
    }
}
