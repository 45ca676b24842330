//! Holds the FlatBuffers code against `messages.fbs`, the `.proto` files and Google's library. That library builds and
//! verifies messages as the text of the schema describes them.

#![allow(clippy::unwrap_used, reason = "a helper of tests may fail as loudly as a test")]

use std::collections::HashMap;
use std::fmt::Debug;

use bytes::Bytes;
use flatbuffers::{
    FlatBufferBuilder, ForwardsUOffset, TableFinishedWIPOffset, Vector, Verifiable, Verifier, VerifierOptions,
    WIPOffset,
};
use liftbridge_proto::flatbuffers::{Decode, Encode, Field, Malformed, TABLES_MAX, decode, encode};
use liftbridge_proto::{api, v1};
use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};

type Built = WIPOffset<TableFinishedWIPOffset>;

/// The fields or values of a table or an enum of the schema, each split at `separator`.
fn declared(kind: &str, name: &str, separator: char) -> Vec<(String, String)> {
    let lines = include_str!("../liftbridge/v1/messages.fbs").lines();
    let schema: String = lines.filter_map(|line| line.split("//").next()).collect();
    let (_, rest) = schema.split_once(&format!("{kind} {name} ")).unwrap();
    let body = rest.split(['{', '}']).nth(1).unwrap();
    let items = body.split([';', ',']).filter_map(|item| item.split_once(separator));
    items.map(|(name, rest)| (name.trim().to_owned(), rest.trim().to_owned())).collect()
}

/// The fields of a table, each with its position in the vtable, its name and its type.
fn fields(table: &str) -> impl Iterator<Item = (u16, (String, String))> + use<> {
    (4..).step_by(2).zip(declared("table", table, ':'))
}

/// The protobuf field of this name, whichever way the `.proto` file spells it.
fn twin(message: &MessageDescriptor, name: &str) -> FieldDescriptor {
    let plain = |name: &str| name.replace('_', "").to_lowercase();
    message.fields().find(|field| plain(field.name()) == plain(name)).unwrap()
}

/// The type that the schema must have for a protobuf field.
fn schema_type(field: &FieldDescriptor) -> String {
    match field.kind() {
        _ if field.is_map() => "[Header]".to_owned(),
        Kind::Bytes if field.is_list() => "[Batch]".to_owned(),
        Kind::Uint32 | Kind::Uint64 if field.supports_presence() => "ulong = null".to_owned(),
        Kind::Bytes => "[ubyte]".to_owned(),
        Kind::String => "string".to_owned(),
        Kind::Bool => "bool".to_owned(),
        Kind::Int32 => "int".to_owned(),
        Kind::Uint32 => "uint".to_owned(),
        Kind::Int64 => "long".to_owned(),
        Kind::Uint64 => "ulong".to_owned(),
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(values) => {
            let name: String = values.full_name().split('.').skip(1).collect();
            let expected = values.values().map(|value| (value.name().to_owned(), value.number().to_string()));
            assert_eq!(declared("enum", &format!("{name} : int"), '='), expected.collect::<Vec<_>>());
            name
        }
        other => panic!("no FlatBuffers type is known for {other:?}"),
    }
}

