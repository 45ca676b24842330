//! Error messages for a configuration file that is not valid YAML. The messages of the YAML library are written for
//! programmers, so this module replaces the most common ones.

use serde_saphyr::Error;
use thiserror::Error as ThisError;

/// The reason why a text is not a list of settings. Every error text is one line that follows the name of the file.
#[derive(Clone, Debug, PartialEq, Eq, ThisError)]
pub(crate) enum Malformed {
    #[error("line {line}: {} is there for the second time; merge the two entries", named(name.as_deref()))]
    Doubled { name: Option<String>, line: u64 },
    #[error(
        "line {line}: `{sign}` is YAML's sign for a value that is repeated, and here it stands for none; write the value itself, \
         in quotes if it begins with `{sign}`"
    )]
    NothingRepeated { sign: char, line: u64 },
    #[error("line {line}: the alias (`*`) is recursive or too large for a configuration; write the values themselves")]
    RepeatedTooMuch { line: u64 },
    #[error("line {line}: the file is too large or too deeply nested; keep only settings")]
    TooMuch { line: u64 },
    #[error("line {line}: a second document begins here; remove the `---` before it and have everything in one")]
    SecondDocument { line: u64 },
    #[error("it must hold settings, one `name: value` a line")]
    NoSettings,
    #[error("`{name}` must be a list of texts")]
    NoTexts { name: String },
    /// A message of the library itself. It names the problem and the place, such as a bracket that is not closed or
    /// an unexpected character.
    #[error("{0}")]
    Yaml(String),
}

impl Malformed {
    /// Translates an error of the library about `text`. Without a translation, it keeps the library's message.
    pub(super) fn of(error: &Error, text: &str) -> Self {
        let location = error.location();
        let line = location.map_or(1, |location| location.line());
        let sign = location.and_then(|location| sign_at(text, location.line(), location.column()));
        match (error.without_snippet(), sign) {
            (Error::DuplicateMappingKey { key, .. }, _) => Self::Doubled { name: key.clone(), line },
            (Error::MultipleDocuments { .. }, _) => Self::SecondDocument { line },
            (Error::UnknownAnchor { .. } | Error::ExternalMessage { .. }, Some(sign)) => {
                Self::NothingRepeated { sign, line }
            }
            (_, Some('*')) => Self::RepeatedTooMuch { line },
            (Error::Budget { .. }, _) => Self::TooMuch { line },
            (error, _) => Self::Yaml(error.to_string().lines().next().unwrap_or_default().trim().to_owned()),
        }
    }
}

/// The `*` or `&` at this place, with which YAML marks repeated values. Lines and columns are counted from 1.
fn sign_at(text: &str, line: u64, column: u64) -> Option<char> {
    let before = |count: u64| usize::try_from(count).ok()?.checked_sub(1);
    let found = text.lines().nth(before(line)?)?.chars().nth(before(column)?)?;
    matches!(found, '*' | '&').then_some(found)
}

fn named(name: Option<&str>) -> String {
    name.map_or_else(|| "a name".to_owned(), |name| format!("`{name}`"))
}

#[cfg(test)]
mod tests {
    use super::super::file::parse;

    #[track_caller]
    fn check(text: &str, expected: &str) {
        assert_eq!(parse(text).unwrap_err().to_string(), expected, "{text}");
    }

    #[test]
    fn a_name_given_twice_is_named_with_its_line() {
        let twice = "is there for the second time; merge the two entries";
        check("port: 1\nhost: a\nport: 2\n", &format!("line 3: `port` {twice}"));
        check("tls:\n  cert: a\nport: 1\n# more\ntls:\n  key: b\n", &format!("line 5: `tls` {twice}"));
        check("tls:\n  cert: a\n  cert: b\n", &format!("line 3: `cert` {twice}"));
    }

    #[test]
    fn a_sign_that_repeats_nothing_is_explained() {
        let repeats = |sign: char| {
            format!(
                "`{sign}` is YAML's sign for a value that is repeated, and here it stands for none; write the value itself, \
                 in quotes if it begins with `{sign}`"
            )
        };
        check("port: 1\nhost: *other\n", &format!("line 2: {}", repeats('*')));
        check("listen: *:9292\n", &format!("line 1: {}", repeats('*')));
        check("host: *\n", &format!("line 1: {}", repeats('*')));
        check("host: &\n", &format!("line 1: {}", repeats('&')));
    }

    #[test]
    fn aliases_that_repeat_too_much_are_refused_with_the_advice_to_write_them_out() {
        let text = "the alias (`*`) is recursive or too large for a configuration; write the values themselves";
        check("a: &x [*x]\n", &format!("line 1: {text}"));
        check("a: &x\n  b: *x\n", &format!("line 2: {text}"));
        let many: String = (0..60_000).map(|number| format!("k{number}: *x\n")).collect();
        check(&format!("a: &x 1\n{many}"), &format!("line 50002: {text}"));
    }

    #[test]
    fn each_kind_of_malformed_configuration_has_its_own_message() {
        check(
            "port: 1\n---\nport: 2\n",
            "line 3: a second document begins here; remove the `---` before it and have everything in one",
        );
        check("- a\n", "it must hold settings, one `name: value` a line");
        check("a: [1, [2]]\n", "`a` must be a list of texts");
        check("a: [1\n", "unclosed bracket '[' at line 1, column 4");
        let deep = "too large or too deeply nested; keep only settings";
        check(&format!("a: [{}]", "x, ".repeat(250_000)), &format!("line 1: the file is {deep}"));
    }
}
