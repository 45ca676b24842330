//! Which stream has a topic: `a/b` goes to the first that exists of `mqtt.a.b`, `mqtt.a` and `mqtt`.

use std::borrow::Cow;

use liftbridge_types::NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::filter::Filter;
use crate::topic::topic_of;

/// The streams for topics: the default stream, and all whose names begin with its name and a dot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicStreams {
    /// The stream for all topics that have no other.
    pub default: String,
}

impl TopicStreams {
    /// Tries the names of the streams for a topic, the longest first.
    pub fn find<T>(&self, topic: &str, look_up: impl Fn(&str) -> Option<T>) -> Option<T> {
        let mut name = String::with_capacity(NAME_BYTES_MAX);
        name.push_str(&self.default);
        for level in topic.split('/') {
            if level.contains('.') || name.len() + level.len() >= NAME_BYTES_MAX {
                break;
            }
            name.extend([".", level]);
        }
        let names = std::iter::successors(Some(name.as_str()), |name| Some(name.rsplit_once('.')?.0));
        names.take_while(|name| name.len() >= self.default.len()).find_map(look_up)
    }

    /// Whether this is one of the streams.
    pub fn contains(&self, stream: &str) -> bool {
        self.first_levels(stream).is_some()
    }

    /// Whether a stream can have messages for a filter.
    pub fn can_match(&self, stream: &str, filter: &Filter) -> bool {
        let Some(levels) = self.first_levels(stream) else { return false };
        let mut wanted = filter.pattern().split('/');
        for level in levels {
            match wanted.next() {
                Some("#") => return true,
                Some(wanted) if wanted == "+" || wanted == level => {}
                _ => return false,
            }
        }
        true
    }

    /// The topic of a stored message. It has a `subject` if it came through a wildcard. `None` if the topic is not
    /// below the stream's name, so that a writer of `mqtt.cmd` cannot forge `sensors/oslo`.
    pub fn topic_in<'a>(&self, stream: &str, key: Option<&'a [u8]>, subject: Option<&[u8]>) -> Option<Cow<'a, str>> {
        let topic = match subject {
            Some(subject) => Cow::Owned(topic_of(str::from_utf8(subject).ok()?)?),
            None => Cow::Borrowed(str::from_utf8(key?).ok()?),
        };
        let mut levels = topic.split('/');
        self.first_levels(stream)?.all(|level| levels.next() == Some(level)).then_some(topic)
    }

    /// The levels with which all topics of a stream begin.
    fn first_levels<'a>(&self, stream: &'a str) -> Option<impl Iterator<Item = &'a str>> {
        let mut levels = stream.strip_prefix(&self.default)?.split('.');
        (levels.next() == Some("")).then_some(levels)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NAMES: [&str; 6] = ["my", "my.mqtt", "my.mqtt2", "my.mqtt.a", "my.mqtt.a.b", "my.mqtt..b"];

    fn streams() -> TopicStreams {
        TopicStreams { default: "my.mqtt".to_owned() }
    }

    fn stream_of(topic: &str) -> &'static str {
        streams().find(topic, |name| NAMES.into_iter().find(|it| *it == name)).unwrap()
    }

    #[test]
    fn the_longest_name_takes_a_topic_and_no_other_topics() {
        assert_eq!(["a/b/c", "a/c", "a.b"].map(stream_of), ["my.mqtt.a.b", "my.mqtt.a", "my.mqtt"]);
        assert_eq!(streams().topic_in("my.mqtt.a", Some(b"b/a"), None), None);
        assert_eq!(streams().topic_in("my.mqtt.a", Some(b"b/a"), Some(b"a.c")).unwrap(), "a/c");
        assert!(!streams().contains("my.mqtt2"));
    }

    proptest! {
        #[test]
        fn a_subscriber_reads_where_a_publisher_writes(filter in "([ab+]?/){0,2}[ab+#]", topic in "[ab/.]{1,5}") {
            let filter = Filter::try_from(filter).unwrap();
            prop_assert!(streams().topic_in(stream_of(&topic), Some(topic.as_bytes()), None).is_some());
            prop_assert!(!filter.matches(&topic) || streams().can_match(stream_of(&topic), &filter));
        }
    }
}
