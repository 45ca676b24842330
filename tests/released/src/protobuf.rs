//! The facts about `.proto` files: calls, and the names, numbers and types of fields and of the values of enums.

use std::path::Path;

use protox::prost_reflect::{Cardinality, FieldDescriptor, Kind, MethodDescriptor};

use crate::facts::Facts;
use crate::{Failure, source_files};

/// The facts of all files in `folder`, which is also where their imports begin.
pub(crate) fn facts(folder: &Path) -> Result<Facts, Failure> {
    let folder = folder.canonicalize()?;
    let mut compiler = protox::Compiler::new([&folder])?;
    let pool = compiler.open_files(source_files::below(&folder, "proto")?)?.descriptor_pool();
    let mut facts = Facts::default();
    for message in pool.all_messages() {
        facts.add(message.full_name(), "message");
        message.fields().for_each(|field| facts.add(field.full_name(), field_fact(&field)));
    }
    for enumeration in pool.all_enums() {
        for value in enumeration.values() {
            facts.add(enumeration.full_name(), format!("{} = {}", value.name(), value.number()));
        }
    }
    for service in pool.services() {
        service.methods().for_each(|method| facts.add(method.full_name(), call_fact(&method)));
    }
    Ok(facts)
}

fn field_fact(field: &FieldDescriptor) -> String {
    let kind = match field.kind() {
        Kind::Message(message) => message.full_name().to_owned(),
        Kind::Enum(enumeration) => enumeration.full_name().to_owned(),
        scalar => format!("{scalar:?}"),
    };
    let place = match field.containing_oneof() {
        Some(group) if group.is_synthetic() => "optional ".to_owned(),
        Some(group) => format!("oneof {}, ", group.name()),
        None if field.cardinality() == Cardinality::Repeated => "repeated ".to_owned(),
        None => String::new(),
    };
    format!("{place}{kind} = {}", field.number())
}

fn call_fact(method: &MethodDescriptor) -> String {
    let stream = |is_stream| if is_stream { "stream " } else { "" };
    let (requests, answers) = (stream(method.is_client_streaming()), stream(method.is_server_streaming()));
    format!("rpc ({requests}{}) returns ({answers}{})", method.input().full_name(), method.output().full_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = "syntax = 'proto3'; package p;
        enum Policy { LEADER = 0; ALL = 1; }
        message Ack { int64 offset = 1; Policy policy = 2; }
        service Api { rpc Publish(Ack) returns (Ack); }";

    fn facts_of(text: &str) -> Facts {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("api.proto"), text).unwrap();
        facts(folder.path()).unwrap()
    }

    #[track_caller]
    fn check(old: &str, new: &str, broken: &[&str]) {
        assert!(RELEASED.contains(old));
        assert_eq!(facts_of(&RELEASED.replace(old, new)).broken_subjects(&facts_of(RELEASED)), broken);
    }

    #[test]
    fn another_number_name_or_type_is_a_break() {
        check("offset = 1", "offset = 3", &["p.Ack.offset"]);
        check("offset = 1", "position = 1", &["p.Ack.offset"]);
        check("int64", "sint64", &["p.Ack.offset"]);
        check("int64", "repeated int64", &["p.Ack.offset"]);
        check("int64", "optional int64", &["p.Ack.offset"]);
        check("ALL = 1", "ALL = 2", &["p.Policy"]);
        check("returns (Ack)", "returns (stream Ack)", &["p.Api.Publish"]);
        check("rpc Publish", "rpc Send", &["p.Api.Publish"]);
    }

    #[test]
    fn new_fields_values_and_calls_are_no_break() {
        check("policy = 2;", "policy = 2; bool duplicate = 3;", &[]);
        check("ALL = 1;", "ALL = 1; NONE = 2;", &[]);
        check("returns (Ack);", "returns (Ack); rpc Send(Ack) returns (Ack);", &[]);
    }
}
