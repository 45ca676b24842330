//! NATS subjects and the patterns that streams subscribe to: which ones are valid, and which subjects a pattern
//! matches.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

use crate::PartitionId;

/// The longest subject, in bytes.
pub const SUBJECT_BYTES_MAX: usize = 1024;

/// The text is not a subject: it is empty, too long, has a blank or a control character, or has an empty token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("Subject is invalid")]
pub struct InvalidSubject;

/// A subject: tokens with dots between them. The subject of a stream may contain the wildcards `*` (one token) and,
/// at the end, `>` (one or more tokens).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(Arc<str>);

impl Subject {
    /// The subject in `text`, which may contain wildcards.
    ///
    /// # Errors
    /// See [`InvalidSubject`].
    pub fn new(text: &str) -> Result<Self, InvalidSubject> {
        if is_valid(text) { Ok(Self(text.into())) } else { Err(InvalidSubject) }
    }

    /// Whether `text` is a subject without wildcards, on which a message can be published.
    pub fn is_literal(text: &str) -> bool {
        is_valid(text) && !has_wildcard(text)
    }

    /// The text of the subject.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the subject has a wildcard. Clients can subscribe to such a subject but not publish on it.
    pub fn has_wildcard(&self) -> bool {
        has_wildcard(&self.0)
    }

    /// Whether the subject can match any published subject. It cannot if a token follows a `>`.
    pub fn is_reachable(&self) -> bool {
        self.0.split('.').rev().skip(1).all(|token| token != ">")
    }

    /// The subject that a partition of a stream on this subject listens on. Partition 0 listens on the subject
    /// itself, the others on `<subject>.<partition>`.
    #[must_use]
    pub fn of_partition(&self, partition: PartitionId) -> Self {
        if partition.get() == 0 { self.clone() } else { Self(format!("{}.{partition}", self.0).into()) }
    }

    /// Whether a subscription to this subject receives messages published on `published`, by the rules of NATS.
    pub fn matches(&self, published: &str) -> bool {
        let mut tokens = published.split('.');
        let mut pattern = self.0.split('.').peekable();
        while let Some(expected) = pattern.next() {
            if expected == ">" && pattern.peek().is_none() {
                return tokens.next().is_some();
            }
            match tokens.next() {
                Some(token) if expected == "*" || expected == token => {}
                _ => return false,
            }
        }
        tokens.next().is_none()
    }

    /// Whether some published subject matches both this subject and `other`.
    pub fn overlaps(&self, other: &Self) -> bool {
        let mut others = other.0.split('.');
        for own in self.0.split('.') {
            match (own, others.next()) {
                (_, None) => return false,
                (">", _) | (_, Some(">")) => return true,
                ("*", _) | (_, Some("*")) => {}
                (_, Some(other)) if own == other => {}
                _ => return false,
            }
        }
        others.next().is_none()
    }
}

fn is_valid(text: &str) -> bool {
    let is_blank = |c: char| c.is_whitespace() || c.is_control();
    text.len() <= SUBJECT_BYTES_MAX && !text.contains(is_blank) && !text.split('.').any(str::is_empty)
}

fn has_wildcard(text: &str) -> bool {
    text.split('.').any(|token| token == "*" || token == ">")
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_subjects_overlap_if_one_message_can_match_both() {
        let pairs = [("a.*", "*.b", true), ("a.>", "a.b.c", true), ("a.>", "a", false), ("a.*", "a.b.c", false)];
        for (one, other, expected) in pairs {
            let one = Subject::new(one).unwrap();
            let other = Subject::new(other).unwrap();
            assert_eq!([one.overlaps(&other), other.overlaps(&one)], [expected; 2], "{one} {other}");
        }
    }

    #[track_caller]
    fn check(pattern: &str, published: &str, expected: bool) {
        assert_eq!(Subject::new(pattern).unwrap().matches(published), expected, "{pattern} on {published}");
    }

    #[test]
    fn wildcards_match_as_in_nats() {
        check("foo", "foo", true);
        check("foo", "foo.bar", false);
        check("foo.*", "foo.bar", true);
        check("foo.*", "foo", false);
        check("foo.*", "foo.bar.baz", false);
        check("*.bar", "foo.bar", true);
        check("foo.>", "foo.bar.baz", true);
        check("foo.>", "foo", false);
        check(">", "anything.at.all", true);
        check("foo.>.bar", "foo.x.bar", false);
        check("foo.*.1", "foo.a.1", true);
    }

    #[test]
    fn subjects_nats_would_refuse_are_refused() {
        for text in ["", "a b", "a\tb", "a\nb", ".a", "a.", "a..b", &"a".repeat(1025)] {
            assert_eq!(Subject::new(text), Err(InvalidSubject), "{text:?}");
        }
    }

    #[test]
    fn partition_zero_listens_on_the_stream_subject_itself() {
        let subject = Subject::new("foo.*").unwrap();
        assert_eq!(subject.of_partition(PartitionId::from_wire(0).unwrap()).as_str(), "foo.*");
        assert_eq!(subject.of_partition(PartitionId::from_wire(2).unwrap()).as_str(), "foo.*.2");
    }

    #[test]
    fn no_token_can_stand_behind_the_wildcard_for_the_rest() {
        for (text, is_reachable) in [("a", true), ("*.1", true), ("a.>", true), (">", true), ("a.>.1", false)] {
            assert_eq!(Subject::new(text).unwrap().is_reachable(), is_reachable, "{text}");
        }
    }
}
