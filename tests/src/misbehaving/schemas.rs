//! The schemas of the servers under test, and values that are small to send and costly to handle.

use liftbridge_proto::v1;
use liftbridge_proto::v1::schemas_client::SchemasClient;
use serde_json::json;
use tonic::transport::Channel;

use super::Failure;
use super::script::Scale;
use crate::api::{self, Client, wire};
use crate::server::within;

/// A stream of the misbehaving clients. Each of its messages has 9 bytes, and 5 MB as JSON.
pub(super) const NULLS: &str = "nulls";
/// Their queue on it.
pub(super) const NULLS_QUEUE: &str = "null-jobs";
/// Their stream whose check compares each item of a value with a long `enum`.
pub(super) const CHOICES: &str = "choices";
/// The checked stream of the well-behaved user.
pub(super) const INVOICES: &str = "invoices";
pub(super) const INVOICE_SCHEMA: &str = r#"{"type":"record","name":"Invoice","fields":[{"name":"id","type":"long"}]}"#;

/// An array of 999,000 nulls in Avro: the count of its one block, and the end of the blocks.
const MANY_NULLS: [u8; 4] = [0xb0, 0xf9, 0x79, 0];

/// Registers the schemas of these streams, switches their checks on, and fills [`NULLS`].
pub(super) async fn prepare(channel: Channel, scale: Scale) -> Result<(), Failure> {
    let mut registry = SchemasClient::new(channel.clone());
    let choices = Vec::from_iter((0..scale.schema_items).map(|number| [number]));
    let choices = json!({ "type": "array", "items": { "enum": choices } });
    registry.register_schema(registration(CHOICES, "JSON", &choices.to_string())).await?;
    registry.set_check(check(CHOICES, "plain")).await?;
    registry.register_schema(registration(INVOICES, "AVRO", INVOICE_SCHEMA)).await?;
    registry.set_check(check(INVOICES, "full")).await?;

    let nulls = registry.register_schema(registration(NULLS, "AVRO", r#"{"type":"array","items":"null"}"#)).await?;
    let value = [&[0][..], &nulls.into_inner().id.to_be_bytes(), &MANY_NULLS].concat();
    let message = wire::PublishRequest { value: value.into(), ..api::publish(NULLS, 0, "") };
    let mut client = Client::new(channel);
    for _ in 0..scale.expanding_messages {
        within("an ack", client.publish(message.clone())).await?;
    }
    Ok(())
}

/// A schema for the values of a stream.
pub(super) fn registration(stream: &str, schema_type: &str, text: &str) -> v1::RegisterSchemaRequest {
    let definition =
        v1::SchemaDefinition { schema_type: schema_type.to_owned(), text: text.to_owned(), ..Default::default() };
    v1::RegisterSchemaRequest { subject: format!("{stream}-value"), definition: Some(definition), ..Default::default() }
}

/// A valid Protobuf schema. Its compiler holds each field against each reserved number.
pub(super) fn costly_schema(scale: Scale) -> String {
    let field = |number| format!("int32 f{number}={number}; reserved {};", number + 30_000);
    format!("syntax=\"proto3\"; message A{{{}}}", String::from_iter((1..=scale.schema_items / 5).map(field)))
}

/// A value that fits [`CHOICES`]. Each of its items is the last one of the `enum`.
pub(super) fn costly_value(scale: Scale) -> String {
    json!(vec![[scale.schema_items - 1]; scale.schema_items]).to_string()
}

fn check(stream: &str, mode: &str) -> v1::SetCheckRequest {
    v1::SetCheckRequest {
        stream: Some(v1::set_check_request::Stream::Name(stream.to_owned())),
        configs: [("liftbridge.schema.check".to_owned(), mode.to_owned())].into(),
    }
}
