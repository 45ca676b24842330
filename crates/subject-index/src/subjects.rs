//! The subjects that have a visible message. Blocks refer to them by number.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use hashbrown::HashTable;
use liftbridge_types::Offset;

use crate::filter::SubjectFilter;

/// The memory of a subject without its text: its slot, its entry in the hash table, and the room for both to grow.
const SUBJECT_BYTES: usize = 96;
/// The memory of a list without its offsets, and of each offset with the room to grow.
const LIST_BYTES: usize = 64;
const LISTED_BYTES: usize = 12;

/// The number of a subject. Another subject gets it once its last message is gone.
pub(crate) type SubjectId = u32;

#[derive(Debug)]
pub(crate) struct SubjectState {
    pub(crate) name: Box<str>,
    pub(crate) count: u64,
    pub(crate) last: Offset,
    /// The offsets before the last one, if the index lists them and there are any.
    #[expect(clippy::box_collection, reason = "most subjects have no list, and a million slots should stay small")]
    earlier: Option<Box<VecDeque<Offset>>>,
}

impl SubjectState {
    /// The listed offsets among these, ascending.
    pub(crate) fn offsets_in(&self, offsets: &Range<Offset>) -> impl DoubleEndedIterator<Item = Offset> + use<'_> {
        let earlier = self.earlier.as_deref().map(|list| list.range(positions_of(list, offsets)));
        earlier.into_iter().flatten().copied().chain(Some(self.last).filter(|last| offsets.contains(last)))
    }

    /// How many of these offsets are listed.
    pub(crate) fn count_in(&self, offsets: &Range<Offset>) -> u64 {
        let earlier = self.earlier.as_deref().map_or(0, |list| positions_of(list, offsets).len());
        earlier as u64 + u64::from(offsets.contains(&self.last))
    }

    /// The listed offset that has so many before it.
    pub(crate) fn nth(&self, position: u64) -> Option<Offset> {
        let earlier = self.earlier.as_deref().and_then(|list| list.get(usize::try_from(position).ok()?));
        earlier.copied().or((position + 1 == self.count).then_some(self.last))
    }

    fn list_bytes(&self) -> usize {
        self.earlier.as_ref().map_or(0, |list| LIST_BYTES + list.len() * LISTED_BYTES)
    }

    fn unlist(&mut self, offset: Offset) {
        let Some(list) = &mut self.earlier else { return };
        match list.binary_search(&offset) {
            Ok(position) => drop(list.remove(position)),
            Err(_) => self.last = list.pop_back().unwrap_or(self.last),
        }
        if list.capacity() > 4 * list.len() {
            list.shrink_to(2 * list.len());
        }
        self.earlier.take_if(|list| list.is_empty());
    }
}

fn positions_of(list: &VecDeque<Offset>, offsets: &Range<Offset>) -> Range<usize> {
    let position_of = |offset| list.partition_point(|listed| *listed < offset);
    position_of(offsets.start)..position_of(offsets.end.max(offsets.start))
}

#[derive(Debug, Default)]
pub(crate) struct Subjects {
    /// Whether each subject lists the offsets of its messages.
    lists_offsets: bool,
    ids: HashTable<SubjectId>,
    /// Has a random seed, so that a publisher cannot choose subjects that all collide.
    hasher: RandomState,
    slots: Vec<Option<SubjectState>>,
    free: Vec<SubjectId>,
    /// The bytes of the names and the lists.
    heap_bytes: usize,
    /// All names begin with this.
    common_prefix: Vec<u8>,
    /// The subjects whose last message may be gone, although they have others. Those with a list never are.
    pub(crate) with_stale_last: BTreeSet<SubjectId>,
}

impl Subjects {
    pub(crate) fn new(lists_offsets: bool) -> Self {
        Self { lists_offsets, ..Self::default() }
    }

    /// Counts a message. With lists, it must be newer than all others.
    pub(crate) fn add(&mut self, name: &str, offset: Offset) -> SubjectId {
        let Some(id) = self.id_of(name) else { return self.insert(name, 1, offset) };
        if let Some(Some(state)) = self.slots.get_mut(id as usize) {
            if self.lists_offsets {
                self.heap_bytes -= state.list_bytes();
                state.earlier.get_or_insert_default().push_back(state.last);
                self.heap_bytes += state.list_bytes();
            }
            state.count += 1;
            state.last = state.last.max(offset);
        }
        id
    }

    /// Adds a subject whose messages are counted later. `None` if it is there already.
    pub(crate) fn add_uncounted(&mut self, name: &str, last: Offset) -> Option<SubjectId> {
        self.id_of(name).is_none().then(|| self.insert(name, 0, last))
    }

