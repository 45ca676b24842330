//! Sums up many waits by their median and their tail.

use std::time::Duration;

use crate::Failure;

/// How long acks or syncs were waited for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Waits {
    pub(crate) median: Duration,
    pub(crate) percentile_99: Duration,
    pub(crate) longest: Duration,
}

impl Waits {
    pub(crate) fn of(mut waits: Vec<Duration>) -> Option<Self> {
        waits.sort_unstable();
        Some(Self {
            median: *waits.get(waits.len() / 2)?,
            percentile_99: *waits.get(waits.len() * 99 / 100)?,
            longest: *waits.last()?,
        })
    }

    /// Reads the line that `benches/franz` prints.
    pub(crate) fn of_report(line: &str) -> Result<Self, Failure> {
        let [_, _, _, _, median, percentile_99, longest] = Vec::from_iter(line.split_whitespace())[..] else {
            return Err(format!("cannot read the client's report: {line}").into());
        };
        let time = |seconds: &str| Ok::<_, Failure>(Duration::try_from_secs_f64(seconds.parse()?)?);
        Ok(Self { median: time(median)?, percentile_99: time(percentile_99)?, longest: time(longest)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_report_and_a_list_of_waits_give_the_same_figures() {
        let waits = Waits::of((0..200).rev().map(Duration::from_secs).collect());
        assert_eq!(waits, Some(Waits::of_report("6.0 30000 7680000 9000 100 198 199\n").unwrap()));
        assert!(Waits::of_report("6.0 30000 7680000 9000").is_err());
    }
}
