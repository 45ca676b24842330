//! Topic filters, such as `sensors/+/temp` or `$share/workers/jobs/#`.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use liftbridge_types::NAME_BYTES_MAX;
use serde::{Deserialize, Serialize, Serializer};

use crate::topic::{InvalidTopic, subject_with_wildcards};

pub(crate) const SHARE_PREFIX: &str = "$share/";
/// Up to this many filters are quicker to compare one by one than to search.
const FEW_FILTERS: usize = 8;

/// A valid topic filter. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct Filter(Arc<str>);

impl Serialize for Filter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl Borrow<str> for Filter {
    fn borrow(&self) -> &str {
        &self.0
    }
}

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
        let filter = Self(text.into());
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

    /// The filter that has `#` in the place of its first wildcard and all that follows. It matches all its topics.
    pub fn widened(&self) -> Self {
        match self.pattern().split_once(['+', '#']) {
            Some((literal, _)) => Self([literal, "#"].concat().into()),
            None => self.clone(),
        }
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

/// Visits the value of each filter that matches a topic, except those of shared subscriptions. Its time does not grow
/// with the filters for other topics.
pub fn for_each_match<'a, V>(filters: &'a BTreeMap<Filter, V>, topic: &str, visit: &mut impl FnMut(&'a V)) {
    let mut visit_own = |filter: &Filter, value| {
        if !filter.is_shared() && filter.matches(topic) {
            visit(value);
        }
    };
    if filters.len() <= FEW_FILTERS {
        filters.iter().for_each(|(filter, value)| visit_own(filter, value));
    } else {
        search(filters, &mut String::with_capacity(topic.len() + 2), Some(topic), &mut visit_own);
    }
}

/// Walks the sorted filters like a tree. `path` is the start of some filters, and `rest` what it has left of the topic.
fn search<'a, V>(
    filters: &'a BTreeMap<Filter, V>,
    path: &mut String,
    rest: Option<&str>,
    visit: &mut impl FnMut(&Filter, &'a V),
) {
    let length = path.len();
    path.push('#');
    if let Some((filter, value)) = filters.get_key_value(path.as_str()) {
        visit(filter, value);
    }
    path.truncate(length);
    let Some(rest) = rest else { return };
    let level = rest.split('/').next().unwrap_or(rest);
    let later = rest.get(level.len() + 1..);
    for wanted in std::iter::once("+").chain((level != "+").then_some(level)) {
        path.push_str(wanted);
        if let Some((filter, value)) = filters.get_key_value(path.as_str()).filter(|_| later.is_none()) {
            visit(filter, value);
        }
        path.push('/');
        let first = filters.range::<str, _>((Bound::Included(path.as_str()), Bound::Unbounded)).next();
        if first.is_some_and(|(filter, _)| filter.as_str().starts_with(path.as_str())) {
            search(filters, path, later, visit);
        }
        path.truncate(length);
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
        fn the_search_finds_what_a_comparison_with_each_filter_finds(
            texts in proptest::collection::vec("([ab+$]?/){0,3}[ab+#]", 0..60),
            topic in "[ab/$]{1,5}",
        ) {
            let filters = texts.into_iter().map(|text| Filter::try_from(text).unwrap());
            let filters = BTreeMap::from_iter(filters.map(|filter| (filter.clone(), filter)));
            let mut found = Vec::new();
            for_each_match(&filters, &topic, &mut |filter| found.push(filter));
            found.sort();
            prop_assert!(found.iter().all(|filter| filter.widened().matches(&topic)));
            prop_assert_eq!(found, Vec::from_iter(filters.keys().filter(|filter| filter.matches(&topic))));
        }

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
