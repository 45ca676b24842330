//! Reads the text of a condition, such as `(status = paid || status = new) and cents > 500`.
//!
//! Names and values need no quotes, and may have blanks. So a form that this parser does not know could pass for a long
//! name or value, and the search would find nothing. Whatever looks like such a form is refused.

use std::cmp::Ordering;

use super::{Comparison, Condition, Operator};
use crate::refusal::{Refusal, quoted};

const TEXT_BYTES_MAX: usize = 4096;
/// Each comparison costs time for each message.
const COMPARISONS_MAX: usize = 16;
const BRACKET_DEPTH_MAX: usize = 8;

/// The longer signs come first.
const OPERATORS: [(&str, Operator); 8] = [
    ("!=", Operator::Differs),
    ("==", Operator::Order(Ordering::is_eq)),
    ("<=", Operator::Order(Ordering::is_le)),
    (">=", Operator::Order(Ordering::is_ge)),
    ("=", Operator::Order(Ordering::is_eq)),
    ("<", Operator::Order(Ordering::is_lt)),
    (">", Operator::Order(Ordering::is_gt)),
    ("~", Operator::Contains),
];

/// The opening and the closing character. Phones replace straight quotes with curved ones.
const QUOTES: [(char, char); 5] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’'), ('„', '“')];

/// The two ways to write what joins conditions.
#[derive(Clone, Copy)]
struct Connective {
    word: &'static str,
    sign: &'static str,
}

const AND: Connective = Connective { word: "and", sign: "&&" };
const OR: Connective = Connective { word: "or", sign: "||" };

pub(super) fn condition(text: &str) -> Result<Condition, Refusal> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Refusal::bad_parameter(format!("a condition on fields has at most {TEXT_BYTES_MAX} bytes")));
    }
    let mut parser = Parser { rest: text, comparison_count: 0 };
    let condition = parser.any_of(0)?;
    if parser.rest.trim().is_empty() { Ok(condition) } else { Err(parser.refusal("expected `and`, `or` or the end")) }
}

struct Parser<'a> {
    rest: &'a str,
    comparison_count: usize,
}

impl<'a> Parser<'a> {
    /// `and` binds more tightly than `or`. `depth` counts the open brackets.
    fn any_of(&mut self, depth: usize) -> Result<Condition, Refusal> {
        let mut alternatives = vec![self.all_of(depth)?];
        while self.take_connective(OR) {
            alternatives.push(self.all_of(depth)?);
        }
        Ok(Condition::Any(alternatives))
    }

    fn all_of(&mut self, depth: usize) -> Result<Condition, Refusal> {
        let mut parts = vec![self.part(depth)?];
        while self.take_connective(AND) {
            parts.push(self.part(depth)?);
        }
        Ok(Condition::All(parts))
    }

    /// A comparison, or a condition in brackets.
    fn part(&mut self, depth: usize) -> Result<Condition, Refusal> {
        if !self.take("(") {
            return self.comparison().map(Condition::Comparison);
        }
        if depth == BRACKET_DEPTH_MAX {
            return Err(self.refusal(&format!("at most {BRACKET_DEPTH_MAX} brackets may be open at once")));
        }
        let inner = self.any_of(depth + 1)?;
        if self.take(")") { Ok(inner) } else { Err(self.refusal("expected `and`, `or` or `)`")) }
    }

    fn comparison(&mut self) -> Result<Comparison, Refusal> {
        self.comparison_count += 1;
        if self.comparison_count > COMPARISONS_MAX {
            return Err(self.refusal(&format!("there may be at most {COMPARISONS_MAX} comparisons")));
        }
        let path = match self.take_quoted()? {
            Some(path) => path,
            None => self.take_bare_path()?,
        };
        let Some((_, operator)) = OPERATORS.into_iter().find(|(sign, _)| self.take(sign)) else {
            return Err(self.refusal("expected =, !=, <, <=, >, >= or ~"));
        };
        let in_quotes = self.take_quoted()?;
        let wanted = match in_quotes {
            Some(text) => text,
            None => self.take_bare_value()?,
        };
        Ok(Comparison { path: path.to_owned(), operator, wanted: wanted.to_owned(), is_quoted: in_quotes.is_some() })
    }

    fn take_bare_path(&mut self) -> Result<&'a str, Refusal> {
        let end = self.rest.find(['=', '!', '<', '>', '~']).unwrap_or(self.rest.len());
        let (path, rest) = self.rest.split_at(end);
        let last_word = path.split_whitespace().skip(1).last().unwrap_or_default();
        if self.rest.starts_with('!') || [path, last_word].iter().any(|text| after_word(text, "not").is_some()) {
            return Err(self.refusal("`not` and `!` are not understood, so write the opposite, as with `!=`"));
        }
        if path.is_empty() || rest.is_empty() || bare_end(path) < path.len() || has_open_bracket(path) {
            return Err(self.refusal("expected a comparison such as `temp > 20`, with =, !=, <, <=, >, >= or ~"));
        }
        let path = path.trim_end();
        if is_path_of_other_language(path) {
            return Err(self.refusal("name a field as in `station.tags.0`, or put this name in quotes"));
        }
        self.rest = rest;
        Ok(path)
    }

    fn take_bare_value(&mut self) -> Result<&'a str, Refusal> {
        let (value, rest) = self.rest.split_at(bare_end(self.rest));
        let value = value.trim_end();
        // Base64 ends with `=`, and a name such as AT&T is no attempt to join conditions.
        let unpadded = value.trim_end_matches('=');
        if unpadded.is_empty() {
            return Err(self.refusal("expected a value"));
        }
        if value.starts_with(['=', '<', '>', '~']) {
            return Err(self.refusal("the operators are =, !=, <, <=, >, >= and ~"));
        }
        if unpadded.contains(['=', '<', '>', '~', '|']) || unpadded.contains(" &") || has_open_bracket(value) {
            return Err(self.refusal("join comparisons with `and` or `or`, or put this value in quotes"));
        }
        self.rest = rest;
        Ok(value)
    }

    /// The text between two quotes, if a quote comes next.
    fn take_quoted(&mut self) -> Result<Option<&'a str>, Refusal> {
        self.rest = self.rest.trim_start();
        let opened =
            QUOTES.into_iter().find_map(|(opening, closing)| Some((self.rest.strip_prefix(opening)?, closing)));
        let Some((inside, closing)) = opened else { return Ok(None) };
        let (text, rest) = inside.split_once(closing).ok_or_else(|| self.refusal("the quote is not closed"))?;
        self.rest = rest;
        Ok(Some(text))
    }

    fn take_connective(&mut self, connective: Connective) -> bool {
        let Some(rest) = after_word(self.rest.trim_start(), connective.word) else { return self.take(connective.sign) };
        self.rest = rest;
        true
    }

    fn take(&mut self, sign: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(sign) else { return false };
        self.rest = rest;
        true
    }

    fn refusal(&self, reason: &str) -> Refusal {
        let place = match self.rest.trim() {
            "" => "its end".to_owned(),
            rest => quoted(rest),
        };
        Refusal::bad_parameter(format!("the condition on fields cannot be read at {place}: {reason}"))
    }
}

