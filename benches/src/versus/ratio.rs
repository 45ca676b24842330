//! The ratio of two rows that differ only in the server.

use serde::Serialize;

use crate::markdown::figure;
use crate::versus::chart::Bar;
use crate::versus::rounds::{Rounds, Sample};
use crate::versus::spread::Spread;

/// The names of two rows with the same client and the same load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Pair {
    pub(super) ours: String,
    pub(super) theirs: String,
}

/// Our medians divided by theirs, so they follow from the two rows. The least and the greatest ratio are those of
/// single rounds.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Ratio {
    #[serde(flatten)]
    pair: Pair,
    ratio: Spread,
    server_time: Option<f64>,
    percentile_99: Option<f64>,
}

impl Ratio {
    pub(super) const HEAD: [&str; 6] =
        ["this", "divided by", "rate", "least to greatest", "server's time", "ack, 99 %"];

    /// `None` if one side was not measured.
    pub(super) fn of(pair: &Pair, rounds: &Rounds) -> Option<Self> {
        let samples = |name: &str| rounds.series.iter().find(|series| series.name == name).map(|it| &it.samples);
        let (ours, theirs) = (samples(&pair.ours)?, samples(&pair.theirs)?);
        let in_round = |their: &Sample| Some(ours.iter().find(|our| our.round == their.round)?.rate() / their.rate());
        let of_medians = |figure: fn(&Sample) -> Option<f64>| {
            let median = |samples: &[Sample]| Some(Spread::of(samples.iter().filter_map(figure))?.median);
            Some(median(ours)? / median(theirs)?)
        };
        Some(Self {
            pair: pair.clone(),
            ratio: Spread {
                median: of_medians(|it| Some(it.rate()))?,
                ..Spread::of(theirs.iter().filter_map(in_round))?
            },
            server_time: of_medians(Sample::server_microseconds),
            percentile_99: of_medians(|it| Some(it.ack_waits?.percentile_99)),
        })
    }

    /// `None` unless franz-go runs at its full rate against both Liftbridge and Kafka's default.
    pub(super) fn bar(&self) -> Option<Bar<'_>> {
        let label = self.pair.theirs.strip_prefix("Kafka, franz-go ").filter(|label| !label.contains("flush"))?;
        (self.pair.ours.starts_with("Liftbridge") && !label.ends_with("a second"))
            .then_some(Bar { label, ratio: self.ratio })
    }

    pub(super) fn cells(&self) -> [String; 6] {
        let (Pair { ours, theirs }, Spread { median, least, greatest }) = (self.pair.clone(), self.ratio);
        let [time, wait] = [self.server_time, self.percentile_99].map(|it| it.map(figure).unwrap_or_default());
        [ours, theirs, figure(median), format!("{} to {}", figure(least), figure(greatest)), time, wait]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::versus::counters::Usage;
    use crate::versus::rounds::{Series, Work};

    fn series(name: &str, seconds: [u64; 3], server_seconds: f64) -> Series {
        let usage =
            Usage { client_seconds: 0.0, server_seconds: Some(server_seconds), others_share: None, flushes: None };
        let sample = |(round, seconds)| Sample {
            round,
            messages: 1,
            elapsed: Duration::from_secs(seconds),
            ack_waits: None,
            request_costs: None,
            usage,
        };
        Series { name: name.to_owned(), work: Work::Read, samples: (0..).zip(seconds).map(sample).collect() }
    }

    #[test]
    fn the_medians_are_compared_and_the_range_is_that_of_the_rounds() {
        let rounds =
            Rounds { series: vec![series("a", [1, 10, 4], 1.0), series("b", [3, 10, 2], 4.0)], limits: Vec::new() };
        let pair = |theirs: &str| Pair { ours: "a".to_owned(), theirs: theirs.to_owned() };
        assert_eq!(Ratio::of(&pair("b"), &rounds).unwrap().cells(), ["a", "b", "0.75", "0.50 to 3.00", "0.25", ""]);
        assert!(Ratio::of(&pair("c"), &rounds).is_none());
    }
}
