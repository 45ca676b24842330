//! Protobuf files. `protox` compiles them, and `prost-reflect` has their descriptors.

mod check;
mod clients;
mod compatibility;
mod compile_cost;
mod data_type;
mod decode;
mod decode_cost;
mod encode;
mod files;
mod guard;
mod named_types;
pub(crate) mod outline;
mod print;
mod similar_names;
#[cfg(test)]
mod tests;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::FileDescriptor;

use self::check::{FileLayouts, Layout};
pub use self::clients::ClientLibrary;
pub(crate) use self::clients::CountedEntries;
use self::print::Style;
use crate::budget::Budget;
use crate::bundle::Import;
use crate::data_type::NamedTypes;
use crate::input::{Input, write_count};
use crate::language::{Forms, RecordType};
use crate::mismatch::{InvalidSchema, Mismatch};

#[derive(Debug)]
pub(crate) struct Protobuf {
    file: FileDescriptor,
    /// Its `FileDescriptorProto`.
    encoded: Vec<u8>,
    /// One for each message, also of the imports. A [`RecordType`] is a position here.
    layouts: Vec<Layout>,
    /// The messages of the file that are not nested.
    outermost: Vec<RecordType>,
    /// All messages, sorted by their full names.
    by_name: Vec<RecordType>,
    /// The most fields of one `oneof`.
    widest_oneof: usize,
    pub(crate) named_types: NamedTypes,
}

impl Protobuf {
    pub(crate) fn compile(text: &str, imports: &[Import<'_>], budget: &Budget) -> Result<Self, InvalidSchema> {
        if text.trim().is_empty() {
            return Err(InvalidSchema::new("the schema is empty"));
        }
        let files::Compiled { file, encoded } = files::compile(&outline::as_counted(text), imports, budget)?;
        let FileLayouts { layouts, outermost } = Layout::of_all(&file);
        let oneofs = layouts.iter().flat_map(|layout| layout.descriptor.oneofs());
        let widest_oneof = oneofs.map(|oneof| oneof.fields().len()).max().unwrap_or(0);
        let mut by_name = Vec::from_iter((0..layouts.len()).map(RecordType));
        by_name.sort_by_key(|record| layouts[record.0].descriptor.full_name());
        Ok(Self { file, encoded, layouts, outermost, by_name, widest_oneof, named_types: NamedTypes::Decoded })
    }

    /// A descriptor is stored as text, because that is what most clients ask for.
    pub(crate) fn forms(&self, text: &str) -> Forms {
        let canonical = print::file(&self.file, Style::AsWritten);
        let stored = if files::descriptor_in(text).is_some() { canonical.clone() } else { text.to_owned() };
        Forms { stored, canonical, normalized: print::file(&self.file, Style::Sorted) }
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(&self.encoded)
    }

    pub(crate) fn message_name(&self, record: RecordType) -> &str {
        self.layouts[record.0].descriptor.full_name()
    }

    pub(crate) fn message_named(&self, name: Option<&str>) -> Result<RecordType, Mismatch> {
        let Some(name) = name else { return self.outermost.first().copied().ok_or_else(no_message) };
        let in_package = format!("{}.{name}", self.file.package_name());
        let is_meant = |Layout { descriptor, .. }: &Layout| {
            descriptor.parent_file() == self.file && [name, &in_package].contains(&descriptor.full_name())
        };
        self.layouts.iter().position(is_meant).map(RecordType).ok_or_else(no_message)
    }

    /// The path is a count and so many positions. The count 0 stands for the first message.
    #[inline]
    pub(crate) fn read_path(&self, input: &mut Input<'_>) -> Result<RecordType, Mismatch> {
        let count = input.zigzag()?;
        let mut found = if count == 0 { self.outermost.first() } else { None };
        let mut choices = &self.outermost;
        for _ in 0..count {
            let chosen = usize::try_from(input.zigzag()?).ok().and_then(|it| choices.get(it)).ok_or_else(no_message)?;
            found = Some(chosen);
            choices = &self.layouts[chosen.0].nested;
        }
        found.copied().ok_or_else(no_message)
    }

    pub(crate) fn write_path(&self, record: RecordType, bytes: &mut Vec<u8>) {
        if self.outermost.first() == Some(&record) {
            return bytes.push(0);
        }
        // A descriptor's path has the number of a field before each position.
        let positions = self.layouts[record.0].descriptor.path().iter().skip(1).step_by(2);
        write_count(positions.len(), bytes);
        for position in positions {
            write_count(position.unsigned_abs() as usize, bytes);
        }
    }
}

fn no_message() -> Mismatch {
    Mismatch::new("the file has no such message")
}
