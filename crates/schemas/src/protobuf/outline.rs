//! Where the nested messages of a source text stand. It needs neither the imports nor a valid file.
//!
//! A value names its message by its index among the nested ones. A `map<>` or a group makes a hidden nested message,
//! which some clients count and others do not. They all agree on a text whose hidden messages come last.

use std::borrow::Cow;
use std::ops::Range;

use crate::limits::DEPTH_MAX;

/// The last line of a text whose messages were moved. Persisted, never change.
const MOVED_NOTE: &str =
    "// The registry has moved nested messages before the maps, so that all clients count them alike.";

/// The last line of an ambiguous text from another product's registry. Persisted, never change.
const FOREIGN_NOTE: &str =
    "// From another registry: the indexes of nested messages do not count the maps before them.";

/// A declaration with the blanks and comments before it.
struct Statement<'a> {
    range: Range<usize>,
    kind: Kind<'a>,
    inner: Vec<Self>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind<'a> {
    Message(&'a str),
    /// A map or a group, or a block with one.
    Hidden,
    /// The message for the entries of a map, written out.
    Entry,
    EntryOption,
    Other,
}

/// A message that values can name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MessageIndex<'a> {
    name: &'a str,
    /// How many of the messages before it are written out, and how many are hidden.
    written: usize,
    hidden: usize,
}

/// The statements of a file.
pub(crate) struct Outline<'a> {
    text: &'a str,
    statements: Vec<Statement<'a>>,
}

impl<'a> Outline<'a> {
    pub(crate) fn of(text: &'a str) -> Self {
        Self { text, statements: Tokens { text, position: 0 }.block(0) }
    }

    /// The indexes of all messages. Two spellings of a file can share an id only if these are equal.
    pub(crate) fn indexes(&self) -> Vec<MessageIndex<'a>> {
        let mut indexes = Vec::new();
        add_indexes(&self.statements, &mut indexes);
        indexes
    }

    /// The names of the messages that clients give different indexes.
    pub(crate) fn ambiguous_messages(&self) -> Vec<&'a str> {
        self.indexes().into_iter().filter(|index| index.hidden > 0).map(|index| index.name).collect()
    }

    pub(crate) fn has_entries_written_out(&self) -> bool {
        fn has_entry(statement: &Statement<'_>) -> bool {
            statement.kind == Kind::Entry || statement.inner.iter().any(has_entry)
        }
        self.statements.iter().any(has_entry)
    }

    /// The text with the hidden messages last. Each message keeps its index among those that are written out.
    pub(crate) fn with_nested_first(&self) -> String {
        let mut moved = String::with_capacity(self.text.len());
        self.write(0..self.text.len(), &self.statements, &mut moved);
        if moved == self.text { moved } else { format!("{}\n{MOVED_NOTE}\n", moved.trim_end()) }
    }

    fn write(&self, range: Range<usize>, inner: &[Statement<'_>], moved: &mut String) {
        let Some((first, last)) = inner.first().zip(inner.last()) else { return moved.push_str(&self.text[range]) };
        let start = inner.iter().position(|it| it.kind == Kind::Hidden).unwrap_or(inner.len());
        let mut ordered = Vec::from_iter(inner);
        ordered[start..].sort_by_key(|it| !matches!(it.kind, Kind::Message(_) | Kind::Entry));
        moved.push_str(&self.text[range.start..first.range.start]);
        for statement in ordered {
            self.write(statement.range.clone(), &statement.inner, moved);
        }
        moved.push_str(&self.text[last.range.end..range.end]);
    }
}

/// `false` if the registry counts the nested messages of a text in another order than its author has written them.
pub(crate) fn has_own_order(text: &str) -> bool {
    !text.trim_end().ends_with(MOVED_NOTE) && !is_foreign(text)
}

/// Marks a text whose messages exist already. Each client must go on reading it as before, so nothing moves.
pub(crate) fn marked_as_foreign(text: &str) -> String {
    let needs_note = !is_foreign(text) && !Outline::of(text).ambiguous_messages().is_empty();
    if needs_note { format!("{}\n{FOREIGN_NOTE}\n", text.trim_end()) } else { text.to_owned() }
}

pub(crate) fn is_foreign(text: &str) -> bool {
    text.trim_end().ends_with(FOREIGN_NOTE)
}

/// The text that this registry goes by. It counts the messages of a foreign one as Confluent's does.
pub(crate) fn as_counted(text: &str) -> Cow<'_, str> {
    if is_foreign(text) { Outline::of(text).with_nested_first().into() } else { text.into() }
}

