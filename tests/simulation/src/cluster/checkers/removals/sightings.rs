//! What the answers of a run say about one message.

use std::time::Duration;

use super::{Answer, Call, History, Put};

/// A call has found a message or missed it, at some moment between these times.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub(super) number: usize,
    pub(super) sent_at: Duration,
    pub(super) answered_at: Duration,
    pub(super) is_present: bool,
}

/// The sightings of the message that this put has stored at this sequence.
pub(super) fn sightings(history: &History, sequence: u64, stored: &Put) -> Vec<Sighting> {
    let mut found = Vec::new();
    for (number, operation) in history.operations.iter().enumerate() {
        let Some(answered) = &operation.answered else { continue };
        let is_present = match (&operation.call, &answered.answer) {
            (Call::GetLast { subject } | Call::Put(Put { subject, .. }), Answer::Last(last)) => {
                (*subject == stored.subject && *last <= sequence).then_some(*last == sequence)
            }
            (Call::Put(put), Answer::Stored(_)) => {
                (put.subject == stored.subject && put.expected_sequence == Some(sequence)).then_some(true)
            }
            (Call::Describe(stream), Answer::Described(description)) => {
                (*stream == stored.stream).then(|| description.has(sequence))
            }
            _ => None,
        };
        let sent_at = operation.sent_at;
        found.extend(is_present.map(|is_present| Sighting { number, sent_at, answered_at: answered.at, is_present }));
    }
    for delivery in history.deliveries.iter().filter(|delivery| delivery.sequence == sequence) {
        let operation = &history.operations[delivery.number];
        let stream = if let Call::Pull(consumer) = operation.call { consumer.stream } else { super::Stream::Store };
        found.extend((stream == stored.stream).then_some(Sighting {
            number: delivery.number,
            sent_at: operation.sent_at,
            answered_at: delivery.arrived_at,
            is_present: true,
        }));
    }
    found
}