    /// `None` if there is no such subject.
    pub(crate) fn count_more(&mut self, id: SubjectId, count: u64) -> Option<()> {
        let state = self.slots.get_mut(id as usize)?.as_mut()?;
        state.count = state.count.checked_add(count)?;
        Some(())
    }

    fn insert(&mut self, name: &str, count: u64, last: Offset) -> SubjectId {
        if self.ids.is_empty() {
            self.common_prefix = name.into();
        }
        let common_bytes = self.common_prefix.iter().zip(name.bytes()).take_while(|(own, new)| *own == new).count();
        self.common_prefix.truncate(common_bytes);
        let id = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            SubjectId::try_from(self.slots.len() - 1).expect("so many subjects do not fit into memory")
        });
        self.heap_bytes += name.len();
        self.slots[id as usize] = Some(SubjectState { name: name.into(), count, last, earlier: None });
        let Self { ids, hasher, slots, .. } = self;
        ids.insert_unique(hasher.hash_one(name), id, |id| hasher.hash_one(name_in(slots, *id)));
        id
    }

    /// Takes away `count` messages of a subject, which lie among these offsets. With lists, that must be one offset.
    pub(crate) fn remove(&mut self, id: SubjectId, count: u64, offsets: &Range<Offset>) {
        let Some(slot) = self.slots.get_mut(id as usize) else { return };
        let Some(state) = slot else { return };
        state.count -= count;
        if self.lists_offsets {
            self.heap_bytes -= state.list_bytes();
            state.unlist(offsets.start);
            self.heap_bytes += state.list_bytes();
        } else if state.count > 0 && offsets.contains(&state.last) {
            self.with_stale_last.insert(id);
        }
        if let Some(gone) = slot.take_if(|state| state.count == 0) {
            self.heap_bytes -= gone.name.len();
            if let Ok(entry) = self.ids.find_entry(self.hasher.hash_one(&*gone.name), |listed| *listed == id) {
                entry.remove();
            }
            self.with_stale_last.remove(&id);
            self.free.push(id);
        }
        if self.ids.is_empty() {
            *self = Self::new(self.lists_offsets);
        }
    }

    /// This is the newest message of its subject, unless that is known.
    pub(crate) fn note_last(&mut self, id: SubjectId, offset: Offset) {
        if self.with_stale_last.remove(&id)
            && let Some(Some(state)) = self.slots.get_mut(id as usize)
        {
            state.last = offset;
        }
    }

    pub(crate) fn get(&self, id: SubjectId) -> Option<&SubjectState> {
        self.slots.get(id as usize)?.as_ref()
    }

    pub(crate) fn named(&self, name: &str) -> Option<&SubjectState> {
        self.get(self.id_of(name)?)
    }

    /// All subjects, by their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (SubjectId, &SubjectState)> {
        (0..).zip(&self.slots).filter_map(|(id, slot)| Some((id, slot.as_ref()?)))
    }

    pub(crate) fn id_of(&self, name: &str) -> Option<SubjectId> {
        self.ids.find(self.hasher.hash_one(name), |id| name_in(&self.slots, *id) == name).copied()
    }

    /// Whether a filter is known to match every subject without a look at each, as `$KV.b.>` does in its bucket.
    pub(crate) fn are_all_matched_by(&self, filter: &SubjectFilter) -> bool {
        let mut prefixes = filter.0.iter().filter_map(|subject| subject.as_str().strip_suffix('>'));
        filter.matches_all()
            || prefixes.any(|prefix| prefix.ends_with('.') && self.common_prefix.starts_with(prefix.as_bytes()))
    }

    /// The subjects that a filter matches, each once.
    pub(crate) fn matching(&self, filter: &SubjectFilter) -> Vec<&SubjectState> {
        if filter.has_wildcard() {
            let matches_all = self.are_all_matched_by(filter);
            return self.slots.iter().flatten().filter(|state| matches_all || filter.matches(&state.name)).collect();
        }
        let mut ids = Vec::from_iter(filter.0.iter().filter_map(|subject| self.id_of(subject.as_str())));
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.get(id)).collect()
    }

    /// The same, if their lists answer a question sooner than the blocks do.
    pub(crate) fn listed(&self, filter: &SubjectFilter) -> Option<Vec<&SubjectState>> {
        (self.lists_offsets && !filter.has_wildcard()).then(|| self.matching(filter))
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.ids.len() * SUBJECT_BYTES + self.heap_bytes
    }
}

fn name_in(slots: &[Option<SubjectState>], id: SubjectId) -> &str {
    slots.get(id as usize).and_then(Option::as_ref).map_or("", |state| &state.name)
}
