//! Sizes in flags and settings: `4096`, `64MiB`, `1.5g`.

use thiserror::Error;

use crate::duration_text::{in_units, short, with_one_decimal};

/// Units that are powers of 1024, the largest first.
const BINARY: [(u128, &str); 4] = [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
/// Units that are powers of 1000, the largest first.
const DECIMAL: [(u128, &str); 4] = [(1_000_000_000_000, "TB"), (1_000_000_000, "GB"), (1_000_000, "MB"), (1_000, "kB")];

/// The most digits after the decimal point. More digits cannot change the size by a byte in any unit.
const FRACTION_DIGITS_MAX: usize = 18;

/// The text is not a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidSize {
    /// The text has no number, or an unknown unit.
    #[error("a size is a number of bytes, or has a unit (KiB, MiB, GiB, or kB, MB, GB), such as 4096, 64MiB or 1GB")]
    Unreadable,
    /// The size does not fit into 64 bits.
    #[error("a size of 16 EiB or more is too large")]
    TooLarge,
}

/// Reads a size in bytes. Units with an `i`, and single letters, are powers of 1024. The others are powers of 1000.
///
/// # Errors
/// If the text is not a size, or the size is too large.
pub fn parse(text: &str) -> Result<u64, InvalidSize> {
    let text = text.trim();
    let unit_start = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_start);
    let factor: u128 = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" | "byte" | "bytes" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1 << 40,
        _ => return Err(InvalidSize::Unreadable),
    };
    let (whole, fraction) = match number.split_once('.') {
        Some((whole, fraction)) if factor > 1 && !fraction.is_empty() => (whole, fraction),
        Some(_) => return Err(InvalidSize::Unreadable),
        None => (number, ""),
    };
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !is_number(fraction) || fraction.len() > FRACTION_DIGITS_MAX {
        return Err(InvalidSize::Unreadable);
    }
    // The text consists of digits, so it can only fail to parse because it is too large.
    let whole: u64 = whole.parse().map_err(|_| InvalidSize::TooLarge)?;
    let parts = fraction.bytes().fold((0, 1), |(parts, of), digit| (parts * 10 + u128::from(digit - b'0'), of * 10));
    let bytes = u128::from(whole) * factor + parts.0 * factor / parts.1;
    u64::try_from(bytes).map_err(|_| InvalidSize::TooLarge)
}

/// The size in the largest unit that gives a whole number.
pub fn write(bytes: u64) -> String {
    in_units(u128::from(bytes), &BINARY, "")
}

/// The size, rounded for people to read: `10GB`, `9.8MiB`.
pub fn readable(bytes: u64) -> String {
    let bytes = u128::from(bytes);
    let exact = short(in_units(bytes, &BINARY, "")).or_else(|| short(in_units(bytes, &DECIMAL, "")));
    exact.unwrap_or_else(|| with_one_decimal(bytes, &BINARY, ""))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<u64, InvalidSize>) {
        assert_eq!(parse(text), expected, "{text:?}");
    }

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        for (text, bytes) in [("0", 0), ("4096", 4096), ("64KiB", 65_536), ("64 kib", 65_536), ("10GiB", 10 << 30)] {
            check(text, Ok(bytes));
        }
        for (text, bytes) in [("1MB", 1_000_000), ("1m", 1 << 20), ("1g", 1 << 30), ("1Gi", 1 << 30), ("7B", 7)] {
            check(text, Ok(bytes));
        }
        check("1.5GB", Ok(1_500_000_000));
        check("0.1KiB", Ok(102));
    }

    #[test]
    fn text_that_is_no_size_is_refused() {
        for text in ["", "-1", "1.5", "1.GB", ".5GB", "1.2.3GB", "1 parsec", "GB", "1,5GB"] {
            check(text, Err(InvalidSize::Unreadable));
        }
        for text in ["99999999999TiB", "99999999999999999999"] {
            check(text, Err(InvalidSize::TooLarge));
        }
    }

    #[test]
    fn people_read_few_digits() {
        for (bytes, expected) in [
            (0, "0"),
            (4000, "4kB"),
            (256 << 20, "256MiB"),
            (10_000_000_000, "10GB"),
            (10_240_000, "9.8MiB"),
            (1536 << 20, "1.5GiB"),
            ((1 << 30) - 1, "1.0GiB"),
            (1001, "1001"),
            (u64::MAX, "16777216.0TiB"),
        ] {
            assert_eq!(readable(bytes), expected);
        }
    }

    proptest! {
        #[test]
        fn a_written_size_is_read(bytes: u64) {
            prop_assert_eq!(parse(&write(bytes)), Ok(bytes));
        }

        #[test]
        fn any_text_is_read_or_refused(text in "[0-9]{0,22}[.]?[0-9]{0,22}[a-zA-Z ]{0,4}") {
            let _ = parse(&text);
        }
    }
}
