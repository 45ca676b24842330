//! The middle, the least and the greatest of the values that several rounds gave.

use serde::Serialize;

use crate::figures::median;

/// All values are finite.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Spread {
    pub(super) median: f64,
    pub(super) least: f64,
    pub(super) greatest: f64,
}

impl Spread {
    /// `None` if there are no values.
    pub(super) fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let values: Vec<f64> = values.into_iter().collect();
        let least = values.iter().copied().reduce(f64::min)?;
        let greatest = values.iter().copied().reduce(f64::max)?;
        Some(Self { median: median(values), least, greatest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_has_middle_and_ends() {
        assert_eq!(Spread::of([]), None);
        assert_eq!(Spread::of([7.0]), Some(Spread { median: 7.0, least: 7.0, greatest: 7.0 }));
        let of_five = Spread::of([5.0, 1.0, 9.0, 2.0, 3.0]);
        assert_eq!(of_five, Some(Spread { median: 3.0, least: 1.0, greatest: 9.0 }));
    }
}
