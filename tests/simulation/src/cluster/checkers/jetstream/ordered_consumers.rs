//! A consumer without acks sees no gap and no repetition while its connection lasts.

use super::History;
use crate::cluster::checkers::Verdict;

pub(super) fn check_each_once(history: &History) -> Verdict {
    for reading in &history.readings {
        let mut last = reading.start - 1;
        for (count, delivery) in (1..).zip(&reading.deliveries) {
            let sequence = delivery.sequence;
            if sequence <= last {
                return Err(format!("an ordered consumer gets sequence {sequence} after {last}"));
            }
            let wanted = history.matching(reading.filter, last.max(delivery.removable_sequence)).next();
            if let Some(skipped) = wanted.filter(|wanted| *wanted < sequence) {
                return Err(format!("an ordered consumer skips sequence {skipped}"));
            }
            // Clients begin anew when they see such a gap.
            if delivery.consumer_sequence != count {
                return Err(format!("delivery {count} has the consumer sequence {}", delivery.consumer_sequence));
            }
            last = sequence;
        }
    }
    Ok(())
}

/// On a connection that is still open, it has reached the end.
pub(super) fn check_complete(history: &History) -> Verdict {
    for reading in history.readings.iter().filter(|reading| reading.is_open) {
        let last = reading.deliveries.last().map_or(reading.start - 1, |delivery| delivery.sequence);
        if let Some(sequence) = history.matching(reading.filter, last.max(history.removals.removable_sequence)).next() {
            return Err(format!("an ordered consumer waits for ever for sequence {sequence}"));
        }
    }
    Ok(())
}
