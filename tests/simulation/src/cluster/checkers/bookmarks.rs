//! Rule: a cursor, and the offset of a group of Kafka's, behave like one variable, whichever server keeps it. An answer
//! has a value that was set, and none that was replaced before the question.

use std::collections::BTreeMap;

use super::Verdict;
use crate::cluster::words::Bookmark;

/// All requests that set a bookmark. Requests are numbered in their order, and each sets its own number.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Bookmarks {
    /// For each request, the number of requests when it was known to be stored.
    set: BTreeMap<Bookmark, BTreeMap<u64, Option<u64>>>,
}

impl Bookmarks {
    pub(in crate::cluster) fn on_sent(&mut self, bookmark: Bookmark, request: u64) {
        self.set.entry(bookmark).or_default().insert(request, None);
    }

    /// Notes that a request is confirmed. There have been `count` requests by now.
    pub(in crate::cluster) fn on_stored(&mut self, bookmark: Bookmark, request: u64, count: u64) {
        self.set.entry(bookmark).or_default().entry(request).or_default().get_or_insert(count);
    }

    /// Checks the answer to the question `asked`.
    pub(in crate::cluster) fn on_found(
        &mut self,
        bookmark: Bookmark,
        asked: u64,
        count: u64,
        found: Option<u64>,
    ) -> Verdict {
        let set = self.set.entry(bookmark).or_default();
        let stored_at = match found {
            None => Some(0),
            Some(found) => *set.get(&found).ok_or(format!("{bookmark:?} is at {found}, where no client has set it"))?,
        };
        // A request without an answer may take effect at any later time.
        let replaces = |request: u64| stored_at.is_some_and(|stored_at| request > stored_at);
        if let Some((later, _)) = set.iter().find(|(it, at)| replaces(**it) && at.is_some_and(|at| at < asked)) {
            return Err(format!("{bookmark:?} is at {found:?}, and {later} was confirmed before question {asked}"));
        }
        found.inspect(|found| self.on_stored(bookmark, *found, count));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;
    use crate::cluster::words::{PartitionKey, PositionStore};

    #[test]
    fn only_a_value_that_was_not_replaced_before_the_question_is_an_answer() {
        let partition = PartitionKey { stream: StreamId::new(1), partition: PartitionId::default() };
        let bookmark = Bookmark { store: PositionStore::Kafka, partition };
        let mut rule = Bookmarks::default();
        (1..=3).for_each(|request| rule.on_sent(bookmark, request));
        rule.on_stored(bookmark, 1, 1);
        rule.on_stored(bookmark, 3, 4);
        assert!(rule.on_found(bookmark, 4, 5, Some(1)).is_ok(), "3 was confirmed after the question");
        assert!(rule.on_found(bookmark, 5, 5, Some(1)).is_err());
        assert!(rule.on_found(bookmark, 5, 5, None).is_err());
        assert!(rule.on_found(bookmark, 5, 5, Some(9)).is_err());
        assert!(rule.on_found(bookmark, 5, 5, Some(2)).is_ok(), "2 had no answer");
    }
}
