//! Whether a queue here is a copy of the source's queue of the same name. Any other one is left alone.

use liftbridge_types::Timestamp;

/// What is known of two queues with one name.
#[derive(Clone, Copy, Default)]
pub(crate) struct QueuePair {
    /// A copy has the time of its original. Queues of earlier releases have none.
    pub(crate) created_here: Option<Timestamp>,
    pub(crate) created_there: Option<Timestamp>,
    /// The one here reads a mirror of a stream that the source's reads.
    pub(crate) shares_stream: bool,
    /// The link owns the one here.
    pub(crate) belongs_to_link: bool,
    /// The one here reads only the link's mirrors, and has delivered nothing.
    pub(crate) is_unused: bool,
}

impl QueuePair {
    pub(crate) fn is_copy(self) -> bool {
        // Deleting does not follow, so a queue that the source has created again takes the place of its old copy.
        // And a queue that a deployment has created in both clusters waits here for the source's positions.
        if self.is_unused && (self.belongs_to_link || self.shares_stream) {
            return true;
        }
        self.created_here == self.created_there && (self.created_here.is_some() || self.shares_stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_of_earlier_releases_are_told_apart_by_their_streams() {
        assert!(!QueuePair::default().is_copy());
        assert!(QueuePair { shares_stream: true, ..QueuePair::default() }.is_copy());
    }

    #[test]
    fn only_an_unused_copy_follows_a_queue_of_another_time() {
        let time = Some(Timestamp::from_nanos(1));
        let same = QueuePair { created_here: time, created_there: time, ..QueuePair::default() };
        assert!(same.is_copy());
        for created_here in [None, Some(Timestamp::from_nanos(2))] {
            let other = QueuePair { created_here, shares_stream: true, ..same };
            assert!(!other.is_copy());
            let standby = QueuePair { is_unused: true, ..other };
            assert!(standby.is_copy());
            let unrelated = QueuePair { shares_stream: false, ..standby };
            assert!(!unrelated.is_copy());
            assert!(QueuePair { belongs_to_link: true, ..unrelated }.is_copy());
        }
    }
}
