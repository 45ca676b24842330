//! Counts of allowed publishes and reads, by identity, listener, call and resource.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_auth::{Kind, Resource, Source};
use parking_lot::RwLock;

use crate::config::Class;
use crate::event::{Actor, Event, short_name};
use crate::queue::Entry;

/// How many combinations have a count of their own. All further ones share one.
pub(crate) const COMBINATIONS_MAX: usize = 65_536;
/// How many of them one user has. Its further requests are counted by listener and call, without their resource.
pub(crate) const USER_COMBINATIONS_MAX: usize = 1024;

/// Counts the requests of one combination. It stays valid for as long as a call keeps it.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    /// Counts messages or requests.
    #[inline]
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// The source and name of the client, the listener, the call, and the kind and name of the resource, if it is
/// told apart.
type Key<Text> = (Source, Text, &'static str, &'static str, Option<Kind>, Text);

#[derive(Debug)]
struct Combination {
    key: Key<Box<str>>,
    fields: String,
    counter: Counter,
}

#[derive(Debug, Default)]
struct Table {
    /// By the hash of the key, so that a lookup needs no owned key.
    by_hash: HashMap<u64, Vec<Combination>>,
    count: usize,
    /// The number of combinations, by the hash of their user.
    user_counts: HashMap<u64, usize>,
}

impl Table {
    fn find(&self, hash: u64, key: Key<&str>) -> Option<Counter> {
        let is_it = |Combination { key: known, .. }: &&Combination| {
            (known.0, &*known.1, known.2, known.3, known.4, &*known.5) == key
        };
        self.by_hash.get(&hash)?.iter().find(is_it).map(|known| known.counter.clone())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    hasher: RandomState,
    table: RwLock<Table>,
    overflow: Counter,
}

impl Counters {
    /// The count for everything that has none of its own.
    pub(crate) fn overflow(&self) -> Counter {
        self.overflow.clone()
    }

    pub(crate) fn of(&self, actor: &Actor, call: &'static str, on: Resource<'_>) -> Counter {
        let (user, name) = (short_name(&actor.identity.name), short_name(on.name));
        let key = (actor.identity.source, user, actor.protocol, call, Some(on.kind), name);
        if let Ok(counter) = self.look_up(&self.table.read(), key) {
            return counter;
        }
        let mut table = self.table.write();
        let key = match self.look_up(&table, key) {
            Ok(counter) => return counter,
            Err(key) => key,
        };
        let (hash, user_hash, has_room) =
            (self.hasher.hash_one(key), self.hasher.hash_one((key.0, user)), key.4.is_some());
        if table.count >= COMBINATIONS_MAX {
            return self.overflow();
        }
        let (on, reason) = (has_room.then_some(on), (!has_room).then_some("too many resources in a minute"));
        let event = Event { actor: Some(actor), on, reason, ..Event::new(Class::Data, call) };
        let (key, counter) = ((key.0, user.into(), key.2, call, key.4, key.5.into()), Counter::default());
        let combination = Combination { key, fields: event.fields_without_tls(None), counter: counter.clone() };
        table.by_hash.entry(hash).or_insert_with(|| Vec::with_capacity(1)).push(combination);
        table.count += 1;
        *table.user_counts.entry(user_hash).or_default() += 1;
        counter
    }

    /// The counter for a key, or the key under which it has to be added.
    fn look_up<'a>(&self, table: &Table, key: Key<&'a str>) -> Result<Counter, Key<&'a str>> {
        if let Some(counter) = table.find(self.hasher.hash_one(key), key) {
            return Ok(counter);
        }
        let (source, user, protocol, call, ..) = key;
        let count = table.user_counts.get(&self.hasher.hash_one((source, user)));
        if count.is_none_or(|count| *count < USER_COMBINATIONS_MAX) {
            return Err(key);
        }
        let key = (source, user, protocol, call, None, "");
        table.find(self.hasher.hash_one(key), key).ok_or(key)
    }

    /// The records for the counts since the last time. Forgets the combinations that no call keeps.
    pub(crate) fn take(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut table = self.table.write();
        table.by_hash.retain(|_, combinations| {
            combinations.retain_mut(|Combination { fields, counter, .. }| {
                // This comes before the count is taken: a call may add once more and then drop its counter.
                let is_kept = Arc::get_mut(&mut counter.0).is_none();
                match counter.take() {
                    0 => {}
                    count => entries.push(Entry::new(fields.clone(), count)),
                }
                is_kept
            });
            !combinations.is_empty()
        });
        table.count = table.by_hash.values().map(Vec::len).sum();
        let mut user_counts = HashMap::new();
        for Combination { key, .. } in table.by_hash.values().flatten() {
            *user_counts.entry(self.hasher.hash_one((key.0, &*key.1))).or_default() += 1;
        }
        table.user_counts = user_counts;
        let count = self.overflow.take();
        if count > 0 {
            let reason = format!("more than {COMBINATIONS_MAX} combinations of user, call and resource");
            let event = Event { reason: Some(&reason), ..Event::new(Class::Data, "Other") };
            entries.push(Entry::new(event.fields(), count));
        }
        entries
    }
}