/// A message whose `chosen` fields are set, each to a value of its own.
fn sample(descriptor: &MessageDescriptor, chosen: &dyn Fn(&FieldDescriptor) -> bool) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(chosen) {
        let bytes = |count| Value::Bytes(field.name().repeat(count).into());
        let value = match field.kind() {
            _ if field.is_map() => Value::Map((0..3).map(|n| (MapKey::String("é".repeat(n)), bytes(n))).collect()),
            Kind::Bytes if field.is_list() => Value::List((1..5).map(bytes).collect()),
            // This value differs from an absent one.
            Kind::Uint32 if field.supports_presence() => Value::U32(0),
            Kind::Uint64 if field.supports_presence() => Value::U64(0),
            Kind::Bytes => bytes(1),
            Kind::String => Value::String(field.name().to_owned()),
            Kind::Bool => Value::Bool(true),
            Kind::Int32 => Value::I32(i32::MIN + field.number().cast_signed()),
            Kind::Uint32 => Value::U32(u32::MAX - field.number()),
            Kind::Int64 => Value::I64(i64::MIN + i64::from(field.number())),
            Kind::Uint64 => Value::U64(u64::MAX - u64::from(field.number())),
            Kind::Enum(values) => Value::EnumNumber(values.values().last().unwrap().number()),
            Kind::Message(inner) => Value::Message(sample(&inner, &|_| true)),
            other => panic!("no sample is known for {other:?}"),
        };
        message.set_field(&field, value);
    }
    message
}

/// Builds a `Header` or a `Batch`.
fn build_entry(builder: &mut FlatBufferBuilder<'_>, table: &str, parts: &[(&str, &[u8])]) -> Built {
    let parts = HashMap::<_, _>::from_iter(parts.iter().copied());
    let offsets: Vec<_> = fields(table).map(|(at, (name, _))| (at, builder.create_vector(parts[&*name]))).collect();
    let start = builder.start_table();
    offsets.into_iter().for_each(|(at, offset)| builder.push_slot_always(at, offset));
    builder.end_table(start)
}

fn build(builder: &mut FlatBufferBuilder<'_>, message: &DynamicMessage) -> Built {
    let descriptor = message.descriptor();
    let all = fields(descriptor.name()).map(|(at, (name, _))| (at, twin(&descriptor, &name)));
    let set = all.filter(|(_, field)| message.has_field(field));
    let mut slots = Vec::new();
    for (at, field) in set {
        let value = message.get_field(&field);
        let offset = match &*value {
            Value::String(text) => Some(builder.create_string(text).as_union_value()),
            Value::Bytes(bytes) => Some(builder.create_vector(&bytes[..]).as_union_value()),
            Value::Message(inner) => Some(build(builder, inner).as_union_value()),
            Value::List(batches) => {
                let parts = batches.iter().map(|batch| [("data", &batch.as_bytes().unwrap()[..])]);
                let tables: Vec<_> = parts.map(|parts| build_entry(builder, "Batch", &parts)).collect();
                Some(builder.create_vector(&tables).as_union_value())
            }
            Value::Map(headers) => {
                let parts = headers.iter().map(|(name, value)| {
                    [("name", name.as_str().unwrap().as_bytes()), ("value", &value.as_bytes().unwrap()[..])]
                });
                let tables: Vec<_> = parts.map(|parts| build_entry(builder, "Header", &parts)).collect();
                Some(builder.create_vector(&tables).as_union_value())
            }
            _ => None,
        };
        // Every number that can be absent has 64 bits in the schema.
        let value = match *value {
            Value::U32(number) if field.supports_presence() => Value::U64(number.into()),
            _ => value.into_owned(),
        };
        slots.push((at, value, offset));
    }
    let start = builder.start_table();
    for (at, value, offset) in slots {
        match value {
            Value::Bool(flag) => builder.push_slot_always(at, flag),
            Value::I32(number) | Value::EnumNumber(number) => builder.push_slot_always(at, number),
            Value::U32(number) => builder.push_slot_always(at, number),
            Value::I64(number) => builder.push_slot_always(at, number),
            Value::U64(number) => builder.push_slot_always(at, number),
            _ => builder.push_slot_always(at, offset.unwrap()),
        }
    }
    builder.end_table(start)
}

fn finished(mut builder: FlatBufferBuilder<'_>, root: Built) -> Bytes {
    builder.finish_minimal(root);
    Bytes::copy_from_slice(builder.finished_data())
}

