//! Hides the gap of a takeover while no message follows it. Kafka's tools subtract offsets, and would count each
//! skipped one as a message.
//!
//! Until then the partition seems to end where the gap begins. That is safe, because every offset from there to the end
//! of the gap stays in range, and leads to the same next message.

use std::ops::Range;

use liftbridge_broker::{Broker, LedPartition};
use liftbridge_types::Offset;

/// Where a log seems to end, if it ends with gaps. A former source may have strays in them, and then hides nothing.
pub(crate) fn end_before_gaps(gaps: &[Range<Offset>], message_end: Offset, high_watermark: Offset) -> Option<Offset> {
    let mut end = high_watermark;
    for gap in gaps.iter().rev() {
        if (message_end..end).contains(&gap.start) && end <= gap.end {
            end = gap.start;
        }
    }
    (end < high_watermark).then_some(end)
}

/// The same for a partition on this server.
pub(crate) fn shown_end(broker: &Broker, led: &LedPartition) -> Option<Offset> {
    let status = led.status();
    // Most logs end with a message, and need no look at the metadata.
    if status.message_end() == status.high_watermark {
        return None;
    }
    let (stream, partition) = led.id();
    end_before_gaps(&broker.kafka().gaps(stream, partition), status.message_end(), status.high_watermark)
}

/// Where a reader at `offset` goes on. That is another offset only in a gap.
pub(crate) fn past_gaps(gaps: &[Range<Offset>], mut offset: Offset) -> Offset {
    for gap in gaps {
        if gap.contains(&offset) {
            offset = gap.end;
        }
    }
    offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_hidden_only_at_the_end_of_a_log() {
        let gaps = [10..100, 100..200, 205..300].map(|gap| Offset::new(gap.start)..Offset::new(gap.end));
        let shown = |message_end, high_watermark| {
            end_before_gaps(&gaps, Offset::new(message_end), Offset::new(high_watermark)).map(Offset::get)
        };
        assert_eq!(shown(10, 10), None, "the gap is not appended yet");
        assert_eq!(shown(9, 50), Some(10), "a marker, and a part of the gap");
        assert_eq!(shown(10, 200), Some(10), "two takeovers in a row");
        assert_eq!(shown(15, 100), None, "strays");
        assert_eq!(shown(10, 202), None, "an aborted transaction follows");
        assert_eq!(shown(205, 300), Some(205));
    }
}
