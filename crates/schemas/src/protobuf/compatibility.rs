//! Whether one Protobuf file reads the messages of another. Fields are compared by number, also in imported files.

use std::collections::BTreeSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Protobuf;
use super::similar_names::declared;
use crate::mismatch::Mismatch;

/// With how many of the reader's messages one of the writer's is compared, on average.
const PAIRS_PER_MESSAGE_MAX: usize = 4;

/// The same message in both files.
struct Pair {
    reader: MessageDescriptor,
    writer: MessageDescriptor,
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
            if done.insert([&pair.reader, &pair.writer].map(|it| it.full_name().to_owned())) {
                // Messages of one name in many packages can form many pairs.
                if done.len() > PAIRS_PER_MESSAGE_MAX * writer.layouts.len() {
                    return Err(Mismatch::new("too many of its messages have moved to other packages"));
                }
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

        for written in self.writer.fields() {
            if let Some(read) = self.reader.get_field(written.number()) {
                compare_types(&read, &written, open).map_err(|mismatch| mismatch.within(declared(written.name())))?;
            }
        }
        self.check_no_choice_is_lost()?;
        self.reader.oneofs().try_for_each(|oneof| self.check_one_origin(&oneof))
    }

    /// A reader would take a value with a removed field of a `oneof` for one that has made no choice. Only a whole
    /// `oneof` may go.
    fn check_no_choice_is_lost(&self) -> Result<(), Mismatch> {
        let names = BTreeSet::from_iter(self.reader.descriptor_proto().oneof_decl.iter().map(|oneof| oneof.name()));
        let is_kept = |field: &FieldDescriptor| self.reader.get_field(field.number()).is_some();
        for oneof in self.writer.oneofs().filter(is_written_out) {
            let stays = names.contains(oneof.name()) || oneof.fields().any(|field| is_kept(&field));
            if stays && let Some(removed) = oneof.fields().find(|field| !is_kept(field)) {
                let reason = format!("it is no longer in the oneof `{}`", oneof.name());
                return Err(Mismatch::new(reason).within(declared(removed.name())));
            }
        }
        Ok(())
    }

    /// A reader keeps only one field of a `oneof`. So the writer must not be able to set two of them.
    fn check_one_origin(&self, oneof: &OneofDescriptor) -> Result<(), Mismatch> {
        let mut written = oneof.fields().filter_map(|field| self.writer.get_field(field.number()));
        let Some(origin) = written.next().map(|first| first.containing_oneof()) else { return Ok(()) };
        let Some(other) = written.find(|field| origin.is_none() || field.containing_oneof() != origin) else {
            return Ok(());
        };
        let name = oneof.name();
        let reason = if self.writer.oneofs().any(|it| it.name() == name) {
            format!("a field has moved into the existing oneof `{name}`")
        } else {
            format!("several fields have moved into the oneof `{name}`")
        };
        Err(Mismatch::new(reason).within(declared(other.name())))
    }
}

/// An imported message may move to another package, because a value has only its fields.
fn name_in_package(message: &MessageDescriptor) -> &str {
    message.full_name().strip_prefix(message.package_name()).unwrap_or_default().trim_start_matches('.')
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
                && (name_in_package(&reader) == name_in_package(&writer) || read.is_map() && written.is_map()) =>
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
