//! Reads the small tokens of a pattern: characters, escapes and counts.

use crate::name_pattern::error::{InvalidPattern, Mistake};
use crate::name_pattern::limits::REPEAT_COUNT_MAX;
use crate::name_pattern::tree::Count;

#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) rest: &'a str,
    pattern_bytes: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(pattern: &'a str) -> Self {
        Self { rest: pattern, pattern_bytes: pattern.len() }
    }

    pub(super) fn read_bytes(&self) -> usize {
        self.pattern_bytes - self.rest.len()
    }

    pub(super) fn error(&self, mistake: Mistake) -> InvalidPattern {
        InvalidPattern::Syntax { mistake, read_bytes: self.read_bytes() }
    }

    /// Consumes the prefix if it comes next.
    pub(super) fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    pub(super) fn character(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let first = characters.next();
        self.rest = characters.as_str();
        first
    }

    /// The text before `end`. Consumes `end` too, or nothing if `end` is missing.
    pub(super) fn until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    /// The longest run of ASCII characters that pass the test.
    pub(super) fn run(&mut self, length_max: usize, test: impl Fn(&u8) -> bool) -> &'a str {
        let length = self.rest.bytes().take(length_max).take_while(|byte| byte.is_ascii() && test(byte)).count();
        let (text, rest) = self.rest.split_at(length);
        self.rest = rest;
        text
    }

    /// A plain or an escaped character. It is no `char`, because an escape may name a surrogate.
    pub(super) fn code_point(&mut self) -> Result<u32, InvalidPattern> {
        let code = if self.eat("\\") { self.escaped() } else { self.character().map(u32::from) };
        code.ok_or_else(|| self.error(Mistake::Escape))
    }

    fn escaped(&mut self) -> Option<u32> {
        let octal = self.run(3, |byte| (b'0'..=b'7').contains(byte));
        if !octal.is_empty() {
            // `\1` to `\7` would be backreferences, which RE2 does not have.
            return u32::from_str_radix(octal, 8).ok().filter(|code| *code == 0 || octal.len() > 1);
        }
        let character = match self.character()? {
            'x' => return self.hexadecimal(),
            'a' => '\x07',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other if other.is_ascii_alphanumeric() => return None,
            other => other,
        };
        Some(character.into())
    }

    fn hexadecimal(&mut self) -> Option<u32> {
        let digits = if self.eat("{") {
            let digits = self.run(usize::MAX, u8::is_ascii_hexdigit);
            self.eat("}").then_some(digits)
        } else {
            Some(self.run(2, u8::is_ascii_hexdigit)).filter(|digits| digits.len() == 2)
        };
        u32::from_str_radix(digits?, 16).ok().filter(|code| *code <= char::MAX.into())
    }

    /// A repetition operator, if one comes next. A `{` that begins no count is a literal, and stays unread.
    pub(super) fn repetition(&mut self) -> Result<Option<Count>, InvalidPattern> {
        let mut ahead = *self;
        let count = match ahead.character() {
            Some('*') => Some(Count { min: 0, max: None }),
            Some('+') => Some(Count { min: 1, max: None }),
            Some('?') => Some(Count { min: 0, max: Some(1) }),
            Some('{') => ahead.count_in_braces(),
            _ => None,
        };
        let Some(count) = count else { return Ok(None) };
        *self = ahead;
        if !(count.min..=REPEAT_COUNT_MAX).contains(&count.max.unwrap_or(count.min)) {
            return Err(self.error(Mistake::RepeatCount));
        }
        // A lazy repetition matches the same whole names as a greedy one.
        self.eat("?");
        Ok(Some(count))
    }

    fn count_in_braces(&mut self) -> Option<Count> {
        let min = self.number()?;
        if self.eat(",}") {
            return Some(Count { min, max: None });
        }
        let max = if self.eat(",") { self.number()? } else { min };
        self.eat("}").then_some(Count { min, max: Some(max) })
    }

    fn number(&mut self) -> Option<u16> {
        let digits = self.run(usize::MAX, u8::is_ascii_digit);
        match digits.as_bytes() {
            [] | [b'0', _, ..] => None,
            _ => Some(digits.parse().unwrap_or(u16::MAX)),
        }
    }
}
