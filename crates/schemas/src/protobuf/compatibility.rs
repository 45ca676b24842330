//! Whether one Protobuf file reads the messages of another. Fields are compared by number, also in imported files.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Protobuf;
use crate::mismatch::Mismatch;

/// The same message in both files.
struct Pair {
    reader: MessageDescriptor,
    writer: MessageDescriptor,
}

/// The names of the `oneof`s of a [`Pair`].
struct Oneofs<'a> {
    reader: BTreeSet<&'a str>,
    writer: BTreeSet<&'a str>,
}

impl Protobuf {
    pub(crate) fn reads(&self, writer: &Self) -> Result<(), Mismatch> {
        let own = self.file.package_name();
        let other = writer.file.package_name();
        if own != other {
            return Err(Mismatch::new(format_args!("the package is `{own}`, not `{other}`")));
        }

        let mut open = Vec::new();
        let messages = writer.layouts.iter().map(|layout| &layout.descriptor);
        for message in messages.filter(|message| message.parent_file() == writer.file && !message.is_map_entry()) {
            let missing = || Mismatch::new(format_args!("the message `{}` is missing", message.full_name()));
            let reader = self.file.parent_pool().get_message_by_name(message.full_name()).ok_or_else(missing)?;
            open.push(Pair { reader, writer: message.clone() });
        }

        let mut done = BTreeSet::new();
        while let Some(pair) = open.pop() {
            if done.insert(pair.writer.full_name().to_owned()) {
                pair.compare(&mut open).map_err(|mismatch| mismatch.within(pair.writer.full_name()))?;
            }
        }
        Ok(())
    }
}

impl Pair {
    /// Adds the messages of its fields to `open`.
    fn compare(&self, open: &mut Vec<Self>) -> Result<(), Mismatch> {
        let is_required = |field: &FieldDescriptor| field.cardinality() == Cardinality::Required;
        for (own, other) in [(&self.reader, &self.writer), (&self.writer, &self.reader)] {
            let is_new =
                |field: &FieldDescriptor| !other.get_field(field.number()).is_some_and(|field| is_required(&field));
            if let Some(field) = own.fields().filter(is_required).find(is_new) {
                return Err(Mismatch::new("only one of the versions requires it").within(field.name()));
            }
        }

        let names = Oneofs { reader: oneof_names(&self.reader), writer: oneof_names(&self.writer) };
        let mut sources = BTreeMap::new();
        for written in self.writer.fields() {
            let read = self.reader.get_field(written.number());
            let in_field = |mismatch: Mismatch| mismatch.within(written.name());
            if let Some(read) = &read {
                compare_types(read, &written, open).map_err(in_field)?;
            }
            names.compare(read.as_ref(), &written, &mut sources).map_err(in_field)?;
        }
        Ok(())
    }
}

impl Oneofs<'_> {
    /// A reader keeps only one field of a `oneof`. `sources` has the field or the `oneof` that each new one was.
    fn compare(
        &self,
        read: Option<&FieldDescriptor>,
        written: &FieldDescriptor,
        sources: &mut BTreeMap<String, String>,
    ) -> Result<(), Mismatch> {
        let name_of =
            |field: &FieldDescriptor| Some(field.containing_oneof().filter(is_written_out)?.name().to_owned());
        match (read.and_then(name_of), name_of(written)) {
            (now, before) if now == before => Ok(()),
            (_, Some(before)) if self.reader.contains(before.as_str()) => {
                Err(Mismatch::new(format_args!("it is no longer in the oneof `{before}`")))
            }
            (Some(now), _) if self.writer.contains(now.as_str()) => {
                Err(Mismatch::new(format_args!("it has moved into the existing oneof `{now}`")))
            }
            (Some(now), before) => {
                let source = before.unwrap_or_else(|| written.name().to_owned());
                let is_only = *sources.entry(now.clone()).or_insert_with(|| source.clone()) == source;
                if !is_only {
                    return Err(Mismatch::new(format_args!("several fields have moved into the oneof `{now}`")));
                }
                Ok(())
            }
            (None, _) => Ok(()),
        }
    }
}

fn oneof_names(message: &MessageDescriptor) -> BTreeSet<&str> {
    message.descriptor_proto().oneof_decl.iter().map(|oneof| oneof.name()).collect()
}

/// `false` for the one that the compiler makes for an `optional` field.
pub(super) fn is_written_out(oneof: &OneofDescriptor) -> bool {
    !oneof.fields().next().is_some_and(|field| field.field_descriptor_proto().proto3_optional())
}

fn compare_types(read: &FieldDescriptor, written: &FieldDescriptor, open: &mut Vec<Pair>) -> Result<(), Mismatch> {
    let is_repeated = |field: &FieldDescriptor| field.cardinality() == Cardinality::Repeated;
    match (read.kind(), written.kind()) {
        (Kind::Message(reader), Kind::Message(writer))
            if read.is_group() == written.is_group()
                && (reader.full_name() == writer.full_name() || read.is_map() && written.is_map()) =>
        {
            open.push(Pair { reader, writer });
            Ok(())
        }
        (Kind::String | Kind::Bytes, Kind::String | Kind::Bytes) => Ok(()),
        (own, other) if number_group(&own).is_none() || number_group(&own) != number_group(&other) => {
            let [own, other] = [own, other].map(|kind| super::print::type_name(&kind));
            Err(Mismatch::new(format_args!("`{own}` cannot read `{other}`")))
        }
        _ if is_repeated(read) != is_repeated(written) => Err(Mismatch::new("only one of the versions repeats it")),
        _ => Ok(()),
    }
}

/// Equal for the types of numbers that read each other's bytes.
fn number_group(kind: &Kind) -> Option<Kind> {
    Some(match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 | Kind::Sint64 => Kind::Sint64,
        Kind::Fixed32 | Kind::Sfixed32 => Kind::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Kind::Fixed64,
        Kind::Float | Kind::Double => kind.clone(),
        Kind::String | Kind::Bytes | Kind::Message(_) => return None,
    })
}
