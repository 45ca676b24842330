//! The entries of one connection in the tree of subscribers.
//!
//! One task matches each message for all connections, so no connection may cost it much. Filters of one *shape*, with
//! their wildcards at the same levels, cost as much as one: a topic matches at most one of them. A connection gets
//! exact entries for a few shapes. A filter of a further shape is widened, `a/+/b` to `a/#`, and the connection sorts
//! out the surplus messages in its own time.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_mqtt_state::{Filter, for_each_match};

use super::mailbox::{Mailbox, Route};
use super::tail::Subscribers;

const SHAPES_MAX: usize = 8;

/// Where a filter has wildcards, and how many levels it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    /// One bit for each level.
    wildcards: u64,
    level_count: usize,
}

impl Shape {
    /// `None` for a filter whose entry cannot be made cheaper.
    fn of(filter: &Filter) -> Option<Self> {
        let levels = (0..u64::BITS).zip(filter.pattern().split('/'));
        let wildcards = levels.filter(|(_, level)| *level == "+").fold(0, |bits, (index, _)| bits | 1 << index);
        (wildcards != 0).then(|| Self { wildcards, level_count: filter.level_count() })
    }
}

/// Filters that match at least the topics of a session. Each has the number of the session's filters behind it.
#[derive(Clone, Debug, Default)]
pub(super) struct Cover(BTreeMap<Filter, usize>);

impl Cover {
    pub(super) fn filters(&self) -> impl ExactSizeIterator<Item = &Filter> {
        self.0.keys()
    }

    pub(super) fn matches(&self, topic: &str) -> bool {
        let mut is_match = false;
        for_each_match(&self.0, topic, &mut |_| is_match = true);
        is_match
    }
}

pub(super) struct Routes {
    subscribers: Arc<Subscribers>,
    mailbox: Arc<Mailbox>,
    /// For each filter of the session, the one that stands for it in the cover.
    covered_by: BTreeMap<Filter, Filter>,
    cover: Arc<Cover>,
    /// For each filter of the cover, one entry for each of its subjects.
    entries: BTreeMap<Filter, Vec<Route>>,
    shape_counts: BTreeMap<Shape, usize>,
}

impl Routes {
    pub(super) fn new(subscribers: Arc<Subscribers>, mailbox: Arc<Mailbox>) -> Self {
        Self {
            subscribers,
            mailbox,
            covered_by: BTreeMap::new(),
            cover: Arc::default(),
            entries: BTreeMap::new(),
            shape_counts: BTreeMap::new(),
        }
    }

    /// The filters of the session.
    pub(super) fn filters(&self) -> impl Iterator<Item = &Filter> + Clone {
        self.covered_by.keys()
    }

    pub(super) fn cover(&self) -> &Arc<Cover> {
        &self.cover
    }

    pub(super) fn add(&mut self, filter: &Filter) {
        debug_assert!(!self.covered_by.contains_key(filter), "{filter:?} is added twice");
        let covering = match Shape::of(filter) {
            Some(shape) if self.shape_counts.len() < SHAPES_MAX || self.shape_counts.contains_key(&shape) => {
                *self.shape_counts.entry(shape).or_default() += 1;
                filter.clone()
            }
            Some(_) => filter.widened(),
            None => filter.clone(),
        };
        *Arc::make_mut(&mut self.cover).0.entry(covering.clone()).or_default() += 1;
        self.entries.entry(covering.clone()).or_insert_with(|| {
            let insert = |subject: String| {
                let route = Route { mailbox: Arc::clone(&self.mailbox), place: Arc::default() };
                self.subscribers.tree.write().insert(&subject, route.clone());
                route
            };
            covering.subjects().map(insert).collect()
        });
        self.covered_by.insert(filter.clone(), covering);
    }

    pub(super) fn remove(&mut self, filter: &Filter) {
        let Some(covering) = self.covered_by.remove(filter) else { return };
        if let Some(shape) = Shape::of(&covering) {
            count_down(&mut self.shape_counts, &shape);
        }
        let cover = &mut Arc::make_mut(&mut self.cover).0;
        count_down(cover, &covering);
        if !cover.contains_key(&covering) {
            let routes = self.entries.remove(&covering).unwrap_or_default();
            self.remove_entries(&covering, routes);
        }
    }

    fn remove_entries(&self, filter: &Filter, routes: Vec<Route>) {
        for (subject, route) in filter.subjects().zip(routes) {
            self.subscribers.tree.write().remove(&subject, &route.place);
        }
    }
}

impl Drop for Routes {
    fn drop(&mut self) {
        for (filter, routes) in std::mem::take(&mut self.entries) {
            self.remove_entries(&filter, routes);
        }
    }
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => _ = counts.remove(key),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_pool::{Pool, Purpose};

    use super::*;

    #[test]
    fn a_thousand_filters_for_one_topic_cost_the_tail_few_entries() {
        let pool = Pool::of_bytes(Purpose { label: "test", refusal: "full" }, 1 << 20);
        let subscribers = Arc::new(Subscribers::default());
        let mut routes = Routes::new(Arc::clone(&subscribers), Arc::new(Mailbox::new(pool.claim(None))));
        let text = |bits: u32| Vec::from_iter((0..10).map(|index| if bits >> index & 1 == 1 { "+" } else { "a" }));
        let filters = Vec::from_iter((0..1024).map(|bits| Filter::try_from(text(bits).join("/")).unwrap()));
        let entries_found = || {
            let mut count = 0;
            subscribers.tree.read().find(&text(0).join("."), |_| {
                count += 1;
                true
            });
            count
        };
        filters.iter().for_each(|filter| routes.add(filter));
        assert!((1..=1 + SHAPES_MAX + 10).contains(&entries_found()), "{}", entries_found());
        assert!(routes.cover().matches(&["b"; 10].join("/")));
        filters.iter().for_each(|filter| routes.remove(filter));
        assert_eq!(entries_found() + routes.shape_counts.len(), 0);
    }
}
