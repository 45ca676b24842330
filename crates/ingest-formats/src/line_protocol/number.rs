//! Writes the value of a field without quotes as JSON. Digits are copied, so `82` does not become `82.0`.

use crate::bad_row::{Fault, shown};

/// An integer part with fewer digits than this always fits a float.
const FLOAT_DIGITS_SAFE: usize = 300;

/// Writes a number or a boolean.
pub(super) fn write(value: &[u8], json: &mut Vec<u8>) -> Result<(), Fault> {
    let is_written = match value {
        [] => return Err(Fault::new("the field has no value")),
        b"t" | b"T" | b"true" | b"True" | b"TRUE" => write_word(b"true", json),
        b"f" | b"F" | b"false" | b"False" | b"FALSE" => write_word(b"false", json),
        [digits @ .., b'i'] => write_integer::<i64>(digits, json),
        [digits @ .., b'u'] => write_integer::<u64>(digits, json),
        _ => write_float(value, json),
    };
    is_written.ok_or_else(|| {
        Fault::new(format!("`{}` is no number in range, no boolean and no text in quotes", shown(value)))
    })
}

/// The integer with these digits and an optional minus.
pub(super) fn integer<T: TryFrom<i128>>(written: &[u8]) -> Option<T> {
    let digits = Some(written.strip_prefix(b"-").unwrap_or(written)).filter(|digits| !digits.is_empty())?;
    let digit = |byte: &u8| Some(u64::from(byte.wrapping_sub(b'0'))).filter(|digit| *digit < 10);
    // Timestamps have up to 19 digits, and these cannot overflow.
    let (first, further) = digits.split_at(digits.len().min(19));
    let number = first.iter().try_fold(0, |number, byte| Some(number * 10 + digit(byte)?))?;
    let add = |number: u64, byte: &u8| number.checked_mul(10)?.checked_add(digit(byte)?);
    let magnitude = i128::from(further.iter().try_fold(number, add)?);
    T::try_from(if digits.len() < written.len() { -magnitude } else { magnitude }).ok()
}

fn write_integer<T: TryFrom<i128> + itoa::Integer>(digits: &[u8], json: &mut Vec<u8>) -> Option<()> {
    write_word(itoa::Buffer::new().format(integer::<T>(digits)?).as_bytes(), json)
}

fn write_word(word: &[u8], json: &mut Vec<u8>) -> Option<()> {
    json.extend_from_slice(word);
    Some(())
}

/// JSON does not allow `.5`, `5.` and `007`, so this adds or removes zeros.
fn write_float(value: &[u8], json: &mut Vec<u8>) -> Option<()> {
    let unsigned = value.strip_prefix(b"-").unwrap_or(value);
    let (whole, rest) = split_digits(unsigned);
    let (fraction, exponent) = match rest {
        [b'.', after @ ..] => (Some(split_digits(after).0), split_digits(after).1),
        _ => (None, rest),
    };
    let is_finite = || std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).is_some_and(f64::is_finite);
    let has_digits = !whole.is_empty() || fraction.is_some_and(|digits| !digits.is_empty());
    if !has_digits || ((!exponent.is_empty() || whole.len() >= FLOAT_DIGITS_SAFE) && !is_finite()) {
        return None;
    }
    json.extend_from_slice(&value[..value.len() - unsigned.len()]);
    json.extend_from_slice(or_zero(&whole[whole.iter().take_while(|digit| **digit == b'0').count()..]));
    if let Some(digits) = fraction {
        json.push(b'.');
        json.extend_from_slice(or_zero(digits));
    }
    json.extend_from_slice(exponent);
    Some(())
}

fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count())
}

fn or_zero(digits: &[u8]) -> &[u8] {
    if digits.is_empty() { b"0" } else { digits }
}