/// What follows if the text begins with this whole word, in any case.
fn after_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(word.len())?;
    let is_whole = rest.chars().next().is_none_or(|next| next.is_whitespace() || "(\"'".contains(next));
    (is_whole && start.eq_ignore_ascii_case(word)).then_some(rest)
}

/// Where a name or value without quotes ends: at a connective, or at a closing bracket that it has not opened. Its
/// first word is never a connective, so `state = OR` finds Oregon.
fn bare_end(text: &str) -> usize {
    let mut open_brackets = 0_usize;
    for (at, character) in text.char_indices() {
        let begins = |connective: Connective| {
            let after = &text[at + character.len_utf8()..];
            text[at..].starts_with(connective.sign)
                || character.is_whitespace() && after_word(after, connective.word).is_some()
        };
        match character {
            '(' => open_brackets += 1,
            ')' if open_brackets == 0 => return at,
            ')' => open_brackets -= 1,
            _ if begins(AND) || begins(OR) => return at,
            _ => {}
        }
    }
    text.len()
}

/// Whether it is written as in jq, JSONPath, JavaScript, Lucene or SQL. A name such as `Temp [C]` is none of these.
fn is_path_of_other_language(path: &str) -> bool {
    let has_index =
        path.split('[').skip(1).any(|after| after.starts_with(|it: char| it.is_ascii_digit() || "]*'\"".contains(it)));
    [".", "$.", "`"].iter().any(|start| path.starts_with(start))
        || ["|", " &"].iter().any(|sign| path.contains(sign))
        || path.ends_with(':')
        || has_index
        || after_word(path, "where").is_some_and(|rest| !rest.is_empty())
}

fn has_open_bracket(text: &str) -> bool {
    text.matches('(').count() > text.matches(')').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(text: &str) -> String {
        condition(text).expect_err(text).error
    }

    #[test]
    fn a_form_that_is_not_understood_is_refused() {
        let texts = "temp # = 1 # temp = # temp ! 1 # a = 'b' c # a = 1 and b # a = 1 and # a = 1 || # && a = 1 # \
                     a and b = 1 # a = 1 & b = 2 # a = x & y # a = x|y # a = 1, b = 2 # a = 1; b = 2 # a = 1 b = 2 # \
                     1 < a < 5 # a <> 1 # a === 1 # a !== 1 # a => 1 # a =~ x # a = (1 or 2) # a in (1, 2) # \
                     not a = 1 # NOT(a = 1) # !(a = 1) # (a = 1 # a = 1) # () # (a = 1) (b = 2) # a = \"x # a == # \
                     a not = 1 # a | b = 1 # .a = 1 # $.a = 1 # `a` = 1 # a[0] = 1 # a[] = 1 # a:>1 # WHERE a = 1";
        for text in texts.split(" # ") {
            assert!(refusal(text).starts_with("the condition on fields cannot be read at "), "{text}");
        }
        let cure = "join comparisons with `and` or `or`, or put this value in quotes";
        assert_eq!(refusal("a = 1, b = 2"), format!("the condition on fields cannot be read at `1, b = 2`: {cure}"));
    }

    #[test]
    fn length_nesting_and_comparisons_have_limits() {
        let nested = |depth| format!("{}a = 1{}", "(".repeat(depth), ")".repeat(depth));
        let joined = |count| vec!["a = 1"; count].join(" or ");
        let long = |bytes: usize| format!("a={}", "x".repeat(bytes - 2));
        for text in [nested(BRACKET_DEPTH_MAX), joined(COMPARISONS_MAX), long(TEXT_BYTES_MAX)] {
            condition(&text).unwrap();
        }
        for text in [nested(BRACKET_DEPTH_MAX + 1), joined(COMPARISONS_MAX + 1), long(TEXT_BYTES_MAX + 1)] {
            assert!(refusal(&text).contains("at most"), "{text}");
        }
    }

    #[test]
    fn no_short_text_panics() {
        let pieces = ["", "ë", "\u{a0}", "(", ")", "=", "!", "&&", "or", "not", "'", "“"];
        let mut texts = vec![String::new()];
        for _ in 0..5 {
            texts = texts.iter().flat_map(|text| pieces.map(|piece| format!("{text}{piece}"))).collect();
        }
        assert!(texts.iter().filter(|text| condition(text).is_ok()).count() > 0);
    }
}
