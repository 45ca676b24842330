//! Measures what checks against a schema cost. The reference is the same publisher on a stream without a check.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use bytes::Bytes;
use liftbridge_client::{
    AckPolicy, CheckChanges, Client, ClientBuilder, NewSchema, NewStream, Outgoing, ProducerWindow, PublishError,
    Record, SchemaCheck, SchemaDefinition, SchemaType,
};
use liftbridge_schemas::{Bundle, RowRules, Schema};
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second};
use crate::idempotence::{BATCH_ACKS_MAX, rate_of};
use crate::process::ServerProcess;
use crate::publish::STREAM;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const VALUE_BYTES: usize = 256;
const BODY_ROWS: usize = 40_000;

const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "int"}, {"name": "customer", "type": "string"}, {"name": "price", "type": "double"},
    {"name": "paid", "type": "boolean"}, {"name": "tags", "type": {"type": "array", "items": "string"}},
    {"name": "address", "type": {"type": "record", "name": "Address", "fields": [
        {"name": "street", "type": "string"}, {"name": "zip", "type": "string"}]}},
    {"name": "note", "type": "string"}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3";
    message Order {
        int32 id = 1; string customer = 2; double price = 3; bool paid = 4; repeated string tags = 5;
        Address address = 6; string note = 7;
    }
    message Address { string street = 1; string zip = 2; }"#;
const JSON: &str = r#"{"type": "object", "required": ["id", "customer"], "properties": {
    "id": {"type": "integer"}, "customer": {"type": "string"}, "price": {"type": "number"},
    "paid": {"type": "boolean"}, "tags": {"type": "array", "items": {"type": "string"}},
    "address": {"type": "object", "properties": {"street": {"type": "string"}, "zip": {"type": "string"}}},
    "note": {"type": "string"}}}"#;

struct Case {
    name: &'static str,
    check: SchemaCheck,
    schema_type: SchemaType,
    text: &'static str,
    /// For single messages, and for batches.
    promised: [f64; 2],
}

const fn full(name: &'static str, schema_type: SchemaType, text: &'static str, promised: [f64; 2]) -> Case {
    Case { name, check: SchemaCheck::Full, schema_type, text, promised }
}

const CASES: [Case; 4] = [
    Case { check: SchemaCheck::Id, ..full("id", SchemaType::Avro, AVRO, [0.95, 0.9]) },
    full("full, Avro", SchemaType::Avro, AVRO, [0.85, 0.6]),
    full("full, Protobuf", SchemaType::Protobuf, PROTOBUF, [0.85, 0.6]),
    full("full, JSON Schema", SchemaType::Json, JSON, [0.65, 0.25]),
];

/// One side of a comparison.
#[derive(Clone)]
struct Load {
    builder: ClientBuilder,
    checks: CheckChanges,
    value: Bytes,
    in_batches: bool,
    time: Duration,
}

/// Measures each check, with single messages and with batches.
///
/// # Errors
/// If the server fails, or a message is refused.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let (directory, runtime) = (directory::scratch()?, Runtime::new()?);
    let server = ServerProcess::liftbridged(directory.path())?;
    let (builder, mut rows) = (Client::builder([server.address().to_string()]), Vec::new());
    for case in CASES {
        let value = runtime.block_on(register(builder.clone(), &case))?;
        for (in_batches, promised) in [false, true].into_iter().zip(case.promised) {
            let rate = |check| {
                let checks = CheckChanges::new().check(check).subject(case.schema_type.name());
                let (builder, value, time) = (builder.clone(), value.clone(), scale.publish_time / 2);
                runtime.block_on(runtime.spawn(rate_in_new_stream(Load {
                    builder,
                    checks,
                    value,
                    in_batches,
                    time,
                })))?
            };
            // In this order, a steady drift of the machine affects both sides alike.
            let [ours, reference] = medians(scale.rounds, || {
                let rates = [rate(case.check)?, rate(SchemaCheck::Off)?, rate(SchemaCheck::Off)?, rate(case.check)?];
                Ok([f64::midpoint(rates[0], rates[3]), f64::midpoint(rates[1], rates[2])])
            })?;
            let name = format!("check {}: {}, 256 B", case.name, if in_batches { "batches" } else { "single" });
            rows.push(Row::new(name, ours, Unit::MessagesPerSecond).beside(reference).bound(Bound::AtLeast(promised)));
        }
    }
    rows.push(measure_rows(scale, &runtime, &builder, server.http_address()?)?);
    Ok(rows)
}

/// A stream with a full check, and a value that fits it.
pub(crate) struct CheckedStream {
    pub(crate) name: &'static str,
    pub(crate) value: Bytes,
}

impl CheckedStream {
    pub(crate) async fn create(builder: &ClientBuilder, schema_type: SchemaType) -> Result<Self, Failure> {
        let case = CASES.iter().find(|case| case.schema_type == schema_type).ok_or("there is no such case")?;
        let value = register(builder.clone(), case).await?;
        let name = schema_type.name();
        let checks = CheckChanges::new().check(SchemaCheck::Full).subject(name);
        builder.clone().connect().await?.create_checked_stream(NewStream::new(name), checks).await?;
        Ok(Self { name, value })
    }
}

