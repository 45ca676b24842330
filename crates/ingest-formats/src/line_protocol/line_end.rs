//! Finds the end of a line that has quotes. A line feed within a field's quotes belongs to its text.

use crate::syntax::{Input, first_line, without_return};

/// The first line without its line end, and its length with it. `None` if it is not complete.
///
/// A quote that is not closed properly ends with its own line, so that the lines after it are not lost.
pub(super) fn with_quotes(input: Input<'_>) -> Option<(&[u8], usize)> {
    let Input { bytes, is_last } = input;
    let mut at = bytes.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    let mut is_in_fields = false;
    loop {
        at += memchr::memchr3(b'\n', if is_in_fields { b'"' } else { b' ' }, b'\\', &bytes[at..])
            .unwrap_or(bytes.len() - at);
        match bytes[at..] {
            [] => return is_last.then(|| (without_return(bytes), at)),
            [b'\n', ..] => return Some((without_return(&bytes[..at]), at + 1)),
            // After an escaped `=`, a quote opens nothing.
            [b'\\', b'=', b'"', ..] => at += 3,
            [b'\\', b' ', ..] => at += 2,
            [b'"', ..] if bytes[..at].ends_with(b"=") => {
                match closing_quote(bytes, at + 1).map(|end| (end, bytes.get(end + 1))) {
                    None | Some((_, None)) if !is_last => return None,
                    Some((end, None | Some(b',' | b' ' | b'\r' | b'\n'))) => at = end + 1,
                    _ => {
                        let (rest, used) = first_line(Input { bytes: &bytes[at..], is_last })?;
                        return Some((&bytes[..at + rest.len()], at + used));
                    }
                }
            }
            [byte, ..] => (at, is_in_fields) = (at + 1, is_in_fields || byte == b' '),
        }
    }
}

/// The position of the first quote from `at` on that is not escaped.
fn closing_quote(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some(at);
        }
        at += 2;
    }
}
