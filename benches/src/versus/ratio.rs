//! The ratio of two rows that differ only in the server.

use serde::Serialize;

use crate::versus::markdown::figure;
use crate::versus::rounds::{Rounds, Sample};
use crate::versus::spread::Spread;

/// The names of two rows with the same client and the same load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Pair {
    pub(super) ours: String,
    pub(super) theirs: String,
}

/// Our median rate divided by theirs, so it follows from the two rows. The least and the greatest ratio are those of
/// single rounds.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Ratio {
    #[serde(flatten)]
    pair: Pair,
    ratio: Spread,
}

impl Ratio {
    pub(super) const HEAD: [&str; 3] = ["the rate of Liftbridge, divided by that of", "ratio", "least to greatest"];

    /// `None` if one side was not measured.
    pub(super) fn of(pair: &Pair, rounds: &Rounds) -> Option<Self> {
        let samples = |name: &str| rounds.series.iter().find(|series| series.name == name).map(|it| &it.samples);
        let (ours, theirs) = (samples(&pair.ours)?, samples(&pair.theirs)?);
        let ratio_of = |their: &Sample| {
            let our = ours.iter().find(|our| our.round == their.round)?;
            Some(their.elapsed.div_duration_f64(our.elapsed))
        };
        let rate = |samples: &[Sample]| Spread::of(samples.iter().map(|it| it.elapsed.as_secs_f64().recip()));
        let median = rate(ours)?.median / rate(theirs)?.median;
        Some(Self { pair: pair.clone(), ratio: Spread { median, ..Spread::of(theirs.iter().filter_map(ratio_of))? } })
    }

    pub(super) fn cells(&self) -> [String; 3] {
        let Spread { median, least, greatest } = self.ratio;
        [self.pair.theirs.clone(), figure(median), format!("{} to {}", figure(least), figure(greatest))]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::versus::counters::Usage;
    use crate::versus::rounds::{Series, Work};

    fn series(name: &str, seconds: [u64; 3]) -> Series {
        let usage = Usage { client_seconds: 0.0, server_seconds: None, others_share: None, flushes: None };
        let sample = |(round, seconds)| Sample { round, elapsed: Duration::from_secs(seconds), usage };
        Series { name: name.to_owned(), work: Work::Read, samples: (0..).zip(seconds).map(sample).collect() }
    }

    #[test]
    fn the_medians_are_compared_and_the_range_is_that_of_the_rounds() {
        let rounds = Rounds { series: vec![series("a", [1, 10, 4]), series("b", [3, 10, 2])], limits: Vec::new() };
        let pair = |theirs: &str| Pair { ours: "a".to_owned(), theirs: theirs.to_owned() };
        assert_eq!(Ratio::of(&pair("b"), &rounds).unwrap().cells(), ["b", "0.75", "0.50 to 3.00"]);
        assert!(Ratio::of(&pair("c"), &rounds).is_none());
    }
}