/// Checks bounds, alignment and strings of the table that the offset at `at` points to.
fn verify(verifier: &mut Verifier<'_, '_>, table: &str, at: usize) {
    let start = at + verifier.get_uoffset(at).unwrap() as usize;
    let mut visited = verifier.visit_table(start).unwrap();
    for (slot, (_, kind)) in fields(table) {
        let Some(at) = visited.deref(slot).unwrap() else { continue };
        let verifier = visited.verifier();
        match &*kind {
            "bool" => bool::run_verifier(verifier, at).unwrap(),
            "long" | "ulong" | "ulong = null" => u64::run_verifier(verifier, at).unwrap(),
            "string" => ForwardsUOffset::<&str>::run_verifier(verifier, at).unwrap(),
            "[ubyte]" => ForwardsUOffset::<Vector<'_, u8>>::run_verifier(verifier, at).unwrap(),
            "Ack" | "PublishAsyncError" | "Consumer" | "ProducerStamp" => verify(verifier, &kind, at),
            "[Header]" | "[Batch]" => {
                let list = at + verifier.get_uoffset(at).unwrap() as usize;
                for entry in 1..=verifier.get_uoffset(list).unwrap() as usize {
                    verify(verifier, kind.trim_matches(['[', ']']), list + 4 * entry);
                }
            }
            _ => u32::run_verifier(verifier, at).unwrap(),
        }
    }
    visited.finish();
}

fn encoded(message: &impl Encode) -> Bytes {
    let mut bytes = Vec::new();
    encode(message, &mut bytes);
    bytes.into()
}

fn check<T: Encode + Decode + prost::Message + Default + PartialEq + Debug>(pool: &DescriptorPool, name: &str) {
    let descriptor = pool.get_message_by_name(name).unwrap();
    assert_eq!(fields(descriptor.name()).count(), descriptor.fields().len(), "fields of {name}");
    for (_, (field, kind)) in fields(descriptor.name()) {
        assert_eq!(kind, schema_type(&twin(&descriptor, &field)), "{name}.{field}");
    }
    let mut samples: Vec<_> = descriptor.fields().map(|only| sample(&descriptor, &|field| *field == only)).collect();
    samples.extend([sample(&descriptor, &|_| false), sample(&descriptor, &|_| true)]);
    for sample in samples {
        let expected: T = sample.transcode_to().unwrap();
        let mut builder = FlatBufferBuilder::new();
        let root = build(&mut builder, &sample);
        assert_eq!(decode(&finished(builder, root)).as_ref(), Ok(&expected));

        let ours = encoded(&expected);
        verify(&mut Verifier::new(&VerifierOptions::default(), &ours), descriptor.name(), 0);
        assert_eq!(decode(&ours).as_ref(), Ok(&expected));
        check_damaged(&ours, &expected);
    }
}

/// No changed byte causes a panic. A message that is cut short is refused, unless only padding is missing.
fn check_damaged<T: Decode + PartialEq + Debug>(sound: &Bytes, expected: &T) {
    for at in 0..sound.len() {
        assert!(decode::<T>(&sound.slice(..at)).ok().is_none_or(|read| read == *expected), "cut at {at}");
        for byte in [0, 1, 0x7f, 0x80, 0xff] {
            let mut damaged = sound.to_vec();
            damaged[at] = byte;
            drop(decode::<T>(&damaged.into()));
        }
    }
}

#[test]
fn the_code_the_schema_and_the_proto_files_agree() {
    let mut compiler = protox::Compiler::new([env!("CARGO_MANIFEST_DIR")]).unwrap();
    let pool = compiler.open_file("liftbridge/v1/batches.proto").unwrap().descriptor_pool();
    check::<api::PublishRequest>(&pool, "proto.PublishRequest");
    check::<api::ProducerStamp>(&pool, "proto.ProducerStamp");
    check::<api::Ack>(&pool, "proto.Ack");
    check::<api::PublishAsyncError>(&pool, "proto.PublishAsyncError");
    check::<api::PublishResponse>(&pool, "proto.PublishResponse");
    check::<api::Consumer>(&pool, "proto.Consumer");
    check::<api::SubscribeRequest>(&pool, "proto.SubscribeRequest");
    check::<api::Message>(&pool, "proto.Message");
    check::<v1::AppendRequest>(&pool, "liftbridge.v1.AppendRequest");
    check::<v1::AppendResponse>(&pool, "liftbridge.v1.AppendResponse");
    check::<v1::ReadResponse>(&pool, "liftbridge.v1.ReadResponse");
}

