//! What a command reads: the value or the whole message, decoded or not.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_client::{Client, ReceivedMessage};
use liftbridge_schemas::DecodedMessage;
use tokio::sync::Mutex;

use crate::decoding::{Decoding, Encoded, MessagePart};
use crate::message_view::MessageView;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum InputForm {
    /// The value of the message.
    Value,
    /// The message with its key and all headers, as `subscribe --format json` writes it.
    Json,
}

pub(super) enum NoInput {
    /// The value does not fit its schema, or names none that exists.
    Undecodable(String),
    /// Its schema is out of reach, which is not the fault of the message.
    Outage(String),
}

/// What a command gets of its message.
pub(super) struct Input {
    /// Its standard input.
    pub(super) bytes: Bytes,
    /// The full name of a decoded Protobuf message.
    pub(super) message_type: Option<String>,
}

impl InputForm {
    pub(super) fn write(self, message: &ReceivedMessage, decoded: DecodedMessage) -> Result<Input, NoInput> {
        let message_type = decoded.value.iter().flatten().find_map(|value| value.message_type.clone());
        let bytes = match self {
            Self::Value => {
                decoded.value.and_then(Result::ok).map_or_else(|| message.value.clone(), |it| it.json.into())
            }
            Self::Json => {
                let mut view = MessageView::received(message);
                view.decode(decoded);
                let json = serde_json::to_string(&view).map_err(|error| NoInput::Undecodable(error.to_string()))?;
                (json + "\n").into()
            }
        };
        Ok(Input { bytes, message_type })
    }
}

/// Decodes the values of all streams of the queue.
pub(super) struct Decoders {
    client: Client,
    by_stream: Mutex<BTreeMap<String, Decoding>>,
}

impl Decoders {
    pub(super) fn new(client: &Client) -> Self {
        Self { client: client.clone(), by_stream: Mutex::default() }
    }

    pub(super) async fn decode(&self, message: &ReceivedMessage) -> Result<DecodedMessage, NoInput> {
        let mut by_stream = self.by_stream.lock().await;
        // After a failure it is not put back, because the checks of the stream may have changed.
        let mut decoding = match by_stream.remove(&message.stream) {
            Some(decoding) => decoding,
            None => Decoding::begin(&self.client, &message.stream)
                .await
                .map_err(|error| NoInput::Outage(error.to_string()))?,
        };
        let encoded = Encoded::of(message);
        let decoded = decoding.decode_if_encoded(&encoded).await;
        // An operator can mend that. If it cost attempts, the whole backlog would become dead letters.
        if !encoded.is_marked_as_of_other_registry() {
            decoding.check_registry(&encoded, MessagePart::Value).map_err(NoInput::Outage)?;
        }
        match (decoding.schemas.obstacle(), &decoded.value) {
            (Some(_), Some(Err(reason))) => Err(NoInput::Outage(reason.clone())),
            (Some(error), _) => Err(NoInput::Outage(error.to_string())),
            (None, Some(Err(reason))) => Err(NoInput::Undecodable(reason.clone())),
            (None, _) => {
                by_stream.insert(message.stream.clone(), decoding);
                Ok(decoded)
            }
        }
    }
}
