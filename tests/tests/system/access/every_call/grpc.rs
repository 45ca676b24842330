//! The RPCs of the client port. Their names and their fields come from the `.proto` files.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _};
use futures_util::{StreamExt as _, stream};
use prost::encoding;
use protox::prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Map, Value, json};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Request, Status};

use super::protocol::{Answer, Protocol};
use super::site::{Site, TARGET, USER};
use super::table::Row;
use super::{files_below, in_workspace};
use crate::access::Client;

/// Only the port for other servers has these services. Any other service needs rows.
const PEER_SERVICES: [&str; 2] = ["Peer", "PeerGreeting"];

pub(super) struct Grpc {
    definitions: DescriptorPool,
}

impl Grpc {
    pub(super) fn new() -> Self {
        let mut compiler = protox::Compiler::new([in_workspace("proto")]).unwrap();
        let mut definitions = compiler.open_files(files_below("proto", "proto")).unwrap().descriptor_pool();
        definitions.decode_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET).unwrap();
        Self { definitions }
    }

    fn methods(&self) -> impl Iterator<Item = MethodDescriptor> {
        let services = self.definitions.services().filter(|service| !PEER_SERVICES.contains(&service.name()));
        services.flat_map(|service| Vec::from_iter(service.methods()))
    }

    fn method_of(&self, row: &Row) -> MethodDescriptor {
        self.methods().find(|method| name_of(method) == row.call).unwrap_or_else(|| panic!("`{}` is no RPC", row.call))
    }
}

impl Protocol for Grpc {
    const SECTION: &str = "grpc";

    fn calls(&self) -> BTreeSet<String> {
        self.methods().map(|method| name_of(&method)).collect()
    }

    fn sample(&self, site: &Site, row: &Row) -> Value {
        let mut given = row.input.clone();
        // A call of a link ends early if it names another cluster.
        given["cluster_id"] = site.cluster_id.as_str().into();
        sample_of(&self.method_of(row).input(), &given)
    }

    fn encode(&self, row: &Row, input: &Value) -> Vec<u8> {
        encode_message(&self.method_of(row).input(), input)
    }

    async fn send(&self, site: &Site, row: &Row, request: Vec<u8>) -> Answer {
        let client = Client::of(&site.server, USER).await;
        match first_answer(client, &self.method_of(row), request).await {
            Ok(body) => {
                // A call that outlives a denied message has the denial in an answer.
                let is_denial = String::from_utf8_lossy(&body).contains("not authorized");
                Answer { status: Some(Code::Ok.into()), is_denial, body }
            }
            Err(status) => Answer {
                status: Some(status.code().into()),
                is_denial: status.code() == Code::PermissionDenied,
                body: status.message().into(),
            },
        }
    }
}

fn name_of(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().name(), method.name())
}

/// Skips empty messages, because those are only signs of life.
async fn first_answer(client: Client, method: &MethodDescriptor, request: Vec<u8>) -> Result<Vec<u8>, Status> {
    let requests = if method.is_client_streaming() {
        // Some calls take their first message as a greeting, and end without an answer when the requests end.
        stream::iter([request.clone(), request]).chain(stream::pending()).boxed()
    } else {
        stream::iter([request]).boxed()
    };
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let mut grpc = tonic::client::Grpc::new(client.0).max_decoding_message_size(usize::MAX);
    grpc.ready().await.unwrap();
    let mut answers = grpc.streaming(Request::new(requests), path.parse().unwrap(), RawCodec).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        if !answer.is_empty() {
            return Ok(answer);
        }
    }
    Ok(Vec::new())
}

/// Sets all fields, and the first one of each `oneof`.
fn sample_of(message: &MessageDescriptor, given: &Value) -> Value {
    let mut sample = Map::new();
    for field in message.fields() {
        let has_rival =
            field.containing_oneof().is_some_and(|oneof| oneof.fields().any(|rival| sample.contains_key(rival.name())));
        let value = given.get(field.name()).cloned().unwrap_or_else(|| {
            let single = match field.kind() {
                Kind::Message(inner) => sample_of(&inner, given),
                Kind::String | Kind::Bytes => TARGET.into(),
                _ => 0.into(),
            };
            if field.cardinality() == Cardinality::Repeated { json!([single]) } else { single }
        });
        if !has_rival && !value.is_null() {
            sample.insert(field.name().to_owned(), value);
        }
    }
    sample.into()
}

fn encode_message(message: &MessageDescriptor, input: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    for field in message.fields() {
        match &input[field.name()] {
            Value::Null => {}
            Value::Array(elements) => elements.iter().for_each(|element| encode_field(&field, element, &mut bytes)),
            single => encode_field(&field, single, &mut bytes),
        }
    }
    bytes
}

fn encode_field(field: &FieldDescriptor, value: &Value, bytes: &mut Vec<u8>) {
    let tag = field.number();
    let number = || value.as_i64().unwrap_or_else(|| panic!("`{}` takes a number", field.full_name()));
    match field.kind() {
        Kind::Message(inner) => encoding::bytes::encode(tag, &encode_message(&inner, value), bytes),
        Kind::String | Kind::Bytes => encoding::string::encode(tag, &value.as_str().unwrap().to_owned(), bytes),
        Kind::Fixed32 | Kind::Sfixed32 | Kind::Float => {
            encoding::sfixed32::encode(tag, &number().try_into().unwrap(), bytes);
        }
        Kind::Fixed64 | Kind::Sfixed64 | Kind::Double => encoding::sfixed64::encode(tag, &number(), bytes),
        _ => encoding::int64::encode(tag, &number(), bytes),
    }
}

/// Passes the bytes of messages through.
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, target: &mut EncodeBuf<'_>) -> Result<(), Status> {
        target.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining()).into()))
    }
}
