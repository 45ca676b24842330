//! Checks the matcher of a model, and rewrites it for the crate `casbin`, whose language is not that of Go's Casbin.
//!
//! The crate keeps the roles of `g` and `g2` in one graph, Go in two. So `g2(a, b)` becomes `g(a, b, "g2")`, with a
//! domain for each kind of role.

use crate::model::Definitions;
use crate::patterns::{FUNCTIONS, Function, Patterns};
use crate::source::shown;

/// The evaluation is recursive. These two bounds protect the stack.
const TOKENS_MAX: usize = 512;
const DEPTH_MAX: usize = 16;
const SIGNS: [&str; 10] = ["==", "!=", "&&", "||", "!", "(", ")", "[", "]", ","];

#[derive(Default)]
pub(crate) struct Matcher {
    /// The expression for the crate `casbin`.
    pub(crate) expression: String,
    /// The columns of `p` that hold patterns.
    pub(crate) pattern_columns: Vec<(Function, usize)>,
    /// The quoted texts.
    pub(crate) texts: Vec<String>,
}

enum Token<'a> {
    Word(&'a str),
    Text(String),
    Sign(&'static str),
}

use Token::{Sign, Text, Word};

impl Matcher {
    pub(crate) fn new(text: &str, definitions: &Definitions, patterns: &mut Patterns) -> Result<Self, String> {
        let tokens = tokens(text)?;
        let mut matcher = Self::default();
        let mut closers = Vec::new();
        let mut rest = tokens.as_slice();
        while !rest.is_empty() {
            let (piece, used) = match rest {
                [Word("in"), Sign("(" | "["), ..] => {
                    closers.push("]");
                    ("in [".to_owned(), 2)
                }
                [Word(name), Sign("("), first, Sign(","), second, Sign(")"), ..] => {
                    (matcher.call(name, [first, second], definitions, patterns)?, 6)
                }
                [Word(name), Sign("("), ..] => return Err(unknown_call(name)),
                [Sign("("), ..] => {
                    closers.push(")");
                    ("(".to_owned(), 1)
                }
                [Sign(")" | "]"), ..] => {
                    (closers.pop().ok_or("the matcher closes a bracket that is not open")?.into(), 1)
                }
                [Sign("!"), Sign("!"), ..] => return Err("the matcher has `!!`: remove both".to_owned()),
                [Sign("["), ..] => return Err("the matcher has a list without `in` before it".to_owned()),
                [token, ..] => (matcher.plain(token, definitions)?, 1),
                [] => break,
            };
            if closers.len() > DEPTH_MAX {
                return Err(format!("the matcher has more than {DEPTH_MAX} brackets within each other"));
            }
            matcher.expression += &piece;
            matcher.expression.push(' ');
            rest = &rest[used..];
        }
        Ok(matcher)
    }

    fn call(
        &mut self,
        name: &str,
        arguments: [&Token; 2],
        definitions: &Definitions,
        patterns: &mut Patterns,
    ) -> Result<String, String> {
        let (first, second) = (self.plain(arguments[0], definitions)?, self.plain(arguments[1], definitions)?);
        if definitions.roles.iter().any(|kind| kind == name) {
            return Ok(format!("g({first}, {second}, \"{name}\")"));
        }
        let (_, function, _) = FUNCTIONS.iter().find(|(known, ..)| *known == name).ok_or_else(|| unknown_call(name))?;
        let column = match arguments[1] {
            Word(word) => word.strip_prefix("p.").and_then(|column| definitions.column(column)),
            Text(_) | Sign(_) => None,
        };
        match (arguments[1], column) {
            (_, Some(column)) => self.pattern_columns.push((*function, column)),
            (Text(pattern), _) => patterns.add(*function, pattern)?,
            _ if *function == Function::Key => {}
            _ => return Err(format!("the pattern of `{name}` comes from the request: use a field of `p` or a text")),
        }
        Ok(format!("{name}({first}, {second})"))
    }

    fn plain(&mut self, token: &Token, definitions: &Definitions) -> Result<String, String> {
        match token {
            Sign(word) | Word(word @ ("true" | "false")) => Ok((*word).to_owned()),
            Word(word) => match word.split_once('.') {
                Some(("r", field)) if definitions.request.iter().any(|known| known == field) => Ok((*word).to_owned()),
                Some(("p", field)) if definitions.column(field).is_some() => Ok((*word).to_owned()),
                _ => Err(format!("`{}` is not a field of `r` or `p`: correct it, or put it in quotes", shown(word))),
            },
            Text(text) => {
                self.texts.push(text.clone());
                // The crate looks for `#`, `r.` and `eval(` also within quotes.
                let escaped: String = text.chars().map(|c| format!("\\U{:08X}", u32::from(c))).collect();
                Ok(format!("\"{escaped}\""))
            }
        }
    }
}

fn unknown_call(name: &str) -> String {
    let known = FUNCTIONS.map(|(name, ..)| name).join("`, `");
    format!(
        "this call of `{}` is not supported: use `{known}` or a role of `[role_definition]`, with two fields or texts",
        shown(name)
    )
}

fn tokens(text: &str) -> Result<Vec<Token<'_>>, String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let word_end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '.').unwrap_or(rest.len());
        let (token, size) = match SIGNS.into_iter().find(|sign| rest.starts_with(sign)) {
            Some(sign) => (Sign(sign), sign.len()),
            None if first == '"' || first == '\'' => quoted(rest, first)?,
            None if rest[..word_end].eq_ignore_ascii_case("in") => (Word("in"), word_end),
            None if word_end > 0 => (Word(&rest[..word_end]), word_end),
            None => return Err(format!("the matcher has an operator that is not supported at `{}`", shown(rest))),
        };
        tokens.push(token);
        if tokens.len() > TOKENS_MAX {
            return Err(format!("the matcher has more than {TOKENS_MAX} parts: move names into the policy"));
        }
        rest = rest[size..].trim_start();
    }
    Ok(tokens)
}

/// The text at the start of `rest`, and its size with both quotes.
fn quoted(rest: &str, quote: char) -> Result<(Token<'static>, usize), String> {
    let mut text = String::new();
    let mut characters = rest.char_indices().skip(1);
    while let Some((position, character)) = characters.next() {
        match character {
            '\\' => text.extend(characters.next().map(|(_, escaped)| escaped)),
            _ if character == quote => return Ok((Text(text), position + 1)),
            _ => text.push(character),
        }
    }
    Err("a text in the matcher has no closing quote; `#` and `;` begin a comment also within quotes".to_owned())
}
