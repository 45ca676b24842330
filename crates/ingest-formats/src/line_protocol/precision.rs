//! The unit of timestamps.

use super::number::integer;
use crate::bad_row::{Fault, shown};

const MICROSECOND: i64 = 1000;
const MILLISECOND: i64 = 1000 * MICROSECOND;
const SECOND: i64 = 1000 * MILLISECOND;

/// The unit of the timestamps in line protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// This many nanoseconds.
    Nanos(i64),
    /// The size of each timestamp decides, as in InfluxDB 3.
    Auto,
}

impl Default for Precision {
    fn default() -> Self {
        Self::Nanos(1)
    }
}

impl Precision {
    /// The precision with this name in any version of InfluxDB.
    pub fn named(name: &str) -> Option<Self> {
        Some(Self::Nanos(match name {
            "ns" | "n" | "nanosecond" => 1,
            "us" | "u" | "microsecond" => MICROSECOND,
            "ms" | "millisecond" => MILLISECOND,
            "s" | "second" => SECOND,
            "m" => 60 * SECOND,
            "h" => 3600 * SECOND,
            "auto" => return Some(Self::Auto),
            _ => return None,
        }))
    }

    /// The nanoseconds since 1970 of a written timestamp.
    pub(super) fn nanos(self, written: &[u8]) -> Result<i64, Fault> {
        let refused = |why| Fault::new(format!("the timestamp `{}` {why}", shown(written)));
        let count: i64 = integer(written).ok_or_else(|| refused("is not an integer of 64 bits"))?;
        let unit = match (self, count.unsigned_abs()) {
            (Self::Nanos(unit), _) => unit,
            (Self::Auto, ..5_000_000_000) => SECOND,
            (Self::Auto, ..5_000_000_000_000) => MILLISECOND,
            (Self::Auto, ..5_000_000_000_000_000) => MICROSECOND,
            (Self::Auto, _) => 1,
        };
        count.checked_mul(unit).ok_or_else(|| refused("is out of range: check `precision=`"))
    }
}