fn add_indexes<'a>(statements: &[Statement<'a>], indexes: &mut Vec<MessageIndex<'a>>) {
    let mut written = 0;
    let mut hidden = 0;
    for statement in statements {
        if let Kind::Message(name) = statement.kind {
            indexes.push(MessageIndex { name, written, hidden });
        }
        add_indexes(&statement.inner, indexes);
        written += usize::from(matches!(statement.kind, Kind::Message(_) | Kind::Entry));
        hidden += usize::from(statement.kind == Kind::Hidden);
    }
}

struct Tokens<'a> {
    text: &'a str,
    position: usize,
}

impl<'a> Tokens<'a> {
    /// Reads statements up to and with the `}` after them.
    fn block(&mut self, depth: usize) -> Vec<Statement<'a>> {
        self.skip_rest_of_line();
        std::iter::from_fn(|| self.statement(depth)).collect()
    }

    fn statement(&mut self, depth: usize) -> Option<Statement<'a>> {
        let start = self.position;
        let mut words = Vec::new();
        // The values of options have braces and semicolons of their own.
        let mut open_brackets = 0_usize;
        let inner = loop {
            match self.next()? {
                ";" if open_brackets == 0 => break None,
                "}" if open_brackets == 0 => return None,
                "{" if open_brackets == 0 && words.last() != Some(&"=") && depth < DEPTH_MAX => {
                    break Some(self.block(depth + 1));
                }
                "[" | "{" => open_brackets += 1,
                "]" | "}" => open_brackets = open_brackets.saturating_sub(1),
                word => words.push(word),
            }
        };
        self.skip_rest_of_line();
        let has = |kind| inner.iter().flatten().any(|statement| statement.kind == kind);
        let kind = match words[..] {
            ["message", _] if has(Kind::EntryOption) => Kind::Entry,
            ["message", name] => Kind::Message(name),
            ["option", "map_entry", "=", "true"] => Kind::EntryOption,
            ["map", "<", ..] => Kind::Hidden,
            ["group", _, "=", ..] | [_, "group", _, "=", ..] if inner.is_some() => Kind::Hidden,
            _ if has(Kind::Hidden) => Kind::Hidden,
            _ => Kind::Other,
        };
        Some(Statement { range: start..self.position, kind, inner: inner.unwrap_or_default() })
    }

    /// A comment at the end of a line stays with the statement before it.
    fn skip_rest_of_line(&mut self) {
        let rest = self.text[self.position..].trim_start_matches([' ', '\t', '\r']);
        if (rest.starts_with('\n') || rest.starts_with("//"))
            && let Some((_, next_line)) = rest.split_once('\n')
        {
            self.position = self.text.len() - next_line.len();
        }
    }

    fn next(&mut self) -> Option<&'a str> {
        let mut rest = &self.text[self.position..];
        // After a comment or a string without an end, nothing is left.
        self.position = self.text.len();
        loop {
            rest = rest.trim_start_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}');
            rest = match rest.split_at_checked(2) {
                Some(("//", comment)) => comment.split_once('\n')?.1,
                Some(("/*", comment)) => comment.split_once("*/")?.1,
                _ => break,
            };
        }
        let is_in_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let length = match rest.chars().next()? {
            '"' | '\'' => string_length(rest.as_bytes())?,
            first if is_in_word(first) => rest.find(|letter| !is_in_word(letter)).unwrap_or(rest.len()),
            sign => sign.len_utf8(),
        };
        self.position -= rest.len() - length;
        Some(&rest[..length])
    }
}

/// The length of the string at the start, with its quotes.
fn string_length(bytes: &[u8]) -> Option<usize> {
    let mut end = 1;
    while *bytes.get(end)? != bytes[0] {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    Some(end + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::damaged_text;

    const MAP: &str = "  map<string, int32> sums = 1 [(a) = { b: \"};\\\"\"; }]; // By month.\n";
    const PAID: &str = "  /* message X { */\n  message Paid { optional string message = 1; }\n";

    #[test]
    fn messages_move_with_their_comments() {
        for hidden in [MAP, "  oneof kind { group Old = 2 {} }\n"] {
            let text = format!("message Order {{\n{hidden}{PAID}}}\n");
            assert_eq!(Outline::of(&text).ambiguous_messages(), ["Paid"]);
            let moved = Outline::of(&text).with_nested_first();
            assert_eq!(moved, format!("message Order {{\n{PAID}{hidden}}}\n{MOVED_NOTE}\n"));
            assert_eq!(Outline::of(&moved).with_nested_first(), moved);
        }
    }

    proptest! {
        #[test]
        fn no_letter_of_any_text_is_lost(text in damaged_text(&format!("message Ö {{{MAP}{PAID}}}"))) {
            let letters = |text: &str| text.replace(MOVED_NOTE, "").split_whitespace().map(str::len).sum::<usize>();
            prop_assert_eq!(letters(&Outline::of(&text).with_nested_first()), letters(&text));
        }
    }
}
