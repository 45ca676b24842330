//! Lets the server check each payment against a JSON Schema, so that readers can rely on it.

use std::error::Error;

use futures_util::StreamExt as _;
use liftbridge_client::{
    AckPolicy, CheckChanges, Client, NewSchema, Outgoing, SchemaCheck, SchemaDefinition,
    SchemaType, Start, Subscribe,
};
use serde::{Deserialize, Serialize};

const SCHEMA: &str = r#"{
    "type": "object",
    "properties": {"customer": {"type": "string"}, "cents": {"type": "integer"}},
    "required": ["customer", "cents"],
    "additionalProperties": false
}"#;

#[derive(Serialize, Deserialize)]
struct Payment {
    customer: String,
    cents: i64,
}

pub(crate) async fn pay(client: &Client) -> Result<(), Box<dyn Error>> {
    let schema = SchemaDefinition::new(SchemaType::Json, SCHEMA);
    client.register_schema(NewSchema::new("rust-payments-value", schema)).await?;
    // `Plain` checks ordinary JSON, without a schema id in front of it.
    let checks = CheckChanges::new().check(SchemaCheck::Plain);
    client.alter_stream_checks("rust-payments", checks).await?;

    let payment = Payment { customer: "ada".into(), cents: 450 };
    let message = Outgoing::new(serde_json::to_vec(&payment)?).ack(AckPolicy::All);
    let ack = client.publish("rust-payments", message).await?.ok_or("no ack")?;

    let place = Subscribe::new("rust-payments").partition(ack.partition);
    let mut messages = client.subscribe(place.start(Start::Offset(ack.offset))).await?;
    let message = messages.next().await.ok_or("the subscription has ended")??;
    let payment: Payment = serde_json::from_slice(&message.value)?;
    println!("decoded a payment of {} cents by {}", payment.cents, payment.customer);
    Ok(())
}
