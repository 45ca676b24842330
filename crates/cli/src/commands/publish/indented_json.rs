//! Warns of a file whose JSON spans several lines. Each line becomes a message, which is hardly what the user wants.

use liftbridge_ingest_formats::{FileError, FileMessage, Lines, json_items, json_members};

use crate::failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpenValue {
    Array,
    Object,
}

/// The same lines. The first one that is not blank decides about the warning.
pub(super) fn warning_once(lines: Lines) -> impl Iterator<Item = Result<FileMessage, FileError>> {
    let mut has_decided = false;
    lines.inspect(move |line| {
        let Ok(line) = line else { return };
        if has_decided || line.message.value.trim_ascii().is_empty() {
            return;
        }
        has_decided = true;
        let (what, filter) = match open_value(&line.message.value) {
            Some(OpenValue::Array) => ("array", "'.[]'"),
            Some(OpenValue::Object) => ("object", "."),
            None => return,
        };
        failure::warn(&format!(
            "the input looks like a JSON {what} on several lines, but each line becomes a message. To store whole \
             values, publish the output of `jq -c {filter} FILE`"
        ));
    })
}

/// The JSON value that begins in this line and does not end there.
fn open_value(line: &[u8]) -> Option<OpenValue> {
    let line = str::from_utf8(line).ok()?.trim();
    let value = match line.chars().next()? {
        '[' => OpenValue::Array,
        '{' => OpenValue::Object,
        _ => return None,
    };
    // Lines of a log begin with brackets too, as in `[INFO]` or `[2026-12-24]`.
    let inside = line.trim_start_matches(['[', '{', ' ', '\t']);
    let is_json = inside.is_empty() || inside.starts_with('"');
    (is_json && json_items(line).is_none() && json_members(line).is_none()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_that_goes_on_in_the_next_line_is_open() {
        for line in ["[", " [ {", r#"[{"id": 1},"#, r#"[{"id": 1}"#, r#"["a","#] {
            assert_eq!(open_value(line.as_bytes()), Some(OpenValue::Array), "{line}");
        }
        for line in ["{", r#"{"orders": ["#] {
            assert_eq!(open_value(line.as_bytes()), Some(OpenValue::Object), "{line}");
        }
        for line in [r#"{"id": 1}"#, r#"[{"id": 1}]"#, "[]", "{}", "[1, 2]", "[INFO] started {", "text ["] {
            assert_eq!(open_value(line.as_bytes()), None, "{line}");
        }
    }
}
