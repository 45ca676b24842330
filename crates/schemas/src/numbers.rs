//! Numbers in text. They are read from their digits, so that no value changes on the way.

use std::fmt::LowerExp;
use std::str::FromStr;

use crate::mismatch::Mismatch;

/// The most digits of a decimal, and the bytes that hold so many.
pub(crate) const DECIMAL_DIGITS_MAX: usize = 150;
const DECIMAL_BYTES_MAX: usize = 64;

/// A whole number of any size.
#[derive(Debug)]
pub(crate) struct BigInteger {
    is_negative: bool,
    /// Without leading zeros, so 0 has none.
    digits: String,
}

impl BigInteger {
    /// The number in `text`, multiplied by 10 to the power of `scale`.
    pub(crate) fn scaled(text: &str, scale: usize) -> Result<Self, Mismatch> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        let is_number = !all.is_empty() && all.bytes().all(|it| it.is_ascii_digit());
        if !is_number {
            return Err(not_a_number());
        }

        let exponent = exponent.parse::<i32>().map_err(|_| not_a_number())?;

        let is_negative = mantissa.starts_with('-');
        let significant = all.trim_matches('0');
        if significant.is_empty() {
            return Ok(Self { is_negative: false, digits: String::new() });
        }

        let last_zeros = all.len() - all.trim_end_matches('0').len();
        let zeros = (scale + last_zeros) as i128 + i128::from(exponent) - fraction.len() as i128;
        let zeros = usize::try_from(zeros).map_err(|_| match scale {
            0 => Mismatch::expected("a whole number", "a fraction"),
            _ => Mismatch::new(format_args!("the number has more than {scale} digits after the point")),
        })?;
        if significant.len() + zeros > DECIMAL_DIGITS_MAX {
            return Err(out_of_range());
        }
        Ok(Self { is_negative, digits: significant.to_owned() + &"0".repeat(zeros) })
    }

    pub(crate) fn digit_count(&self) -> usize {
        self.digits.len()
    }

    /// In two's complement, big-endian, in as few bytes as possible.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = [0; DECIMAL_BYTES_MAX];
        for digit in self.digits.bytes() {
            let mut carry = digit - b'0';
            for byte in bytes.iter_mut().rev() {
                [carry, *byte] = (u16::from(*byte) * 10 + u16::from(carry)).to_be_bytes();
            }
        }
        if self.is_negative {
            negate(&mut bytes);
        }
        shortest(&bytes).to_vec()
    }

    /// `None` if it is too large.
    pub(crate) fn of_bytes(bytes: &[u8]) -> Option<Self> {
        let bytes = shortest(bytes);
        if bytes.len() > DECIMAL_BYTES_MAX {
            return None;
        }

        let mut rest = bytes.to_vec();
        let is_negative = rest.first().is_some_and(|first| *first >= 0x80);
        if is_negative {
            negate(&mut rest);
        }

        let mut digits = Vec::new();
        while rest.iter().any(|byte| *byte != 0) {
            let mut remainder = 0;
            for byte in &mut rest {
                let number = u16::from_be_bytes([remainder, *byte]);
                *byte = (number / 10).to_be_bytes()[1];
                remainder = (number % 10) as u8;
            }
            digits.push(char::from(b'0' + remainder));
        }
        Some(Self { is_negative, digits: digits.into_iter().rev().collect() })
    }

    /// The number divided by 10 to the power of `scale`.
    pub(crate) fn text(&self, scale: usize) -> String {
        let digits = format!("{:0>width$}", self.digits, width = scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        [if self.is_negative { "-" } else { "" }, whole, if scale == 0 { "" } else { "." }, fraction].concat()
    }
}

/// A decimal that has a scale of its own, not that of its field.
pub(crate) struct Decimal {
    pub(crate) unscaled: BigInteger,
    pub(crate) scale: i32,
}

impl Decimal {
    /// It keeps the zeros at its end.
    pub(crate) fn parse(text: &str) -> Result<Self, Mismatch> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let decimals = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        let scale = decimals.saturating_sub_signed(exponent.parse().map_err(|_| not_a_number())?);
        if scale > DECIMAL_DIGITS_MAX {
            return Err(out_of_range());
        }
        Ok(Self { unscaled: BigInteger::scaled(text, scale)?, scale: scale.try_into().map_err(|_| out_of_range())? })
    }

    /// `None` if it would have too many digits.
    pub(crate) fn text(&self) -> Option<String> {
        let places = Some(self.scale.unsigned_abs() as usize).filter(|places| *places <= DECIMAL_DIGITS_MAX)?;
        if self.scale >= 0 {
            return Some(self.unscaled.text(places));
        }
        Some(BigInteger::scaled(&self.unscaled.text(0), places).ok()?.text(0))
    }
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        let (sum, overflows) = u8::overflowing_add(!*byte, carry.into());
        *byte = sum;
        carry = overflows;
    }
}

