//! Which stream has a topic: `a/b` goes to the first that exists of `mqtt.a.b`, `mqtt.a` and `mqtt`.

use std::borrow::Cow;

use liftbridge_types::NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::filter::Filter;
use crate::topic::topic_of;

/// The first level of all topics of Sparkplug B. It is the only level with a dot that a stream's name can have.
const SPARKPLUG: &str = "spBv1.0";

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
        // These levels would spell the name of Sparkplug's stream.
        let levels = if topic == "spBv1/0" || topic.starts_with("spBv1/0/") { "spBv1" } else { topic };
        for (index, level) in levels.split('/').enumerate() {
            let has_name = !level.contains('.') || index == 0 && level == SPARKPLUG;
            if !has_name || name.len() + level.len() >= NAME_BYTES_MAX {
                break;
            }
            name.extend([".", level]);
        }
        let shorter = |name: &&str| -> Option<usize> {
            if self.is_for_sparkplug(name) && name.len() == self.default.len() + 1 + SPARKPLUG.len() {
                return Some(self.default.len());
            }
            name.rfind('.')
        };
        let names = std::iter::successors(Some(name.as_str()), |last| Some(&name[..shorter(last)?]));
        names.take_while(|name| name.len() >= self.default.len()).find_map(look_up)
    }

    /// Whether this is `mqtt.spBv1.0` or a stream below it. Release 0.1.3 does not deliver their messages.
    pub fn is_for_sparkplug(&self, stream: &str) -> bool {
        self.first_levels(stream).is_some_and(|mut levels| levels.next() == Some(SPARKPLUG))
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
        let rest = stream.strip_prefix(&self.default)?;
        let after_sparkplug = rest.strip_prefix('.').and_then(|rest| rest.strip_prefix(SPARKPLUG));
        let after_sparkplug = after_sparkplug.filter(|rest| rest.is_empty() || rest.starts_with('.'));
        let mut levels = after_sparkplug.unwrap_or(rest).split('.');
        (levels.next() == Some("")).then(|| after_sparkplug.map(|_| SPARKPLUG).into_iter().chain(levels))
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

    #[test]
    fn the_topics_of_sparkplug_can_have_streams() {
        let stream_among = |names: &[&'static str], topic| {
            let stream = streams().find(topic, |name| names.iter().copied().find(|it| *it == name)).unwrap();
            assert_eq!(streams().topic_in(stream, Some(topic.as_bytes()), None).unwrap(), topic);
            assert!(streams().can_match(stream, &topic.to_owned().try_into().unwrap()));
            stream
        };
        let names = ["my.mqtt", "my.mqtt.spBv1", "my.mqtt.spBv1.0", "my.mqtt.spBv1.0.plant"];
        assert_eq!(stream_among(&names, "spBv1.0/plant/NBIRTH/edge"), "my.mqtt.spBv1.0.plant");
        assert_eq!(stream_among(&names, "spBv1.0/STATE/host"), "my.mqtt.spBv1.0");
        assert_eq!(stream_among(&names, "spBv1/0/plant"), "my.mqtt.spBv1");
        assert_eq!(stream_among(&names[..2], "spBv1.0/STATE/host"), "my.mqtt");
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
