//! Topic filters, such as `sensors/+/temp` or `$share/workers/jobs/#`.

use liftbridge_types::NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::topic::{InvalidTopic, subject_with_wildcards};

const SHARE_PREFIX: &str = "$share/";

/// A valid topic filter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Filter(String);

impl TryFrom<String> for Filter {
    type Error = InvalidTopic;

    fn try_from(text: String) -> Result<Self, InvalidTopic> {
        if let Some(rest) = text.strip_prefix(SHARE_PREFIX) {
            let has_name = rest.split_once('/').is_some_and(|(name, _)| !name.is_empty() && !name.contains(['+', '#']));
            // The whole text is the name of a queue.
            if !has_name || text.len() > NAME_BYTES_MAX {
                return Err(InvalidTopic::Share);
            }
        }
        let filter = Self(text);
        subject_with_wildcards(filter.pattern())?;
        for (from_end, level) in filter.pattern().rsplit('/').enumerate() {
            let is_wildcard = level == "+" || level == "#" && from_end == 0;
            if !is_wildcard && level.contains(['+', '#']) {
                return Err(InvalidTopic::MisplacedWildcard);
            }
        }
        Ok(filter)
    }
}

impl Filter {
    /// The filter as the client has written it.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it names a shared subscription.
    pub fn is_shared(&self) -> bool {
        self.0.starts_with(SHARE_PREFIX)
    }

    /// The filter without `$share/NAME/`.
    pub fn pattern(&self) -> &str {
        self.0.strip_prefix(SHARE_PREFIX).and_then(|rest| rest.split_once('/')).map_or(&self.0, |(_, pattern)| pattern)
    }

    /// The number of levels in [`Self::pattern`].
    pub fn level_count(&self) -> usize {
        self.pattern().split('/').count()
    }

    /// The text with which all matching topics begin.
    pub fn literal_prefix(&self) -> &str {
        let pattern = self.pattern();
        let Some(wildcard) = pattern.find(['+', '#']) else { return pattern };
        &pattern[..wildcard.saturating_sub(1)]
    }

    /// The subjects that cover its topics. `a/#` has `a.>`, and then also `a`.
    pub fn subjects(&self) -> impl Iterator<Item = String> {
        let patterns = std::iter::once(self.pattern()).chain(self.pattern().strip_suffix("/#"));
        patterns.filter_map(|pattern| subject_with_wildcards(pattern).ok())
    }

    /// Whether a message with this topic is for its subscribers.
    pub fn matches(&self, topic: &str) -> bool {
        if topic.starts_with('$') && self.pattern().starts_with(['+', '#']) {
            return false;
        }
        let mut levels = topic.split('/');
        for wanted in self.pattern().split('/') {
            if wanted == "#" {
                return true;
            }
            if !levels.next().is_some_and(|level| wanted == "+" || wanted == level) {
                return false;
            }
        }
        levels.next().is_none()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Subject;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn wildcards_are_whole_levels() {
        for text in ["", "a+", "#/a", "a/#b", "$share/g", "$share//a", "$share/+/a", "$share/g/"] {
            assert!(Filter::try_from(text.to_owned()).is_err(), "{text}");
        }
    }

    #[test]
    fn a_first_wildcard_leaves_out_topics_with_a_dollar() {
        let matches = |filter: &str| Filter::try_from(filter.to_owned()).unwrap().matches("$a/b");
        assert!(matches("$a/+") && matches("$a/b/#") && matches("$share/g/$a/#"));
        assert!(!matches("#") && !matches("+/+") && !matches("$share/g/#"));
    }

    proptest! {
        #[test]
        fn its_subjects_match_the_same_topics(filter in "([ab+]?/){0,3}[ab+#]", topic in "[ab/]{1,5}") {
            let filter = Filter::try_from(filter).unwrap();
            let subject = crate::subject_of(&topic).unwrap();
            let is_covered = filter.subjects().any(|it| Subject::new(&it).unwrap().matches(&subject));
            prop_assert_eq!(filter.matches(&topic), is_covered);
            prop_assert!(!is_covered || topic.starts_with(filter.literal_prefix()));
        }
    }
}
