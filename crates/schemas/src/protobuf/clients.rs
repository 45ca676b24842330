//! The spelling of a file that gives its nested messages the same indexes in all of Confluent's clients.
//!
//! | client | sends | counts the entry of a map |
//! |---|---|---|
//! | Python | a descriptor | always |
//! | Go | a text with `map<>` | always |
//! | Node | a descriptor | never |
//! | Java | a text with the entries written out | if it is written out, and it does not normalize |

use super::outline::{Outline, marked_as_foreign};
use super::print::{self, Style};
use super::{Protobuf, files};

/// The library that a request comes from, as far as it changes the meaning of a Protobuf file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientLibrary {
    /// Confluent's client for Go.
    Go,
    /// Confluent's client for Node.
    Node,
    /// Any other one.
    #[default]
    Other,
}

/// Which entries of maps a writer counts in the index of a nested message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CountedEntries {
    All,
    WrittenOut,
    None,
    /// Any clients of another registry may have written messages.
    Unknown,
}

impl CountedEntries {
    pub(crate) fn of(library: ClientLibrary, text: &str) -> Self {
        match (library, files::descriptor_in(text)) {
            (ClientLibrary::Node, Some(_)) => Self::None,
            (ClientLibrary::Go, _) | (_, Some(_)) => Self::All,
            _ => Self::WrittenOut,
        }
    }
}

impl Protobuf {
    /// A text in which each client finds the messages at the writer's indexes. `text` is a source of this file.
    pub(crate) fn text_of_writer(&self, text: &str, counted: CountedEntries) -> String {
        let with_maps = print::file(&self.file, Style::AsWritten);
        let own = Outline::of(text);
        let shortened = Outline::of(&with_maps);
        match counted {
            CountedEntries::Unknown => marked_as_foreign(text),
            CountedEntries::All if own.ambiguous_messages().is_empty() => text.to_owned(),
            CountedEntries::All => print::file(&self.file, Style::EntriesWrittenOut),
            CountedEntries::None if own.indexes() != shortened.indexes() => shortened.with_nested_first(),
            CountedEntries::None | CountedEntries::WrittenOut => own.with_nested_first(),
        }
    }

    /// The text that a reader needs in place of the stored one, if that has entries written out.
    pub(crate) fn text_for_reader(&self, stored: &str, library: ClientLibrary) -> Option<String> {
        let style = match library {
            // Its parser refuses the option `map_entry`.
            ClientLibrary::Go => Style::AsWritten,
            ClientLibrary::Node => Style::Placeholders,
            ClientLibrary::Other => return None,
        };
        Outline::of(stored).has_entries_written_out().then(|| print::file(&self.file, style))
    }

    /// A text that is the same wherever the maps stand among the nested messages.
    pub(crate) fn with_fields_first(&self) -> String {
        print::file(&self.file, Style::FieldsFirst)
    }
}
