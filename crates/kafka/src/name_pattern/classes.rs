//! Reads classes of characters, and folds their case within a budget.

use std::sync::LazyLock;

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use crate::name_pattern::cursor::Cursor;
use crate::name_pattern::error::{InvalidPattern, Mistake};
use crate::name_pattern::limits::TABLE_ENTRIES_MAX;
use crate::name_pattern::named_classes::{self, complement};

/// What one `\p` takes from the budget. No table has more ranges.
const UNICODE_CLASS_ENTRIES: usize = 1000;

static WITH_OTHER_CASE: LazyLock<ClassUnicode> = LazyLock::new(|| named_classes::table(r"\p{Changes_When_Casemapped}"));

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Case {
    Exact,
    Folded,
}

pub(super) struct ClassReader {
    entries_left: usize,
    /// The position of the last `:]`. A new search from each `[:` would take quadratic time.
    last_posix_end: Option<usize>,
}

impl ClassReader {
    pub(super) fn new(pattern: &str) -> Self {
        Self { entries_left: TABLE_ENTRIES_MAX, last_posix_end: pattern.rfind(":]") }
    }

    pub(super) fn literal(&mut self, code: u32, case: Case) -> Result<ClassUnicode, InvalidPattern> {
        self.with_case(ClassUnicode::new(without_surrogates(code, code)), case)
    }

    /// Reads a class such as `[a-z]`, `\w` or `\pL`, if one comes next.
    pub(super) fn maybe_read(
        &mut self,
        cursor: &mut Cursor,
        case: Case,
    ) -> Result<Option<ClassUnicode>, InvalidPattern> {
        if cursor.eat("[^") {
            Ok(Some(complement(&self.bracketed(cursor, case)?)))
        } else if cursor.eat("[") {
            self.bracketed(cursor, case).map(Some)
        } else {
            self.maybe_escaped(cursor, case)
        }
    }

    /// Brackets do not nest and have no operators: `[` and `&&` are plain characters in them.
    fn bracketed(&mut self, cursor: &mut Cursor, case: Case) -> Result<ClassUnicode, InvalidPattern> {
        let mut named = Vec::new();
        let mut listed = Vec::new();
        // The test for the end comes last, because a `]` in the first place is a plain character.
        loop {
            if cursor.rest.is_empty() {
                return Err(cursor.error(Mistake::UnclosedClass));
            }
            if self.last_posix_end.is_some_and(|end| end > cursor.read_bytes()) && cursor.eat("[:") {
                named.extend_from_slice(self.posix(cursor, case)?.ranges());
            } else if let Some(class) = self.maybe_escaped(cursor, case)? {
                named.extend_from_slice(class.ranges());
            } else {
                listed.extend(read_range(cursor)?);
            }
            if cursor.eat("]") {
                let mut class = self.with_case(ClassUnicode::new(listed), case)?;
                class.union(&ClassUnicode::new(named));
                return Ok(class);
            }
        }
    }

    fn posix(&mut self, cursor: &mut Cursor, case: Case) -> Result<ClassUnicode, InvalidPattern> {
        let is_negated = cursor.eat("^");
        let class = cursor.until(":]").and_then(named_classes::posix);
        let class = self.with_case(class.ok_or_else(|| cursor.error(Mistake::ClassName))?, case)?;
        Ok(if is_negated { complement(&class) } else { class })
    }

    fn maybe_escaped(&mut self, cursor: &mut Cursor, case: Case) -> Result<Option<ClassUnicode>, InvalidPattern> {
        let mut ahead = *cursor;
        if !ahead.eat("\\") {
            return Ok(None);
        }
        let Some(letter) = ahead.character() else { return Ok(None) };
        let class = match named_classes::perl(letter.to_ascii_lowercase()) {
            Some(class) => self.with_case(class, case)?,
            None if matches!(letter, 'p' | 'P') => self.unicode(&mut ahead, case)?,
            None => return Ok(None),
        };
        *cursor = ahead;
        Ok(Some(if letter.is_ascii_uppercase() { complement(&class) } else { class }))
    }

    fn unicode(&mut self, cursor: &mut Cursor, case: Case) -> Result<ClassUnicode, InvalidPattern> {
        self.spend(UNICODE_CLASS_ENTRIES)?;
        let is_negated = cursor.eat("{^");
        let name = if is_negated || cursor.eat("{") {
            cursor.until("}").unwrap_or_default()
        } else {
            cursor.run(1, u8::is_ascii_alphabetic)
        };
        let class = named_classes::unicode(name).ok_or_else(|| cursor.error(Mistake::ClassName))?;
        let mut class = if named_classes::FOLDED.contains(&name) { self.with_case(class, case)? } else { class };
        if name == "Ll" && case == Case::Folded {
            // RE2J folds only a few letters of this class. These two are the ones that a topic's name can have.
            class.union(&self.with_case(named_classes::of_ranges(&['k'..='k', 's'..='s']), case)?);
        }
        Ok(if is_negated { complement(&class) } else { class })
    }

    fn with_case(&mut self, mut class: ClassUnicode, case: Case) -> Result<ClassUnicode, InvalidPattern> {
        if case == Case::Folded {
            // The library visits each character of a range, so it gets only the characters that folding can change.
            let mut letters = class.clone();
            letters.intersect(&WITH_OTHER_CASE);
            self.spend(letters.iter().map(ClassUnicodeRange::len).sum())?;
            letters.case_fold_simple();
            class.union(&letters);
        }
        Ok(class)
    }

    fn spend(&mut self, entries: usize) -> Result<(), InvalidPattern> {
        self.entries_left = self.entries_left.checked_sub(entries).ok_or(InvalidPattern::TooManyTableEntries)?;
        Ok(())
    }
}

/// Reads `a` or `a-z` between brackets.
fn read_range(cursor: &mut Cursor) -> Result<Option<ClassUnicodeRange>, InvalidPattern> {
    let first = cursor.code_point()?;
    let has_last_hyphen = cursor.rest == "-" || cursor.rest.starts_with("-]");
    let last = if !has_last_hyphen && cursor.eat("-") { cursor.code_point()? } else { first };
    if last < first { Err(cursor.error(Mistake::ReversedRange)) } else { Ok(without_surrogates(first, last)) }
}

/// A pattern may name surrogates, but no name in UTF-8 has one.
fn without_surrogates(first: u32, last: u32) -> Option<ClassUnicodeRange> {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    (first <= last).then(|| ClassUnicodeRange::new(first, last))
}
