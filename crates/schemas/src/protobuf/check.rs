//! Checks Protobuf's bytes. An unknown field is a fault, because otherwise nearly any bytes would pass.

use std::collections::BTreeMap;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};

use super::Protobuf;
use super::similar_names::declared;
use crate::input::{Input, Items};
use crate::language::RecordType;
use crate::mismatch::Mismatch;

/// The wire types.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
pub(super) const LENGTH_DELIMITED: u64 = 2;
pub(super) const GROUP_START: u64 = 3;
pub(super) const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

/// What the check needs of one message.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) descriptor: MessageDescriptor,
    pub(super) nested: Vec<RecordType>,
    /// By number.
    fields: Vec<Field>,
    /// The positions of the required fields. A message pays only for these, because it must have bytes for each.
    required: Vec<usize>,
}

#[derive(Debug)]
struct Field {
    number: u64,
    name: String,
    content: Content,
    label: Label,
    /// Its position among the required fields.
    rank: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
enum Content {
    /// With its wire type.
    Number(u64),
    Text,
    Bytes,
    Message(RecordType),
    Group(RecordType),
}

/// The message that is being read.
#[derive(Clone, Copy)]
struct OpenMessage {
    record: RecordType,
    /// The number of its field, if it is a group.
    group: Option<u64>,
    depth: usize,
}

/// The messages of a file and of its imports.
pub(super) struct FileLayouts {
    pub(super) layouts: Vec<Layout>,
    /// The messages at the top of the file itself.
    pub(super) outermost: Vec<RecordType>,
}

impl Layout {
    pub(super) fn of_all(file: &FileDescriptor) -> FileLayouts {
        let all = Vec::from_iter(file.parent_pool().all_messages());
        let positions = BTreeMap::from_iter(all.iter().map(MessageDescriptor::full_name).zip(0..));
        let record = |message: MessageDescriptor| RecordType(positions[message.full_name()]);
        let field = |own: &FieldDescriptorProto, kind| {
            let content = match kind {
                Kind::Message(message) if own.r#type() == Type::Group => Content::Group(record(message)),
                Kind::Message(message) => Content::Message(record(message)),
                Kind::String => Content::Text,
                Kind::Bytes => Content::Bytes,
                Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => Content::Number(FIXED_64),
                Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => Content::Number(FIXED_32),
                _ => Content::Number(VARINT),
            };
            Field {
                number: own.number().unsigned_abs().into(),
                name: declared(own.name()).into(),
                content,
                label: own.label(),
                rank: None,
            }
        };

        let layout = |descriptor: &MessageDescriptor| {
            let mut fields =
                Vec::from_iter(descriptor.fields().map(|own| field(own.field_descriptor_proto(), own.kind())));
            fields.extend(
                descriptor.extensions().map(|extension| field(extension.field_descriptor_proto(), extension.kind())),
            );
            fields.sort_by_key(|field| field.number);
            let required = Vec::from_iter((0..fields.len()).filter(|at| fields[*at].label == Label::Required));
            for (at, rank) in required.iter().zip(0..) {
                fields[*at].rank = Some(rank);
            }
            let nested = descriptor.child_messages().map(record).collect();
            Self { descriptor: descriptor.clone(), nested, fields, required }
        };
        FileLayouts { layouts: all.iter().map(layout).collect(), outermost: file.messages().map(record).collect() }
    }

    #[inline]
    fn position_of(&self, number: u64) -> Result<usize, Mismatch> {
        // Most messages number their fields from 1 without a gap, which saves the search.
        let usual = usize::try_from(number).unwrap_or(0).wrapping_sub(1);
        if self.fields.get(usual).is_some_and(|field| field.number == number) {
            return Ok(usual);
        }
        let found = self.fields.binary_search_by_key(&number, |field| field.number);
        found.map_err(|_| Mismatch::new(format_args!("`{}` has no field number {number}", self.descriptor.name())))
    }
}

impl Protobuf {
    pub(crate) fn check(&self, record: RecordType, value: &[u8]) -> Result<(), Mismatch> {
        self.pass(&mut Input(value), OpenMessage { record, group: None, depth: 0 }, &mut Items::default())
    }

