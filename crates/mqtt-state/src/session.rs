//! The state of one session. Each message before a position is acknowledged, in flight, or not for this session.

use std::fmt;

use liftbridge_types::Offset;
use serde::{Deserialize, Serialize};

use crate::position::{Epochs, PartitionKey, PartitionOffset, Positions};
use crate::stored::WholeState;
use crate::subscriptions::Subscriptions;
use crate::unreleased::Unreleased;
use crate::window::{Source, Window};

/// A server from one start to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServerRun {
    /// The id of the server.
    pub id: String,
    /// It grows with each start.
    pub incarnation: u64,
}

/// Names a connection in the whole cluster. Only the newest connection of a session can change it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionId {
    /// The server that has it.
    pub server: ServerRun,
    /// Its number there.
    pub number: u64,
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}-{:x}", self.server.id, self.server.incarnation, self.number)
    }
}

/// All that a later connection needs to go on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "WholeState", from = "WholeState")]
pub struct SessionState {
    /// Its filters.
    pub subscriptions: Subscriptions,
    /// The next offset to look at. A partition without one is newer than the filters, and is read from its start.
    pub positions: Positions,
    /// The leaders from whose logs all its offsets are. A later leader may have given them to other messages. Offsets
    /// without an epoch cannot be lost: they are at the start of a log, or among its restored messages.
    pub epochs: Epochs,
    /// Only such a session gets restored messages. They are older than the filters of any other.
    pub is_from_backup: bool,
    /// Messages to the client.
    pub window: Window,
    /// Messages from the client.
    pub unreleased: Unreleased,
    /// The offsets that were removed before it passed them, and the messages that the rules have withheld.
    pub missed: u64,
    /// For operators: the offsets after its positions when it was saved, if they were known.
    pub lag: Option<u64>,
    /// For operators: why its next messages cannot be read.
    pub trouble: Option<String>,
}

impl SessionState {
    /// Sets the positions, and forgets the starts that they have reached.
    pub fn advance(&mut self, positions: Positions) {
        self.subscriptions.change_starts(|starts| {
            let mut ahead = starts.clone();
            ahead.retain(|key, start| positions.get(key).is_some_and(|next| next < start));
            ahead
        });
        self.positions = positions;
    }

    /// The highest offset that it has in each partition.
    pub fn furthest_offsets(&self) -> Positions {
        let mut furthest = self.positions.clone();
        for (key, start) in self.subscriptions.starts().flatten() {
            furthest.entry(*key).and_modify(|offset| *offset = *start.max(offset));
        }
        furthest
    }

    /// Moves each position back to the oldest message that is in flight.
    pub(crate) fn rewind_to_unacknowledged(&mut self) {
        for message in self.window.messages() {
            if let Some(Source::Log(PartitionOffset { partition, offset })) = message.source {
                self.positions.entry(partition).and_modify(|position| *position = offset.min(*position));
            }
        }
    }

    /// Forgets what it knows about one partition from this offset on.
    pub fn cut_at(&mut self, end: PartitionOffset) {
        let uncut = |partition| PartitionOffset { partition, offset: Offset::MAX };
        self.cut_to(|partition| Some(if partition == end.partition { end } else { uncut(partition) }));
    }

    /// Adapts the state to logs that may have become shorter. `end_of` gives the new key and the end of a partition,
    /// or `None` to forget it. New messages will get the offsets after the end, and must not count as delivered.
    pub fn cut_to(&mut self, end_of: impl Fn(PartitionKey) -> Option<PartitionOffset>) {
        let cut = |offsets: &Positions| {
            let mut kept = Positions::new();
            for (key, offset) in offsets {
                kept.extend(end_of(*key).map(|end| (end.partition, end.offset.min(*offset))));
            }
            kept
        };
        self.subscriptions.change_starts(cut);
        self.positions = cut(&self.positions);
        self.window.relocate(|place| {
            let end = end_of(place.partition).filter(|end| place.offset < end.offset)?;
            Some(PartitionOffset { partition: end.partition, ..place })
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::partition;
    use crate::{Overlaps, Subscription, SubscriptionOptions, TopicMessage};

    fn at(offset: u64) -> Positions {
        [(partition(1, 0), Offset::new(offset))].into()
    }

    fn state() -> SessionState {
        let mut state = SessionState { positions: at(5), ..SessionState::default() };
        for (filter, start) in [("#", 5), ("a", 9)] {
            let options = SubscriptionOptions { id: Some(start), ..SubscriptionOptions::default() };
            let subscription = Subscription { options, starts: at(start.into()), retained_after: None };
            state.subscriptions.insert(&filter.to_owned().try_into().unwrap(), subscription);
        }
        state
    }

    #[test]
    fn a_filter_gets_nothing_from_before_its_subscribe() {
        let mut state = state();
        state.advance(at(8));
        let message = TopicMessage { topic: "a".to_owned(), ..TopicMessage::default() };
        let ids = |offset| {
            let place = PartitionOffset { partition: partition(1, 0), offset: Offset::new(offset) };
            state.subscriptions.copies_of(&message, place, false, Overlaps::OneCopy).remove(0).subscription_ids
        };
        assert_eq!(ids(8), [5]);
        assert_eq!(ids(9), [5, 9]);
    }

    #[test]
    fn positions_and_starts_go_back_to_the_end_of_a_restored_log() {
        let mut state = state();
        let end = PartitionOffset { partition: partition(2, 0), offset: Offset::new(3) };
        state.cut_to(|_| Some(end));
        assert_eq!(state.positions, [(end.partition, end.offset)].into());
        assert!(state.subscriptions.iter().all(|(_, it)| it.starts == state.positions));
    }
}
