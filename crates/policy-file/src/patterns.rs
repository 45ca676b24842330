//! The functions of a matcher that compare a name with a pattern.
//!
//! Those of the crate `casbin` compile their pattern for every request, and panic on an invalid pattern or a name that
//! is not ASCII. These replace them under the same names.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use casbin::function_map::{OperatorFunction, dynamic_to_str};
use casbin::rhai::Dynamic;
use casbin::{CoreApi, Enforcer};
use regex::{Regex, RegexBuilder};

use crate::source::shown;

const PATTERNS_MAX: usize = 10_000;
const COMPILED_BYTES_MAX: usize = 1024 * 1024;

static COLON_NAME: LazyLock<Regex> = LazyLock::new(|| Regex::new(":[^/]+").expect("the pattern is a constant"));
static BRACED_NAME: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\{[^/]+?\}").expect("the pattern is a constant"));

thread_local! {
    /// The patterns of the file that decides on this thread. `casbin` takes only functions without a state.
    static DECIDING: RefCell<Option<Arc<Patterns>>> = const { RefCell::new(None) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Function {
    Key,
    Key2,
    Key3,
    Regex,
}

pub(crate) const FUNCTIONS: [(&str, Function, OperatorFunction); 4] = [
    ("keyMatch", Function::Key, OperatorFunction::Arg2(key_match)),
    ("keyMatch2", Function::Key2, OperatorFunction::Arg2(|name, pattern| matches(Function::Key2, &name, &pattern))),
    ("keyMatch3", Function::Key3, OperatorFunction::Arg2(|name, pattern| matches(Function::Key3, &name, &pattern))),
    ("regexMatch", Function::Regex, OperatorFunction::Arg2(|name, pattern| matches(Function::Regex, &name, &pattern))),
];

/// Every pattern of a model and its policy, compiled.
#[derive(Default)]
pub(crate) struct Patterns(HashMap<(Function, String), Regex>);

impl Patterns {
    pub(crate) fn add(&mut self, function: Function, pattern: &str) -> Result<(), String> {
        let path = |names: &Regex| format!("^{}$", names.replace_all(&pattern.replace("/*", "/.*"), "[^/]+"));
        let expression = match function {
            Function::Key => return Ok(()),
            Function::Key2 => path(&COLON_NAME),
            Function::Key3 => path(&BRACED_NAME),
            Function::Regex => pattern.to_owned(),
        };
        let key = (function, pattern.to_owned());
        if self.0.contains_key(&key) {
            return Ok(());
        }
        if self.0.len() >= PATTERNS_MAX {
            return Err(format!("there are more than {PATTERNS_MAX} different patterns: use `keyMatch` for prefixes"));
        }
        let compiled = RegexBuilder::new(&as_in_go(&expression)).size_limit(COMPILED_BYTES_MAX).build();
        let compiled = compiled.map_err(|error| {
            let text = error.to_string();
            let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("`{}` is not a valid pattern: {}", shown(pattern), shown(reason))
        })?;
        self.0.insert(key, compiled);
        Ok(())
    }

    /// Runs a decision with these patterns.
    pub(crate) fn during<T>(self: &Arc<Self>, decide: impl FnOnce() -> T) -> T {
        DECIDING.set(Some(Arc::clone(self)));
        let decision = decide();
        DECIDING.set(None);
        decision
    }
}

pub(crate) fn register(enforcer: &mut Enforcer) {
    for (name, _, function) in FUNCTIONS {
        enforcer.add_function(name, function);
    }
}

/// In Go, `\d`, `\w`, `\s` and `\b` know only ASCII. Here they would match more names.
fn as_in_go(expression: &str) -> String {
    let mut result = String::new();
    let mut characters = expression.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            result.push(character);
            continue;
        }
        match characters.next() {
            Some('d') => result.push_str("[0-9]"),
            Some('D') => result.push_str("[^0-9]"),
            Some('w') => result.push_str("[[:word:]]"),
            Some('W') => result.push_str("[[:^word:]]"),
            Some('s') => result.push_str(r"[\t\n\f\r ]"),
            Some('S') => result.push_str(r"[^\t\n\f\r ]"),
            Some('b') => result.push_str(r"(?-u:\b)"),
            // Go reads the character itself, the crate `regex` the edge of a word.
            Some(angle @ ('<' | '>')) => result.push(angle),
            other => result.extend(['\\'].into_iter().chain(other)),
        }
    }
    result
}

fn key_match(name: Dynamic, pattern: Dynamic) -> Dynamic {
    let (name, pattern) = (dynamic_to_str(&name), dynamic_to_str(&pattern));
    pattern.split_once('*').map_or(name == pattern, |(prefix, _)| name.starts_with(prefix)).into()
}

/// An unknown pattern gives no boolean, which fails the evaluation.
fn matches(function: Function, name: &Dynamic, pattern: &Dynamic) -> Dynamic {
    let key = (function, dynamic_to_str(pattern).into_owned());
    DECIDING.with_borrow(|patterns| {
        let compiled = patterns.as_ref().and_then(|patterns| patterns.0.get(&key));
        compiled.map_or(Dynamic::UNIT, |compiled| compiled.is_match(&dynamic_to_str(name)).into())
    })
}