/// Without the leading bytes that only repeat the sign.
fn shortest(mut bytes: &[u8]) -> &[u8] {
    while let [0, 0..0x80, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = &bytes[1..];
    }
    bytes
}

pub(crate) fn integer<T: FromStr>(text: &str) -> Result<T, Mismatch> {
    text.parse().or_else(|_| BigInteger::scaled(text, 0)?.text(0).parse().map_err(|_| out_of_range()))
}

/// The nearest float. A number with at most two decimals must come back as it is written, because it may be an id or
/// an amount of money.
pub(crate) fn float<T: FromStr + Copy + Into<f64> + LowerExp>(text: &str) -> Result<T, Mismatch> {
    /// Each whole number with so many digits fits an `f32`.
    const EXACT_DIGITS_MAX: usize = 7;
    /// Below this, an `f32` keeps two decimals.
    const CENTS_END: f64 = 131_072.0;
    let number = text.parse::<T>().map_err(|_| not_a_number())?;
    let wide = number.into();
    let digits = text.trim_start_matches(['-', '+', '0']);
    if !f64::is_finite(wide) {
        return if is_special_float(text) { Ok(number) } else { Err(out_of_range()) };
    }
    let is_long_and_whole = digits.len() > EXACT_DIGITS_MAX && digits.bytes().all(|it| it.is_ascii_digit());
    if is_long_and_whole && format!("{:.0}", wide.abs()) != digits {
        return Err(Mismatch::new("the whole number has too many digits for a floating-point field"));
    }
    if wide == 0.0 && significant_digits(text).next().is_some() {
        return Err(out_of_range());
    }
    let moves_by_a_cent = || text.parse().is_ok_and(|exact: f64| (exact - wide).abs() >= 0.01);
    let is_short_double = size_of::<T>() == size_of::<f64>() && text.len() <= f64::DIGITS as usize;
    if wide.abs() >= CENTS_END
        && !is_short_double
        && !reads_back(number, text)
        && (BigInteger::scaled(text, 2).is_ok() || moves_by_a_cent())
    {
        return Err(Mismatch::new("the number has too many digits for a floating-point field"));
    }
    Ok(number)
}

/// Whether a float is printed with the digits of the text that it was read from.
pub(crate) fn reads_back(number: impl LowerExp, text: &str) -> bool {
    let has_same_digits = |printed: String| significant_digits(&printed).eq(significant_digits(text));
    let decimals = significant_digits(text).count().clamp(1, DECIMAL_DIGITS_MAX) - 1;
    has_same_digits(format!("{number:e}")) || has_same_digits(format!("{number:.decimals$e}"))
}

fn significant_digits(text: &str) -> impl Iterator<Item = u8> {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '+', '0', '.']).bytes().filter(u8::is_ascii_digit)
}

/// JSON has no numbers for these, so they are text.
pub(crate) fn is_special_float(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

pub(crate) fn not_a_number() -> Mismatch {
    Mismatch::expected("a number", "other text")
}

pub(crate) fn out_of_range() -> Mismatch {
    Mismatch::new("the number is out of the field's range")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_number_is_taken_only_if_it_stays_the_same() {
        let taken = ["007", "+7", "7.0", "0.7e1", "700E-2"].map(integer::<i32>);
        assert_eq!(taken, [const { Ok(7) }; 5]);
        for text in ["1.5", "1e-1", "2147483648", "1e999999999", "", "-", "1e", "0x10", "1_000"] {
            assert!(integer::<i32>(text).is_err(), "{text}");
        }
        assert_eq!(integer("9007199254740993.0"), Ok(9_007_199_254_740_993_i64));
        assert!(["9007199254740993", "1e999", "inf"].iter().all(|text| float::<f64>(text).is_err()));
        assert_eq!((float("16777216"), float::<f32>("16777217").is_err()), (Ok(16_777_216_f32), true));
    }

    #[test]
    fn a_float_changes_no_id_and_no_amount_and_does_not_become_zero() {
        for text in ["16777217.0", "1.6777217e7", "1234567.89", "-1234567.890", "16777217.001", "1e-50"] {
            assert!(float::<f32>(text).is_err(), "{text}");
        }
        for text in ["9007199254740993.0", "99999999999999.99", "1e-400"] {
            assert!(float::<f64>(text).is_err(), "{text}");
        }
        for text in ["0.1", "3.14159265358979", "1234567.9", "1e20", "3.4028234663852886e38", "-0.0", "0e5"] {
            assert_eq!(float::<f32>(text).ok(), text.parse().ok(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_decimal_has_the_bytes_of_its_integer(number: i128, shift in 0..128_u32, scale in 0..40_usize) {
            let bytes = (number >> shift).to_be_bytes();
            let text = BigInteger::of_bytes(&bytes).unwrap().text(scale);
            prop_assert_eq!(text.replace('.', "").parse(), Ok(number >> shift));
            prop_assert_eq!(BigInteger::scaled(&text, scale).unwrap().to_bytes(), shortest(&bytes));
        }
    }
}
