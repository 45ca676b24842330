//! Reads the values as they were at the positions of a subscriber.
//!
//! Example: a topic gets 0, then a client subscribes, and the topic gets 1 and 2. The client must get 0 from here, and
//! the others from the stream. If it got 2 from here, it would see the value go back [MQTT-4.6.0-5].

use liftbridge_coordinator::Millis;

use super::Retained;
use super::candidates::Row;
use super::values::Value;
use crate::calls::{ReadRetained, RetainedPage};

/// A page ends when it has this many bytes, or has looked at this many topics.
const PAGE_BYTES: usize = 64 * 1024;
const PAGE_TOPICS: usize = 4096;
/// A value has the epoch from before its append. If it is this young, a later leader may have appended it.
const APPEND_TIME_MAX: Millis = 30_000;

/// The moment at which a read has arrived. Later candidates are after its positions.
#[derive(Clone, Copy, Debug)]
pub struct ReadTurn(u64);

impl ReadRetained {
    fn first_topic(&self) -> &str {
        self.filter.literal_prefix().max(&self.after)
    }

    /// Whether this topic or one that sorts after it can match.
    fn reaches(&self, topic: &str) -> bool {
        let prefix = self.filter.literal_prefix();
        if prefix == self.filter.pattern() { topic == prefix } else { topic.starts_with(prefix) }
    }

    /// Whether a candidate may be in the log before the subscriber's position.
    fn may_have_passed(&self, candidate: &Row, now: Millis) -> bool {
        if candidate.searched_since.is_none() {
            return !self.is_yet_to_come(&candidate.value, now);
        }
        // A search has read the present log up to its place.
        let Some(place) = candidate.value.place else { return false };
        self.positions.get(&place.partition).is_some_and(|position| position.offset > place.at.offset)
    }

    /// Whether the subscriber will get this message from its stream. Under a later leader, the log may have lost it.
    fn is_yet_to_come(&self, value: &Value, now: Millis) -> bool {
        let Some(place) = value.place else { return false };
        let Some(position) = self.positions.get(&place.partition) else { return false };
        let is_young = now < value.stored_at.saturating_add(APPEND_TIME_MAX);
        place.at.offset >= position.offset && (place.at.epoch >= position.epoch || is_young)
    }
}

impl Retained {
    /// The turn of a read that arrives now.
    pub fn turn_to_read(&self) -> ReadTurn {
        ReadTurn(self.change_count)
    }

    /// Whether a read has to wait, because a candidate may be in the log before its positions.
    pub fn must_wait(&self, read: &ReadRetained, turn: ReadTurn) -> bool {
        let candidates = self.candidates.from(read.first_topic()).take_while(|row| read.reaches(row.value.topic()));
        candidates
            .filter(|row| row.holds_readers(self.now) && row.value.change <= turn.0)
            .any(|row| read.may_have_passed(row, self.now) && read.filter.matches(row.value.topic()))
    }

    pub(super) fn read(&self, read: &ReadRetained) -> RetainedPage {
        let later = self.values.from(read.first_topic()).skip_while(|value| value.topic() == read.after);
        let mut page = RetainedPage::default();
        let mut bytes = 0;
        for (count, newest) in (1..).zip(later.take_while(|value| read.reaches(value.topic()))) {
            if read.filter.matches(newest.topic())
                && let Some(value) = self.value_for(read, newest)
            {
                bytes += value.routed.message.memory_bytes();
                page.messages.extend(value.message_at(self.now));
            }
            if bytes >= PAGE_BYTES || count == PAGE_TOPICS {
                page.continues_after = Some(newest.topic().to_owned());
                break;
            }
        }
        page
    }

    /// `None` if the value is forgotten already. The subscriber then begins with the next one from the stream.
    fn value_for<'a>(&'a self, read: &ReadRetained, newest: &'a Value) -> Option<&'a Value> {
        if !read.is_yet_to_come(newest, self.now) {
            return Some(newest);
        }
        let earlier = self.values.replaced(newest.topic()).filter(|value| !read.is_yet_to_come(value, self.now));
        earlier.max_by_key(|value| value.place.map(|place| (place.partition.stream, place.at.offset)))
    }
}
