//! The subjects of a stream's partitions, and where they meet other subjects.
//!
//! Partition 0 listens on the stream's subject, and each further partition on `<subject>.<number>`. A stream may have
//! thousands of partitions, so they are compared as a range.

use std::ops::Range;

use liftbridge_broker::{AgreedStream, PARTITIONS_PER_STREAM_MAX};

/// Partitions of one stream that take messages from their subjects.
#[derive(Clone, Debug)]
pub struct PartitionSubjects<'a> {
    pub(crate) stream: &'a str,
    /// The stream's subject. It may have wildcards.
    pub(crate) subject: &'a str,
    pub(crate) partitions: Range<u32>,
}

impl<'a> PartitionSubjects<'a> {
    pub(crate) fn new(stream: &'a str, subject: &'a str, partitions: Range<u32>) -> Self {
        Self { stream, subject, partitions: partitions.start..partitions.end.min(PARTITIONS_PER_STREAM_MAX) }
    }

    pub(crate) fn of(stream: &'a AgreedStream) -> Self {
        let count = stream.partitions.len().try_into().unwrap_or(u32::MAX);
        Self::new(stream.name.as_str(), stream.subject.as_str(), 0..count)
    }

    /// The partitions that have their number in their subject.
    pub(crate) fn further(&self) -> Range<u32> {
        self.partitions.start.max(1)..self.partitions.end
    }

    pub(crate) fn subject_of(&self, partition: u32) -> String {
        if partition == 0 { self.subject.to_owned() } else { format!("{}.{partition}", self.subject) }
    }

    /// The further partitions that get a message which `pattern` matches, too.
    pub(crate) fn further_on(&self, pattern: &str) -> Range<u32> {
        let Range { start, end } = self.further();
        // If the pattern does not end with a number, it matches all of them or none.
        let candidates = match pattern.rsplit('.').next().and_then(|token| token.parse::<u32>().ok()) {
            Some(number) => number.max(start)..number.saturating_add(1).min(end),
            None => start..end,
        };
        let is_met = !candidates.is_empty() && common(&self.subject_of(candidates.start), pattern).is_some();
        if is_met { candidates } else { 0..0 }
    }

    /// The subjects that a partition shares with `pattern`: for partition 0, and for the first further one.
    pub(crate) fn shared_with(&self, pattern: &str) -> impl Iterator<Item = String> {
        let partitions = std::iter::once(0).chain(self.further_on(pattern).next());
        partitions.filter_map(move |partition| common(&self.subject_of(partition), pattern))
    }
}

/// The pattern of the subjects that both patterns match. `None` if there is no such subject.
pub(crate) fn common(one: &str, other: &str) -> Option<String> {
    let (mut one, mut other, mut tokens) = (one.split('.'), other.split('.'), Vec::new());
    loop {
        match (one.next(), other.next()) {
            (None, None) => break,
            (None, _) | (_, None) => return None,
            (Some(">"), Some(token)) if one.clone().next().is_none() => {
                tokens.extend(std::iter::once(token).chain(other.by_ref()));
            }
            (Some(token), Some(">")) if other.clone().next().is_none() => {
                tokens.extend(std::iter::once(token).chain(one.by_ref()));
            }
            (Some("*"), Some(token)) | (Some(token), Some("*")) => tokens.push(token),
            (Some(token), Some(same)) if token == same => tokens.push(token),
            (Some(_), Some(_)) => return None,
        }
    }
    // No message reaches a subject in which a token follows a `>`.
    tokens.iter().rev().skip(1).all(|token| *token != ">").then(|| tokens.join("."))
}

pub(crate) fn has_wildcard(subject: &str) -> bool {
    subject.split('.').any(is_wildcard)
}

pub(crate) fn is_wildcard(token: &str) -> bool {
    matches!(token, "*" | ">")
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Subject;

    use super::*;

    /// All subjects of up to three of these tokens.
    fn subjects(tokens: &[&str]) -> Vec<String> {
        let mut all = Vec::from_iter(tokens.iter().map(ToString::to_string));
        for at in 0..tokens.len() * (1 + tokens.len()) {
            let start = all[at].clone();
            all.extend(tokens.iter().map(|token| format!("{start}.{token}")));
        }
        all
    }

    #[test]
    fn the_common_pattern_matches_what_both_match() {
        let matches = |pattern: &str, subject: &str| Subject::new(pattern).unwrap().matches(subject);
        let (patterns, published) = (subjects(&["a", "*", ">"]), subjects(&["a", "b"]));
        for (one, other) in patterns.iter().flat_map(|one| patterns.iter().map(move |other| (one, other))) {
            let (common, mut is_met) = (common(one, other), false);
            for subject in &published {
                let by_both = matches(one, subject) && matches(other, subject);
                assert_eq!(common.as_ref().is_some_and(|it| matches(it, subject)), by_both, "{one} {other} {subject}");
                is_met |= by_both;
            }
            assert_eq!(common.is_some(), is_met, "{one} {other}");
        }
    }

    #[test]
    fn a_range_of_partitions_meets_a_pattern_as_each_of_them_does() {
        for subject in ["a", "*", "a.1", "a.*", "a.>"] {
            let listening = PartitionSubjects::new("s", subject, 2..5);
            for pattern in subjects(&["a", "1", "3", "03", "5", "*", ">"]) {
                let each = (2..5).filter(|it| common(&listening.subject_of(*it), &pattern).is_some());
                assert!(listening.further_on(&pattern).eq(each), "{subject} {pattern}");
            }
        }
    }
}
