//! Decides when a partition may accept any sequence from a producer that it does not know.
//!
//! Kafka's producers cannot begin again when a partition has forgotten them, so an unknown producer may have any
//! sequence. But a producer is also unknown if its first batch was refused and its second one is already on the way.
//! Storing the second would make the first look like a duplicate. So a batch that continues an earlier one of its
//! connection must follow that one in the log, unless the earlier one is known to be stored.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_kafka_codec::Uuid;
use liftbridge_types::Stamp;

/// How many partitions a connection remembers without looking for entries that it no longer needs.
const REMEMBERED_MIN: usize = 1024;
/// From this number of partitions on, refused batches are not noted. They can name any topic.
const REFUSED_MAX: usize = 16 * 1024;

/// A partition as a request names it. It need not exist.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct TopicPartition<'a> {
    pub(super) topic: &'a str,
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
}

/// The last batch of one connection for each partition.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    /// By the hash of its place: the stamp that continues the batch, and whether the batch is stored.
    last: HashMap<u64, (Stamp, Stored)>,
    tidied_count: usize,
}

/// Whether a batch is acknowledged.
#[derive(Clone, Debug, Default)]
pub(super) struct Stored(Arc<AtomicBool>);

impl Stored {
    pub(super) fn confirm(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Its memory for the next batch, unless a response can still confirm it.
    fn into_unused(mut self) -> Option<Self> {
        *Arc::get_mut(&mut self.0)?.get_mut() = false;
        Some(self)
    }

    fn is_confirmed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Sequences {
    /// The stamp for the partition to judge, for a batch of `count` records that begins with `first`.
    pub(super) fn stamp(&mut self, topic_partition: TopicPartition<'_>, first: Stamp, count: u32) -> (Stamp, Stored) {
        if self.last.len() >= REMEMBERED_MIN + 2 * self.tidied_count {
            self.last.retain(|_, (_, stored)| !stored.is_confirmed());
            self.tidied_count = self.last.len();
        }
        let key = self.last.hasher().hash_one(topic_partition);
        let before = self.last.remove(&key);
        let must_follow = before.as_ref().is_some_and(|(next, stored)| *next == first && !stored.is_confirmed());
        let stored = before.and_then(|(_, stored)| stored.into_unused()).unwrap_or_default();
        self.last.insert(key, (first.plus(count), stored.clone()));
        (Stamp { after: first.after.filter(|_| must_follow), ..first }, stored)
    }

    /// Notes a batch that was refused before it reached its partition.
    pub(super) fn refused(&mut self, topic_partition: TopicPartition<'_>, first: Stamp, count: u32) {
        if self.last.len() < REFUSED_MAX {
            self.stamp(topic_partition, first, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Sequence;

    use super::*;

    #[test]
    fn a_batch_must_follow_the_one_before_it_until_that_one_is_stored() {
        let mut sequences = Sequences::default();
        let mut send = |sequence| {
            let first = Stamp::new(Default::default(), Default::default(), Sequence::wrapping(sequence));
            let (stamp, stored) = sequences.stamp(TopicPartition::default(), first, 10);
            (stamp.after.map(Sequence::get), stored)
        };
        assert_eq!(send(40).0, None, "the partition may have forgotten the producer");
        assert_eq!([send(50).0, send(60).0], [Some(49), Some(59)]);
        let (after, stored) = send(40);
        assert_eq!(after, None, "the producer begins again with its oldest batch");
        stored.confirm();
        assert_eq!(send(50).0, None);
    }

    #[test]
    fn a_batch_must_follow_one_that_was_refused() {
        let mut sequences = Sequences::default();
        let topic_partition = TopicPartition::default();
        let first = Stamp::new(Default::default(), Default::default(), Sequence::ZERO);
        sequences.refused(topic_partition, first, 2);
        assert_eq!(sequences.stamp(topic_partition, first.plus(2), 1).0.after.map(Sequence::get), Some(1));
    }
}