#[test]
fn keys_values_and_batches_are_slices_of_the_received_bytes() {
    let is_within = |part: &Bytes, whole: &Bytes| whole.as_ptr_range().contains(&part.as_ptr());
    let bytes = encoded(&api::PublishRequest { key: "k".into(), value: "v".into(), ..Default::default() });
    let read: api::PublishRequest = decode(&bytes).unwrap();
    assert!(is_within(&read.key, &bytes) && is_within(&read.value, &bytes));
    let bytes = encoded(&v1::AppendRequest { batch: "b".into(), ..Default::default() });
    assert!(is_within(&decode::<v1::AppendRequest>(&bytes).unwrap().batch, &bytes));
}

/// Reads a request with `distinct` headers of `value_bytes` each. Its vector names each of them `times` times.
fn with_headers(distinct: usize, value_bytes: usize, times: usize) -> Result<api::PublishRequest, Malformed> {
    let mut builder = FlatBufferBuilder::new();
    let mut headers = Vec::new();
    for _ in 0..distinct {
        let value = (value_bytes > 0).then(|| builder.create_vector(&vec![7_u8; value_bytes]));
        let start = builder.start_table();
        value.into_iter().for_each(|value| builder.push_slot_always(6, value));
        headers.push(builder.end_table(start));
    }
    let headers = builder.create_vector(&headers.repeat(times));
    let start = builder.start_table();
    builder.push_slot_always(12, headers);
    let root = builder.end_table(start);
    decode(&finished(builder, root))
}

#[test]
fn a_small_message_cannot_describe_a_large_one() {
    assert_eq!(with_headers(1, 10_000, 2).unwrap().headers[""].len(), 10_000);
    assert_eq!(with_headers(1, 10_000, 3), Err(Malformed::Repeated));
    assert_eq!(with_headers(1, 0, 1000), Err(Malformed::Repeated));
    assert_eq!(with_headers(TABLES_MAX - 1, 0, 1).unwrap().headers.len(), 1);
    assert_eq!(with_headers(TABLES_MAX, 0, 1), Err(Malformed::TooManyTables));
}

#[test]
fn each_kind_of_damage_is_named() {
    let read = |bytes: &'static [u8]| decode::<api::Consumer>(&Bytes::from_static(bytes));
    assert_eq!(read(b"\x08\0\0\0\x04\0\x04\0\x04\0\0\0"), Ok(api::Consumer::default()));
    assert_eq!(read(b"\x08\0\0\0\x03\0\x04\0\x04\0\0\0"), Err(Malformed::Vtable));
    assert_eq!(read(b"\x08\0\0\0\x04\0\x04\0\0\0\0\x80"), Err(Malformed::Outside));
    assert_eq!(read(b""), Err(Malformed::Outside));
    let not_text = encoded(&api::PublishRequest { key: Bytes::from_static(b"\xff"), ..Default::default() });
    assert_eq!(decode::<api::Consumer>(&not_text), Err(Malformed::Text));
}

#[test]
fn fields_of_a_newer_schema_are_passed_over() {
    let newer = [
        Field::int(2),
        Field::bytes("why"),
        Field::Absent,
        Field::Absent,
        Field::Absent,
        Field::long(7),
        Field::bytes("more"),
    ];
    assert_eq!(
        decode(&encoded(&newer)),
        Ok(api::PublishAsyncError { code: 2, message: "why".to_owned(), ..Default::default() })
    );
}
