//! The subjects that have a visible message. Blocks refer to them by number.

use std::collections::HashMap;
use std::sync::Arc;

use liftbridge_types::Offset;

use crate::filter::SubjectFilter;

/// The memory of a subject without its text: its slot, its entry in the hash table, and the room for both to grow.
const SUBJECT_BYTES: usize = 128;

/// The number of a subject. Another subject gets it once its last message is gone.
pub(crate) type SubjectId = u32;

#[derive(Debug)]
pub(crate) struct SubjectState {
    pub(crate) name: Arc<str>,
    pub(crate) count: u64,
    pub(crate) last: Offset,
}

#[derive(Debug, Default)]
pub(crate) struct Subjects {
    ids: HashMap<Arc<str>, SubjectId>,
    slots: Vec<Option<SubjectState>>,
    free: Vec<SubjectId>,
    name_bytes: usize,
}

impl Subjects {
    /// Counts a message.
    pub(crate) fn add(&mut self, name: &str, offset: Offset) -> SubjectId {
        if let Some(&id) = self.ids.get(name)
            && let Some(Some(state)) = self.slots.get_mut(id as usize)
        {
            state.count += 1;
            state.last = state.last.max(offset);
            return id;
        }
        self.insert(name, 1, offset)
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
        let id = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            SubjectId::try_from(self.slots.len() - 1).expect("so many subjects do not fit into memory")
        });
        let name = Arc::<str>::from(name);
        self.name_bytes += name.len();
        self.ids.insert(Arc::clone(&name), id);
        self.slots[id as usize] = Some(SubjectState { name, count, last });
        id
    }

    /// Takes away the oldest messages of a subject.
    pub(crate) fn remove(&mut self, id: SubjectId, count: u64) {
        let Some(slot) = self.slots.get_mut(id as usize) else { return };
        if let Some(state) = slot {
            state.count -= count;
        }
        if let Some(gone) = slot.take_if(|state| state.count == 0) {
            self.name_bytes -= gone.name.len();
            self.ids.remove(&gone.name);
            self.free.push(id);
        }
        if self.ids.is_empty() {
            *self = Self::default();
        }
    }

    pub(crate) fn get(&self, id: SubjectId) -> Option<&SubjectState> {
        self.slots.get(id as usize)?.as_ref()
    }

    /// All subjects, by their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (SubjectId, &SubjectState)> {
        (0..).zip(&self.slots).filter_map(|(id, slot)| Some((id, slot.as_ref()?)))
    }

    pub(crate) fn id_of(&self, name: &str) -> Option<SubjectId> {
        self.ids.get(name).copied()
    }

    /// The subjects that a filter matches, each once.
    pub(crate) fn matching(&self, filter: &SubjectFilter) -> Vec<&SubjectState> {
        if filter.has_wildcard() {
            return self.slots.iter().flatten().filter(|state| filter.matches(&state.name)).collect();
        }
        let mut ids = Vec::from_iter(filter.0.iter().filter_map(|subject| self.id_of(subject.as_str())));
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.get(id)).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.ids.len() * SUBJECT_BYTES + self.name_bytes
    }
}
