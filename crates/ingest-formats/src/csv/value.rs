//! Decides the type of a field, and writes it as JSON. Digits are copied, never computed.

use super::found_types::FoundTypes;
use super::options::{ColumnType, OptionNames};
use crate::bad_row::{Fault, shown};
use crate::json_text::write_text;

/// The largest integer that a browser reads exactly, 2^53 - 1. Longer numbers are mostly ids.
const EXACT_INTEGER_MAX: &[u8] = b"9007199254740991";

/// How sure it is that a text is meant as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Number {
    Certain,
    /// JSON allows it, but it may be an id or a part number, such as `12E5`.
    Possible,
}

/// Writes a field, and returns its type. `decimal` is the decimal sign of the file, if it is known.
#[inline]
pub(super) fn write(
    text: &[u8],
    is_quoted: bool,
    kind: ColumnType,
    decimal: Option<u8>,
    names: &OptionNames,
    json: &mut Vec<u8>,
) -> Result<FoundTypes, Fault> {
    let text = if kind == ColumnType::Number { text.trim_ascii() } else { text };
    let found = match (kind, is_quoted) {
        (ColumnType::Number, _) | (_, false) if text.is_empty() => FoundTypes::NONE,
        (ColumnType::Number, _) if number(text, decimal).is_some() => FoundTypes::NUMBER,
        (ColumnType::Number, _) => {
            let hint = is_number(text).then(|| format!(": name the decimal sign with `{}`", names.decimal));
            let hint = hint.unwrap_or_default();
            return Err(Fault::new(format!("`{}` is not a number{hint}", shown(text))));
        }
        (ColumnType::Detected, false) if matches!(text, b"true" | b"false") => FoundTypes::BOOLEAN,
        (ColumnType::Detected, false) if decimal.is_some() && number(text, decimal) == Some(Number::Certain) => {
            FoundTypes::NUMBER
        }
        _ => FoundTypes::TEXT,
    };
    match found {
        FoundTypes::NONE => json.extend_from_slice(b"null"),
        FoundTypes::NUMBER => write_number(text, json),
        FoundTypes::BOOLEAN => json.extend_from_slice(text),
        _ => write_text(text, json),
    }
    Ok(found)
}

/// Whether the text is a number with one of the decimal signs.
pub(super) fn is_number(text: &[u8]) -> bool {
    b".,".iter().any(|decimal| number(text, Some(*decimal)).is_some())
}

fn write_number(text: &[u8], json: &mut Vec<u8>) {
    json.extend(text.iter().map(|byte| if *byte == b',' { b'.' } else { *byte }));
}

#[inline]
fn number(text: &[u8], decimal: Option<u8>) -> Option<Number> {
    let (whole, mut rest) = digits(text.strip_prefix(b"-").unwrap_or(text))?;
    if let [b'0', _, ..] = whole {
        return None;
    }
    if rest.is_empty() {
        let is_exact = (whole.len(), whole) <= (EXACT_INTEGER_MAX.len(), EXACT_INTEGER_MAX);
        return Some(if is_exact { Number::Certain } else { Number::Possible });
    }
    if rest.first().copied() == decimal {
        (_, rest) = digits(&rest[1..])?;
    }
    let (exponent, certainty) = match rest {
        [] => return Some(Number::Certain),
        [b'e' | b'E', b'+' | b'-', exponent @ ..] => (exponent, Number::Certain),
        [b'e' | b'E', exponent @ ..] => (exponent, Number::Possible),
        _ => return None,
    };
    // JSON parsers refuse a number that is too large for a float.
    let is_finite = || String::from_utf8_lossy(text).replace(',', ".").parse().is_ok_and(f64::is_finite);
    let (exponent, rest) = digits(exponent)?;
    (rest.is_empty() && (exponent.len() < 3 || is_finite())).then_some(certainty)
}

/// The digits at the start, at least one, and the rest.
#[inline]
fn digits(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then(|| text.split_at(count))
}