/// Sends one body of CSV again and again: to a stream that encodes it as Avro, and to one that stores it as JSON.
fn measure_rows(scale: &Scale, runtime: &Runtime, builder: &ClientBuilder, http: SocketAddr) -> Result<Row, Failure> {
    let client = runtime.block_on(builder.clone().connect())?;
    let flat = AVRO.replace(r#" {"name": "tags", "type": {"type": "array", "items": "string"}},"#, "");
    runtime.block_on(client.register_schema(NewSchema::new("rows", SchemaDefinition::new(SchemaType::Avro, flat))))?;
    let row = format!("{:n<VALUE_BYTES$}\n", "4711,Ada Lovelace,19.99,true,12 St James's Square,SW1Y 4JH,");
    let body = format!("id,customer,price,paid,address.street,address.zip,note\n{}", row.repeat(BODY_ROWS));
    let rate = |check| -> Result<f64, Failure> {
        let checks = CheckChanges::new().check(check).subject("rows");
        runtime.block_on(client.create_checked_stream(NewStream::new(STREAM), checks))?;
        let (began, mut count) = (Instant::now(), 0);
        while began.elapsed() < scale.publish_time / 2 {
            let answer = post_csv(http, &body)?;
            if !answer.starts_with("HTTP/1.1 200") || answer.contains("schema_id") == (check == SchemaCheck::Off) {
                return Err(format!("the rows get {answer}").into());
            }
            count += BODY_ROWS as u64;
        }
        let rate = per_second(count, began.elapsed());
        runtime.block_on(client.delete_stream(STREAM))?;
        Ok(rate)
    };
    let [ours, reference] = medians(scale.rounds, || Ok([rate(SchemaCheck::Full)?, rate(SchemaCheck::Off)?]))?;
    let row = Row::new("CSV into Avro, beside CSV into JSON", ours, Unit::MessagesPerSecond);
    Ok(row.beside(reference).bound(Bound::AtLeast(0.5)))
}

/// Returns the whole answer.
fn post_csv(http: SocketAddr, body: &str) -> Result<String, Failure> {
    let (mut socket, mut answer, length) = (TcpStream::connect(http)?, String::new(), body.len());
    let head = format!("host: {http}\r\nconnection: close\r\ncontent-length: {length}");
    socket.write_all(format!("POST /v1/streams/{STREAM}/publish/csv HTTP/1.1\r\n{head}\r\n\r\n").as_bytes())?;
    socket.write_all(body.as_bytes())?;
    socket.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Registers the schema. Returns a value that fits it.
async fn register(builder: ClientBuilder, case: &Case) -> Result<Bytes, Failure> {
    let (client, definition) = (builder.connect().await?, SchemaDefinition::new(case.schema_type, case.text));
    let id = client.register_schema(NewSchema::new(case.schema_type.name(), definition.clone())).await?.id;
    let schema = Schema::compile(&Bundle::new(definition))?;
    let path: &[u8] = if case.schema_type == SchemaType::Protobuf { &[0] } else { &[] };
    let (mut value, mut note) = (Vec::new(), String::new());
    while value.len() < VALUE_BYTES {
        note.push('n');
        let row = format!(
            r#"{{"id":4711,"customer":"Ada Lovelace","price":19.99,"paid":true,"tags":["gift","express"],{}"note":"{note}"}}"#,
            r#""address":{"street":"12 St James's Square","zip":"SW1Y 4JH"},"#
        );
        value = [&[0], &id.to_be_bytes()[..], path].concat();
        schema.encode(schema.record_named(None)?, &row, RowRules::default(), &mut value)?;
    }
    Ok(value.into())
}

/// Creates a stream, publishes to it, and deletes it. Returns the messages per second.
async fn rate_in_new_stream(Load { builder, checks, value, in_batches, time }: Load) -> Result<f64, Failure> {
    let client = if in_batches { builder } else { builder.without_batches() }.connect().await?;
    client.create_checked_stream(NewStream::new(STREAM), checks).await?;
    let is_refused =
        matches!(client.publish(STREAM, Outgoing::new("no id")).await, Err(PublishError::BadRequest { .. }));
    if is_refused != client.stream_checks(STREAM).await?.is_on() {
        return Err("the stream does not have the check that was to be measured".into());
    }
    let rate = if in_batches {
        let producer = client.producer_for(STREAM).ack(AckPolicy::All).build().await?;
        rate_of(|_| producer.send(Record::new(&value)), BATCH_ACKS_MAX, time).await?
    } else {
        let producer = client.producer();
        let publish = |_| producer.publish(STREAM, Outgoing::new(value.clone()).ack(AckPolicy::All));
        rate_of(publish, ProducerWindow::default().messages as usize, time).await?
    };
    client.delete_stream(STREAM).await?;
    client.close().await;
    Ok(rate)
}