    /// Reads past the fields of one message or group.
    fn pass(&self, input: &mut Input<'_>, within: OpenMessage, items: &mut Items) -> Result<(), Mismatch> {
        let layout = &self.layouts[within.record.0];
        let mut is_seen = if layout.required.is_empty() { Vec::new() } else { vec![false; layout.required.len()] };
        while !input.0.is_empty() || within.group.is_some() {
            items.count(within.depth)?;
            let tag = input.varint()?;
            if (Some(tag >> 3), tag & 7) == (within.group, GROUP_END) {
                break;
            }
            let position = layout.position_of(tag >> 3)?;
            let field = &layout.fields[position];
            self.pass_field(field, tag & 7, input, within.depth, items)
                .map_err(|mismatch| mismatch.within(&field.name))?;
            if let Some(rank) = field.rank {
                is_seen[rank as usize] = true;
            }
        }

        match is_seen.iter().position(|is_seen| !is_seen).map(|rank| &layout.fields[layout.required[rank]]) {
            Some(field) => Err(Mismatch::new("it is required, and missing").within(&field.name)),
            None => Ok(()),
        }
    }

    #[inline]
    fn pass_field(
        &self,
        field: &Field,
        wire_type: u64,
        input: &mut Input<'_>,
        depth: usize,
        items: &mut Items,
    ) -> Result<(), Mismatch> {
        let inner = |record, group| OpenMessage { record, group, depth: depth + 1 };
        match (field.content, wire_type) {
            (Content::Number(own), _) if own == wire_type => skip_number(own, input),
            (Content::Number(own), LENGTH_DELIMITED) if field.label == Label::Repeated => {
                let mut packed = counted(input)?;
                while !packed.0.is_empty() {
                    items.count(depth)?;
                    skip_number(own, &mut packed)?;
                }
                Ok(())
            }
            (Content::Text, LENGTH_DELIMITED) => input.varint().and_then(|count| input.skip_text(count)),
            (Content::Bytes, LENGTH_DELIMITED) => counted(input).map(drop),
            (Content::Message(record), LENGTH_DELIMITED) => self.pass(&mut counted(input)?, inner(record, None), items),
            (Content::Group(record), GROUP_START) => self.pass(input, inner(record, Some(field.number)), items),
            (Content::Number(own), _) => Err(Mismatch::expected(wire_name(own), wire_name(wire_type))),
            (Content::Text, _) => Err(Mismatch::expected("a string", wire_name(wire_type))),
            (Content::Bytes, _) => Err(Mismatch::expected("bytes", wire_name(wire_type))),
            (Content::Message(_) | Content::Group(_), _) => Err(Mismatch::expected("a message", wire_name(wire_type))),
        }
    }
}

#[inline]
pub(super) fn counted<'a>(input: &mut Input<'a>) -> Result<Input<'a>, Mismatch> {
    input.varint().and_then(|count| input.take(count)).map(Input)
}

#[inline]
pub(super) fn skip_number(wire_type: u64, input: &mut Input<'_>) -> Result<(), Mismatch> {
    match wire_type {
        FIXED_32 => input.take(4).map(drop),
        FIXED_64 => input.take(8).map(drop),
        _ => input.varint().map(drop),
    }
}

fn wire_name(wire_type: u64) -> &'static str {
    match wire_type {
        VARINT => "an integer",
        FIXED_64 => "a number of 8 bytes",
        FIXED_32 => "a number of 4 bytes",
        LENGTH_DELIMITED => "a string, bytes or a message",
        GROUP_START | GROUP_END => "a group",
        _ => "an unknown wire type",
    }
}
