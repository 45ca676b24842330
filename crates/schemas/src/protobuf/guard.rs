//! Refuses the files for which `prost-reflect` would panic, or overflow the stack. It trusts its descriptors.

use std::collections::BTreeMap;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
    UninterpretedOption,
};

use crate::mismatch::InvalidSchema;

/// As deep as the parser lets messages be.
const OPTION_DEPTH_MAX: usize = 32;

/// The options of several descriptors. Their types have no trait in common.
macro_rules! options_of {
    ($all:expr) => {
        $all.into_iter().flat_map(|it| &it.options).flat_map(|it| &it.uninterpreted_option)
    };
}

pub(super) fn check_file(file: &FileDescriptorProto) -> Result<(), InvalidSchema> {
    if let Some(syntax) = file.syntax.as_deref().filter(|it| !matches!(*it, "proto2" | "proto3")) {
        return Err(InvalidSchema::new(format_args!("the syntax is `proto2` or `proto3`, not `{syntax}`")));
    }
    check_top_level_names(file)?;
    let methods = file.service.iter().flat_map(|it| &it.method);
    let own = options_of!([file]).chain(options_of!(&file.extension));
    own.chain(options_of!(&file.service)).chain(options_of!(methods)).try_for_each(check_option)?;
    file.extension.iter().try_for_each(check_default)?;
    check_extension_numbers(&file.extension)?;
    file.enum_type.iter().try_for_each(check_enum)?;
    file.message_type.iter().try_for_each(check_message)
}

/// The library drops a leading dot when it looks a name up, and would not find what it has stored.
fn check_top_level_names(file: &FileDescriptorProto) -> Result<(), InvalidSchema> {
    // The names within a message without a name would be at the top level, too.
    if file.message_type.iter().any(|message| message.name().is_empty()) {
        return Err(InvalidSchema::new("a message has no name"));
    }
    let mut names = vec![file.package()];
    names.extend(file.message_type.iter().map(DescriptorProto::name));
    names.extend(file.enum_type.iter().map(EnumDescriptorProto::name));
    names.extend(file.extension.iter().map(FieldDescriptorProto::name));
    names.extend(file.service.iter().map(ServiceDescriptorProto::name));
    match names.iter().find(|name| name.starts_with('.')) {
        Some(name) => Err(InvalidSchema::new(format_args!("the name `{name:.100}` begins with a dot"))),
        None => Ok(()),
    }
}

/// The library would store the value of one option with the type of the other.
fn check_extension_numbers(extensions: &[FieldDescriptorProto]) -> Result<(), InvalidSchema> {
    let mut seen = BTreeMap::new();
    let differs_from_first = |option: &&FieldDescriptorProto| {
        let own_type = (option.label, option.r#type, option.type_name.clone());
        let extendee = option.extendee().trim_start_matches('.').to_owned();
        *seen.entry((extendee, option.number())).or_insert_with(|| own_type.clone()) != own_type
    };
    match extensions.iter().filter(|it| it.extendee().ends_with("Options")).find(differs_from_first) {
        Some(second) => {
            Err(InvalidSchema::new(format_args!("`{}` has the number of another extension", second.name())))
        }
        None => Ok(()),
    }
}

fn check_message(message: &DescriptorProto) -> Result<(), InvalidSchema> {
    let is_entry = message.options.as_ref().is_some_and(|it| it.map_entry())
        || options_of!([message]).any(|option| option.name.iter().any(|part| part.name_part == "map_entry"));
    if is_entry && !has_key_and_value(message) {
        return Err(InvalidSchema::new(format_args!("`{}` lacks the key or the value of a map", message.name())));
    }
    let own = options_of!([message]).chain(options_of!(message.field.iter().chain(&message.extension)));
    let others = options_of!(&message.oneof_decl).chain(options_of!(&message.extension_range));
    own.chain(others).try_for_each(check_option)?;
    message.field.iter().chain(&message.extension).try_for_each(check_default)?;
    message.enum_type.iter().try_for_each(check_enum)?;
    message.nested_type.iter().try_for_each(check_message)
}

fn has_key_and_value(entry: &DescriptorProto) -> bool {
    let [key, value] = entry.field.as_slice() else { return false };
    let is_scalar = key.type_name.is_none() && !matches!(key.r#type(), Type::Message | Type::Group | Type::Enum);
    let is_key = is_scalar && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes);
    is_key && [key.number(), value.number()] == [1, 2] && entry.field.iter().all(|it| it.label() != Label::Repeated)
}

fn check_default(field: &FieldDescriptorProto) -> Result<(), InvalidSchema> {
    let is_too_large = |escape: &[u8]| matches!(escape, [b'\\', b'4'..=b'7', b'0'..=b'7', b'0'..=b'7']);
    if field.r#type() == Type::Bytes
        && field.default_value().replace(r"\\", " ").as_bytes().windows(4).any(is_too_large)
    {
        return Err(InvalidSchema::new(format_args!("the default of `{}` has a byte above 255", field.name())));
    }
    Ok(())
}

fn check_enum(symbols: &EnumDescriptorProto) -> Result<(), InvalidSchema> {
    options_of!([symbols]).chain(options_of!(&symbols.value)).try_for_each(check_option)
}

fn check_option(option: &UninterpretedOption) -> Result<(), InvalidSchema> {
    if option.name.len() + depth_of(option.aggregate_value()) > OPTION_DEPTH_MAX {
        return Err(InvalidSchema::new(format_args!("an option is nested more than {OPTION_DEPTH_MAX} deep")));
    }
    Ok(())
}

/// The nesting of a value in Protobuf's text format.
fn depth_of(text: &str) -> usize {
    // `end` is the byte that ends the string or the comment that is being read.
    let mut bytes = text.bytes();
    let mut end = None;
    let mut depth = 0_usize;
    let mut deepest = 0;
    while let Some(byte) = bytes.next() {
        match (end, byte) {
            (Some(b'"' | b'\''), b'\\') => drop(bytes.next()),
            (Some(_), _) => end = end.filter(|end| *end != byte),
            (None, b'"' | b'\'') => end = Some(byte),
            (None, b'#') => end = Some(b'\n'),
            (None, b'{' | b'<') => depth += 1,
            (None, b'}' | b'>') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}
