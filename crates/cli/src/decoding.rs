//! Turns the keys and values of a stream into JSON by their schemas.

use liftbridge_client::{Client, ReceivedMessage, SchemaError};
use liftbridge_commitlog::empty_means_null;
use liftbridge_schemas::{
    DataType, Decoded, DecodedMessage, Decoder, KEY_ID_HEADER, KeyDecoder, OTHER_REGISTRY_HEADER, OtherRegistries,
    Part, VALUE_ID_HEADER,
};
use liftbridge_types::{SchemaSettings, Timestamp, TopicConfigs};

use crate::failure::Failure;
use crate::known_schemas::{KnownSchemas, checks_of};

#[derive(Debug)]
pub(crate) struct Decoding {
    client: Client,
    stream: String,
    /// That of the client when the stream's checks were read.
    connection_count: u64,
    values: Decoder,
    keys: KeyDecoder,
    other_registries: OtherRegistries,
    pub(crate) schemas: KnownSchemas,
}

/// What decoding needs of a message.
pub(crate) struct Encoded<'a> {
    pub(crate) time: Timestamp,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: &'a [u8],
    pub(crate) headers: Vec<(&'a [u8], &'a [u8])>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MessagePart {
    Key,
    Value,
}

impl<'a> Encoded<'a> {
    pub(crate) fn of(message: &'a ReceivedMessage) -> Self {
        let headers = message.headers.iter().map(|(name, value)| (name.as_bytes(), &value[..])).collect();
        Self { time: message.time, key: message.key.as_deref(), value: &message.value, headers }
    }

    pub(crate) fn is_null(&self) -> bool {
        self.value.is_empty() && empty_means_null(self.key.is_some(), self.headers.iter().copied())
    }

    /// Whether it is a copy that no setting can make decodable here.
    pub(crate) fn is_marked_as_of_other_registry(&self) -> bool {
        self.last_header(OTHER_REGISTRY_HEADER).is_some()
    }

    fn part(&self, bytes: &'a [u8], id_header: &str) -> Part<'a> {
        Part { bytes, header: self.last_header(id_header) }
    }

    fn last_header(&self, wanted: &str) -> Option<&'a [u8]> {
        self.headers.iter().rfind(|(name, _)| *name == wanted.as_bytes()).map(|(_, value)| *value)
    }
}

impl Decoding {
    pub(crate) async fn begin(client: &Client, stream: &str) -> Result<Self, Failure> {
        Ok(Self::of_current_cluster(client, stream).await?)
    }

    async fn of_current_cluster(client: &Client, stream: &str) -> Result<Self, SchemaError> {
        let connection_count = client.connection_count();
        let settings = checks_of(client, stream).await?.unwrap_or_else(|| SchemaSettings::of(&TopicConfigs::default()));
        Ok(Self {
            client: client.clone(),
            stream: stream.to_owned(),
            connection_count,
            values: Decoder::of_stream(stream, &settings),
            keys: KeyDecoder::of_stream(stream, &settings),
            other_registries: OtherRegistries::of_stream(&settings),
            schemas: KnownSchemas::new(client),
        })
    }

    /// A new connection may lead to another cluster, whose registry has other schemas under the same ids.
    pub(crate) fn has_new_connection(&self) -> bool {
        self.connection_count != self.client.connection_count()
    }

    /// After a failure, nothing may be decoded, and the next message tries again.
    async fn follow_cluster(&mut self) -> Result<(), SchemaError> {
        if self.has_new_connection() {
            let mut renewed = Self::of_current_cluster(&self.client, &self.stream).await?;
            renewed.schemas.named_types = self.schemas.named_types;
            *self = renewed;
        }
        Ok(())
    }

    fn withhold(&mut self, error: SchemaError) -> DecodedMessage {
        let reason = format!("cannot get the stream's schema settings: {error}");
        self.schemas.note_obstacle(error);
        DecodedMessage { key: None, value: Some(Err(reason)) }
    }

    /// Fails if a part has a schema id that only the registry of another cluster can explain.
    pub(crate) fn check_registry(&self, message: &Encoded<'_>, part: MessagePart) -> Result<(), String> {
        let part = match (part, message.key) {
            (MessagePart::Value, _) => message.part(message.value, VALUE_ID_HEADER),
            (MessagePart::Key, Some(key)) => message.part(key, KEY_ID_HEADER),
            (MessagePart::Key, None) => return Ok(()),
        };
        self.other_registries.check(part, message.time, |name| message.last_header(name))
    }

    /// A value without a schema gets a reason.
    pub(crate) async fn decode(&mut self, message: &Encoded<'_>) -> DecodedMessage {
        if let Err(error) = self.follow_cluster().await {
            return self.withhold(error);
        }
        DecodedMessage { key: self.decode_key(message).await, value: self.decode_value(message).await }
    }

    /// A value without a schema stays as it is. The schemas tell afterwards whether an obstacle has left a part out.
    pub(crate) async fn decode_if_encoded(&mut self, message: &Encoded<'_>) -> DecodedMessage {
        if let Err(error) = self.follow_cluster().await {
            return self.withhold(error);
        }
        self.schemas.forget_obstacle();
        if self.values.expects_schema(message.part(message.value, VALUE_ID_HEADER)) {
            return self.decode(message).await;
        }
        DecodedMessage { key: self.decode_key(message).await, value: None }
    }

    pub(crate) async fn data_type(&mut self, part: MessagePart, decoded: &Decoded) -> Result<DataType, String> {
        let decoder = match part {
            MessagePart::Key => self.keys.decoder(),
            MessagePart::Value => &self.values,
        };
        self.schemas.give_to(|answers| decoder.data_type(decoded.schema_id, decoded.record, answers)).await
    }

    async fn decode_key(&mut self, message: &Encoded<'_>) -> Option<Decoded> {
        let key = message.part(message.key?, KEY_ID_HEADER);
        self.check_registry(message, MessagePart::Key).ok()?;
        let decoder = self.schemas.give_to(|answers| self.keys.for_key(key, answers)).await.ok()??;
        self.schemas.give_to(|answers| decoder.decode(key, answers)).await.ok()
    }

    async fn decode_value(&mut self, message: &Encoded<'_>) -> Option<Result<Decoded, String>> {
        let value = message.part(message.value, VALUE_ID_HEADER);
        if !self.values.has_work(value, || message.is_null()) {
            return None;
        }
        if let Err(reason) = self.check_registry(message, MessagePart::Value) {
            return Some(Err(reason));
        }
        Some(self.schemas.give_to(|answers| self.values.decode(value, answers)).await)
    }
}
