//! Writes the parts of JSON values.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::bad_row::Fault;

/// Up to this many names, comparing all pairs is faster than sorting them.
const PAIRWISE_NAMES_MAX: usize = 12;

/// Writes UTF-8 as a JSON string.
#[inline]
pub fn write_text(text: &[u8], json: &mut Vec<u8>) {
    json.reserve(text.len() + 2);
    json.push(b'"');
    if has_escapes(text) {
        write_escaped(text, json);
    } else {
        json.extend_from_slice(text);
    }
    json.push(b'"');
}

#[inline]
fn has_escapes(text: &[u8]) -> bool {
    // Without an early exit, the compiler checks a whole block at once. The last block overlaps the one before.
    let in_block = |block: &[u8; 16]| block.iter().fold(false, |found, byte| found | needs_escape(*byte));
    match text.last_chunk() {
        Some(last) => in_block(last) || text.as_chunks().0.iter().any(in_block),
        None => text.iter().any(|byte| needs_escape(*byte)),
    }
}

#[inline]
fn needs_escape(byte: u8) -> bool {
    (byte < b' ') | (byte == b'"') | (byte == b'\\')
}

fn write_escaped(text: &[u8], json: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut rest = text;
    while let Some(at) = rest.iter().position(|byte| needs_escape(*byte)) {
        json.extend_from_slice(&rest[..at]);
        match rest[at] {
            b'\n' => json.extend_from_slice(b"\\n"),
            b'\r' => json.extend_from_slice(b"\\r"),
            0x08 => json.extend_from_slice(b"\\b"),
            0x0c => json.extend_from_slice(b"\\f"),
            b'\t' => json.extend_from_slice(b"\\t"),
            byte @ (b'"' | b'\\') => json.extend_from_slice(&[b'\\', byte]),
            byte => {
                json.extend_from_slice(b"\\u00");
                json.extend([byte >> 4, byte & 15].map(|digit| DIGITS[usize::from(digit)]));
            }
        }
        rest = &rest[at + 1..];
    }
    json.extend_from_slice(rest);
}

/// Writes bytes as a JSON string in base64.
pub(crate) fn write_base64(bytes: &[u8], json: &mut Vec<u8>) {
    json.push(b'"');
    json.extend_from_slice(STANDARD.encode(bytes).as_bytes());
    json.push(b'"');
}

/// Writes the comma before a member or an element, unless it is the first one.
#[inline]
pub(crate) fn separate(json: &mut Vec<u8>) {
    if !matches!(json.last(), Some(b'{' | b'[')) {
        json.push(b',');
    }
}

/// Refuses an object with two members of one name, because readers would lose one value. `names` are the places of its
/// names in `json`, without their quotes.
pub(crate) fn check_names(json: &[u8], names: &mut [Range<usize>]) -> Result<(), Fault> {
    let name = |place: &Range<usize>| &json[place.clone()];
    let repeated = if names.len() <= PAIRWISE_NAMES_MAX {
        let mut numbered = names.iter().enumerate();
        numbered
            .find(|(count, later)| names[..*count].iter().any(|earlier| name(earlier) == name(later)))
            .map(|(_, it)| it)
    } else {
        names.sort_unstable_by_key(name);
        names.windows(2).find(|pair| name(&pair[0]) == name(&pair[1])).map(|pair| &pair[0])
    };
    repeated.map_or(Ok(()), |place| Err(Fault::new("this name occurs twice").in_column(name(place))))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_is_read_back_unchanged(text in "[\\x00-\\x7f]{0,40}.{0,5}") {
            let mut json = Vec::new();
            write_text(text.as_bytes(), &mut json);
            prop_assert_eq!(serde_json::from_slice::<String>(&json).unwrap(), text);
        }

        #[test]
        fn a_repeated_name_is_found_among_few_and_many(letters in "[0-9a-zA-Z]{0,20}") {
            let mut names: Vec<_> = (0..letters.len()).map(|at| at..at + 1).collect();
            let distinct: std::collections::BTreeSet<char> = letters.chars().collect();
            prop_assert_eq!(check_names(letters.as_bytes(), &mut names).is_ok(), distinct.len() == letters.len());
        }
    }
}
