//! `protoc` takes the fields `id` and `ID` in one message of proto3, and `prost-reflect` does not. So the later one
//! has a longer name while it is compiled.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use prost::{DecodeError, Message};
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage, Value};

/// It stands between the name of such a field and a hash of that name.
const MARK: &str = "__liftbridge_similar_";

/// The name that a field has in its file.
pub(super) fn declared(name: &str) -> &str {
    name.split_once(MARK).map_or(name, |(own, _)| own)
}

/// The field with this name in its file, or else in JSON.
pub(super) fn field_named(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let plain = message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name));
    plain.or_else(|| message.get_field_by_name(&longer(name)))
}

/// The name that a field has in JSON unless it has the option `json_name`.
pub(super) fn json_name(name: &str) -> String {
    let capitalized = |word: &str| word.get(..1).map_or_else(String::new, |it| it.to_ascii_uppercase() + &word[1..]);
    let mut words = name.split('_');
    words.next().map(str::to_owned).into_iter().chain(words.map(capitalized)).collect()
}

pub(super) fn occur_in(file: &FileDescriptorProto) -> bool {
    fn has_some(message: &DescriptorProto) -> bool {
        let mut seen = BTreeSet::new();
        message.field.iter().any(|field| !seen.insert(folded(declared(field.name()))))
            || message.nested_type.iter().any(has_some)
    }
    file.syntax() == "proto3" && file.message_type.iter().any(has_some)
}

/// Makes the names of an encoded `FileDescriptorProto` distinct. Equal ones stay, so that the compiler refuses them.
pub(super) fn lengthen(file: &[u8]) -> Result<Vec<u8>, DecodeError> {
    change_messages(file, |message| {
        let mut names = BTreeSet::new();
        let mut folded_names = BTreeSet::new();
        for field in parts(message, "field") {
            let name = name_of(field);
            if names.insert(name.clone()) && !folded_names.insert(folded(&name)) {
                if !field.has_field_by_name("json_name") {
                    field.set_field_by_name("json_name", Value::String(json_name(&name)));
                }
                field.set_field_by_name("name", Value::String(longer(&name)));
            }
        }
    })
}

/// Undoes [`lengthen`].
pub(super) fn restore(file: &[u8]) -> Result<Vec<u8>, DecodeError> {
    change_messages(file, |message| {
        for field in parts(message, "field") {
            field.set_field_by_name("name", Value::String(declared(&name_of(field)).to_owned()));
        }
    })
}

fn longer(name: &str) -> String {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    format!("{name}{MARK}{:x}", hasher.finish())
}

fn folded(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// Only a dynamic message keeps the custom options of a file.
fn change_messages(file: &[u8], change: fn(&mut DynamicMessage)) -> Result<Vec<u8>, DecodeError> {
    let mut file = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), file)?;
    let mut open = Vec::from_iter(parts(&mut file, "message_type"));
    while let Some(message) = open.pop() {
        change(message);
        open.extend(parts(message, "nested_type"));
    }
    Ok(file.encode_to_vec())
}

fn parts<'a>(of: &'a mut DynamicMessage, list: &str) -> impl Iterator<Item = &'a mut DynamicMessage> {
    of.get_field_by_name_mut(list).and_then(Value::as_list_mut).into_iter().flatten().filter_map(Value::as_message_mut)
}

fn name_of(field: &DynamicMessage) -> String {
    field.get_field_by_name("name").as_deref().and_then(Value::as_str).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use liftbridge_types::SchemaType::Protobuf;

    use crate::testing::{JSON, compile, forms, round_trip, schema};

    #[test]
    fn names_that_differ_by_case_keep_their_spelling() {
        let text = "syntax = 'proto3'; message M { string id = 1; optional string ID = 2 [deprecated = true]; }";
        let descriptor = schema(Protobuf, text).serialized().unwrap();
        assert!(forms(Protobuf, &descriptor).stored.contains("optional string ID = 2 [deprecated = true];"));
        assert_eq!(round_trip(&schema(Protobuf, text), "{'ID':'b','id':'a'}", JSON).unwrap(), "{'id':'a','ID':'b'}");
        assert!(compile(Protobuf, &text.replace("ID", "id"), &[]).is_err());
    }
}
