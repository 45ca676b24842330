//! Finds statements that bind several unrelated values at once, such as `let (a, b) = (x, y)`. A reader has to match
//! each name with its value by counting. Older code has many, and their number may only fall.

use super::functions::line_of;
use super::source::Source;

/// The code that has none.
const FREE: &[&str] = &[
    "crates/links/",
    "crates/queues/",
    "crates/schemas/",
    "crates/broker/src/link",
    "crates/broker/src/queue",
    "crates/broker/src/schema",
    "crates/http/src/admin",
];
/// How many all other code has. Lower it when you remove some.
const ELSEWHERE_MAX: usize = 1751;

/// The count over all files so far.
#[derive(Default)]
pub(super) struct TupleBindings {
    elsewhere: usize,
}

impl TupleBindings {
    pub(super) fn check(&mut self, source: &Source) -> Vec<String> {
        let lines = lines_with_tuple_bindings(&source.code);
        if FREE.iter().any(|prefix| source.path.starts_with(prefix)) {
            return lines.iter().map(|line| format!("{}:{line}: give each value its own `let`", source.path)).collect();
        }
        self.elsewhere += lines.len();
        Vec::new()
    }

    /// The finding about all files together.
    pub(super) fn total(&self) -> Option<String> {
        let count = self.elsewhere;
        (count > ELSEWHERE_MAX).then(|| {
            format!(
                "`let (a, b) = (x, y)` stands {count} times, and may {ELSEWHERE_MAX}: give each value its own `let`"
            )
        })
    }
}

fn lines_with_tuple_bindings(code: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    for (start, _) in code.match_indices("let (") {
        // `if let` and `let ... else` test several values together.
        let is_statement = code[..start].trim_end_matches(' ').ends_with('\n');
        let value = code[start..].split_once('=').map_or("", |(_, value)| value.trim_start());
        let is_tuple = after_brackets(value).is_some_and(|rest| rest.starts_with(';'));
        if is_statement && (is_tuple || value.starts_with("Default::default()")) {
            lines.push(line_of(code, start));
        }
    }
    lines
}

/// What follows the round brackets with which `code` begins.
fn after_brackets(code: &str) -> Option<&str> {
    let inside = code.strip_prefix('(')?;
    let mut depth = 0_usize;
    for (index, byte) in inside.bytes().enumerate() {
        match byte {
            b'(' => depth += 1,
            b')' if depth == 0 => return Some(&inside[index + 1..]),
            b')' => depth -= 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tuple_that_is_made_to_be_taken_apart_counts() {
        let code = "
            let (a, b) = (f(x), y);
            let (a, b) = Default::default();
            let (a, b) = channel();
            let (a, b) = (0..9).partition(is_even);
            let (Some(a), Some(b)) = (x, y) else { return };";
        assert_eq!(lines_with_tuple_bindings(code), [2, 3]);
    }
}
