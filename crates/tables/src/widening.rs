//! The types that readers can take for a narrower one in earlier files.

use liftbridge_schemas::DataType;

use crate::cell::DECIMAL_DIGITS_MAX;
use crate::names::Target;

/// A type for the numbers of both, which a column that files have with the `old` type may get.
///
/// Readers of an export find any wider type themselves. Iceberg allows only `int` to `long`, `float` to `double`, and a
/// higher precision at the same scale.
pub(crate) fn promoted_number(target: Target, old: &DataType, new: &DataType) -> Option<DataType> {
    use DataType::{Decimal, Double, Float, Int, Long};
    wider_number(old, new).filter(|wider| match (old, wider) {
        _ if target == Target::Export => true,
        (Int, Long) | (Float, Double) => true,
        (Decimal { scale: old, .. }, Decimal { scale: new, .. }) => old == new,
        _ => old == wider,
    })
}

/// A type for the numbers of both. `None` if one of them is no number, or they have no such type.
pub(crate) fn wider_number(old: &DataType, new: &DataType) -> Option<DataType> {
    use DataType::{Double, Float, Int, Long};
    match (old, new) {
        (Int, Int) | (Float, Float) => Some(old.clone()),
        (Int | Long, Int | Long) => Some(Long),
        (Int | Long | Float | Double, Int | Long | Float | Double) => Some(Double),
        _ => wider_decimal(old, new),
    }
}

/// Whether a column of JSON or of text can hold the values of another type.
pub(crate) fn holds_as_text(column: &DataType, new: &DataType) -> bool {
    match (column, new) {
        (DataType::Json, _) => true,
        (DataType::Text, _) => fits_text(new),
        (DataType::List(column), DataType::List(new)) | (DataType::Map(column), DataType::Map(new)) => {
            holds_as_text(column, new)
        }
        _ => false,
    }
}

/// Whether the text of each value says what the value is.
pub(crate) fn fits_text(data_type: &DataType) -> bool {
    use DataType::{Bytes, Json, List, Map, Record, Union};
    !matches!(data_type, Bytes | List(_) | Map(_) | Record(_) | Union(_) | Json)
}

/// The digits of an exact number before and after its point.
struct Digits {
    whole: usize,
    fraction: usize,
}

/// `None` if it would have too many digits. DuckDB would then round the values of one of the two types.
fn wider_decimal(old: &DataType, new: &DataType) -> Option<DataType> {
    let digits = |data_type: &DataType| match *data_type {
        DataType::Int => Some(Digits { whole: 10, fraction: 0 }),
        DataType::Long => Some(Digits { whole: 19, fraction: 0 }),
        DataType::Decimal { precision, scale } if precision <= DECIMAL_DIGITS_MAX => {
            Some(Digits { whole: precision.checked_sub(scale)?, fraction: scale })
        }
        _ => None,
    };
    let old = digits(old)?;
    let new = digits(new)?;
    let scale = old.fraction.max(new.fraction);
    let precision = old.whole.max(new.whole) + scale;
    (precision <= DECIMAL_DIGITS_MAX).then_some(DataType::Decimal { precision, scale })
}
