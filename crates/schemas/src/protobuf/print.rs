//! Writes a descriptor as source text. Two files are the same schema if their texts are equal.

mod options;

use std::collections::{BTreeSet, VecDeque};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax,
};

use self::options::{assignments, bracketed, quoted};
use super::compatibility::is_written_out;
use super::similar_names::{declared, json_name};

/// How a file is written. Messages always keep their order, because values name them by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    AsWritten,
    /// Imports, fields and the values of enums are sorted.
    Sorted,
    /// Maps lose their positions among the nested messages.
    FieldsFirst,
    /// Each map is a repeated field, with a nested message for its entries.
    EntriesWrittenOut,
    /// An empty message takes the index of each entry, for a client that does not count entries.
    Placeholders,
}

struct Printer {
    style: Style,
    syntax: Syntax,
    /// The messages that stand in a field: the entries of maps, and groups. Each is written once.
    inline: BTreeSet<String>,
    written_groups: BTreeSet<String>,
    text: String,
    depth: usize,
}

pub(super) fn file(file: &FileDescriptor, style: Style) -> String {
    let pool = file.parent_pool();
    let own = file.file_descriptor_proto();
    let fields = pool.all_messages().flat_map(|message| Vec::from_iter(message.fields()));
    let inline =
        fields.filter(|it| it.is_map() && style != Style::EntriesWrittenOut || it.is_group()).map(|it| it.kind());
    let inline = inline.chain(pool.all_extensions().filter(ExtensionDescriptor::is_group).map(|it| it.kind()));
    let inline = inline.filter_map(|kind| Some(kind.as_message()?.full_name().to_owned())).collect();

    let mut printer = Printer {
        style,
        syntax: file.syntax(),
        inline,
        written_groups: BTreeSet::new(),
        text: String::new(),
        depth: 0,
    };
    printer.line(if file.syntax() == Syntax::Proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
    if !file.package_name().is_empty() {
        printer.line(&format!("package {};", file.package_name()));
    }

    let import = |(name, index): (&String, i32)| {
        let public = if own.public_dependency.contains(&index) { "public " } else { "" };
        format!("import {public}{};", quoted(name.as_bytes()))
    };
    for line in printer.ordered(own.dependency.iter().zip(0..).map(import), String::clone) {
        printer.line(&line);
    }
    printer.option_lines(&file.options());
    file.messages().for_each(|it| printer.declared(&it));
    file.enums().for_each(|it| printer.enumeration(&it));
    file.extensions().for_each(|it| printer.extension(&it));
    file.services().for_each(|it| printer.service(&it));
    printer.text
}

impl Printer {
    fn line(&mut self, line: &str) {
        self.text.extend(std::iter::repeat_n("  ", self.depth).chain([line, "\n"]));
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn ordered<T, K: Ord>(&self, all: impl Iterator<Item = T>, key: impl FnMut(&T) -> K) -> Vec<T> {
        let mut all = Vec::from_iter(all);
        if self.style == Style::Sorted {
            all.sort_by_cached_key(key);
        }
        all
    }

    fn option_lines(&mut self, options: &DynamicMessage) {
        assignments(options).iter().for_each(|it| self.line(&format!("option {it};")));
    }

    fn declared(&mut self, message: &MessageDescriptor) {
        if !self.inline.contains(message.full_name()) {
            self.block(&format!("message {}", message.name()), |printer| printer.body(message));
        } else if self.style == Style::Placeholders && message.is_map_entry() {
            self.line(&format!("message {}Placeholder {{}}", message.name()));
        }
    }

    fn body(&mut self, message: &MessageDescriptor) {
        self.option_lines(&message.options());
        let mut nested = VecDeque::from_iter(message.child_messages());
        let mut oneofs = BTreeSet::new();
        let fields = message.descriptor_proto().field.iter().filter_map(|it| message.get_field_by_name(it.name()));
        for field in self.ordered(fields, FieldDescriptor::number) {
            // A map or a group makes a nested message, which has to keep its position among the other ones.
            if !matches!(self.style, Style::Sorted | Style::FieldsFirst) && (field.is_map() || field.is_group()) {
                let before = nested.iter().position(|it| field.kind().as_message() == Some(it));
                nested.drain(..before.unwrap_or(0)).for_each(|it| self.declared(&it));
            }
            match field.containing_oneof().filter(is_written_out) {
                Some(oneof) if oneofs.insert(oneof.name().to_owned()) => {
                    self.block(&format!("oneof {}", oneof.name()), |printer| {
                        printer.option_lines(&oneof.options());
                        let members = printer.ordered(oneof.fields(), FieldDescriptor::number);
                        members.iter().for_each(|it| printer.own_field("", it));
                    });
                }
                Some(_) => {}
                None => self.own_field(self.label(field.field_descriptor_proto()), &field),
            }
        }

        for (position, inner) in nested.iter().enumerate() {
            // Sorted fields no longer show which maps and groups stand before it.
            if self.style == Style::Sorted && !self.inline.contains(inner.full_name()) {
                self.line(&format!("// {position}"));
            }
            self.declared(inner);
        }
        message.child_enums().for_each(|it| self.enumeration(&it));
        message.child_extensions().for_each(|it| self.extension(&it));
        message
            .extension_ranges()
            .for_each(|range| self.range("extensions", range.start.into(), i64::from(range.end) - 1));
        message
            .reserved_ranges()
            .for_each(|range| self.range("reserved", range.start.into(), i64::from(range.end) - 1));
        message.reserved_names().for_each(|name| self.line(&format!("reserved {};", quoted(name.as_bytes()))));
    }

    fn range(&mut self, word: &str, first: i64, last: i64) {
        self.line(&if first == last { format!("{word} {first};") } else { format!("{word} {first} to {last};") });
    }

    fn label(&self, field: &FieldDescriptorProto) -> &'static str {
        match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.syntax == Syntax::Proto2 || field.proto3_optional() => "optional ",
            Label::Optional => "",
        }
    }

    fn own_field(&mut self, label: &str, field: &FieldDescriptor) {
        let renamed = Some(field.json_name()).filter(|name| *name != json_name(declared(field.name())));
        let mut options = Vec::from_iter(renamed.map(|name| format!("json_name = {}", quoted(name.as_bytes()))));
        options.extend(assignments(&field.options()));
        self.field(label, field.field_descriptor_proto(), &field.kind(), options);
    }

    fn extension(&mut self, field: &ExtensionDescriptor) {
        self.block(&format!("extend .{}", field.containing_message().full_name()), |printer| {
            let own = field.field_descriptor_proto();
            printer.field(printer.label(own), own, &field.kind(), assignments(&field.options()));
        });
    }

    fn field(&mut self, label: &str, field: &FieldDescriptorProto, kind: &Kind, mut options: Vec<String>) {
        options.extend(field.default_value.as_ref().map(|default| match kind {
            Kind::String => format!("default = {}", quoted(default.as_bytes())),
            // The descriptor has it with escapes.
            Kind::Bytes => format!("default = \"{default}\""),
            _ => format!("default = {default}"),
        }));
        let name = declared(field.name());
        let end = format!("= {}{}", field.number(), bracketed(&options));
        let is_group = field.r#type() == Type::Group && self.depth <= crate::limits::DEPTH_MAX;
        match kind {
            Kind::Message(entry) if entry.is_map_entry() && self.style != Style::EntriesWrittenOut => {
                let [key, value] =
                    [1, 2].map(|number| entry.get_field(number).map_or_else(String::new, |it| type_name(&it.kind())));
                self.line(&format!("map<{key}, {value}> {name} {end};"));
            }
            Kind::Message(group) if is_group && self.written_groups.insert(group.full_name().to_owned()) => {
                self.block(&format!("{label}group {} {end}", group.name()), |printer| printer.body(group));
            }
            _ => self.line(&format!("{label}{} {name} {end};", type_name(kind))),
        }
    }

    fn enumeration(&mut self, symbols: &EnumDescriptor) {
        let values = symbols.enum_descriptor_proto().value.iter().filter_map(|it| symbols.get_value_by_name(it.name()));
        self.block(&format!("enum {}", symbols.name()), |printer| {
            printer.option_lines(&symbols.options());
            for value in printer.ordered(values, |it| (it.number(), it.name().to_owned())) {
                let options = bracketed(&assignments(&value.options()));
                printer.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
            symbols
                .reserved_ranges()
                .for_each(|range| printer.range("reserved", (*range.start()).into(), (*range.end()).into()));
            symbols.reserved_names().for_each(|name| printer.line(&format!("reserved {};", quoted(name.as_bytes()))));
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let side = |is_stream: bool, message: MessageDescriptor| {
            format!("({}.{})", if is_stream { "stream " } else { "" }, message.full_name())
        };
        self.block(&format!("service {}", service.name()), |printer| {
            printer.option_lines(&service.options());
            for method in service.methods() {
                let input = side(method.is_client_streaming(), method.input());
                let output = side(method.is_server_streaming(), method.output());
                let head = format!("rpc {}{input} returns {output}", method.name());
                printer.block(&head, |printer| printer.option_lines(&method.options()));
            }
        });
    }
}

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(symbols) => format!(".{}", symbols.full_name()),
        scalar => format!("{scalar:?}").to_lowercase(),
    }
}
