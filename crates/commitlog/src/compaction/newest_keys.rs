//! Finds the records that newer ones with the same key replace. Its memory is limited.
//!
//! A pass first reads the new records and notes every one with a key. If a later record has the same key, the earlier
//! one is marked as replaced. So new records need no second look-up. Older records are replaced if their key was
//! noted at all.
//!
//! The keys themselves are stored, not hashes of them. If two keys had the same hash, a record would be removed
//! although no newer one replaces it. All keys lie in one block of memory, so each costs its length plus about 40
//! bytes. Half of each hash is stored, too. So the hash table can grow without reading the keys, which are spread
//! over memory.

use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use liftbridge_types::Offset;

/// The most memory that a key takes in addition to its bytes: a slot of 17 bytes in a table that may just have
/// doubled.
const SLOT_BYTES: usize = 40;

/// The newest record of each key, among the records noted so far.
#[derive(Debug)]
pub(crate) struct NewestKeys {
    /// Records are noted from this offset on.
    start: Offset,
    /// The keys, one after another.
    keys: Vec<u8>,
    slots: HashTable<Slot>,
    /// One bit for each offset from `start` on. It is set if a newer record of the same key was noted.
    replaced: Vec<u64>,
    /// Has a random seed, so that a publisher cannot choose keys that all collide. The results do not depend on it.
    hasher: RandomState,
    bytes_max: usize,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: u32,
    /// Position of this key in `keys`.
    key_at: u32,
    key_bytes: u32,
    /// The offset of its newest record, relative to `start`.
    newest: u32,
}

impl Slot {
    fn is(&self, hash: u32, key: &[u8], keys: &[u8]) -> bool {
        let begin = self.key_at as usize;
        self.hash == hash && keys.get(begin..begin + self.key_bytes as usize) == Some(key)
    }
}

/// The hash table takes the slot from the lowest bits of a hash and a tag from the highest.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl NewestKeys {
    /// An empty set with about `bytes_max` bytes for keys. Records will be noted from `start` on.
    pub(crate) fn new(bytes_max: usize, start: Offset) -> Self {
        let bytes_max = bytes_max.min(u32::MAX as usize);
        let (keys, slots, replaced) = (Vec::new(), HashTable::new(), Vec::new());
        Self { start, keys, slots, replaced, hasher: RandomState::new(), bytes_max }
    }

    /// Notes that `key` has a record at `offset`. Offsets must ascend. Returns false if there is no memory for
    /// another key. The first key always has room.
    pub(crate) fn note(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = self.hash(key);
        let Self { start, keys, slots, replaced, bytes_max, .. } = self;
        let Ok(newest) = u32::try_from(offset.since(*start)) else { return false };
        let bytes = keys.len() + key.len() + (slots.len() + 1) * SLOT_BYTES + newest as usize / 8;
        let has_room = bytes <= *bytes_max || slots.is_empty();
        match slots.entry(spread(hash), |slot| slot.is(hash, key, keys), |slot| spread(slot.hash)) {
            Entry::Occupied(mut slot) => {
                let before = std::mem::replace(&mut slot.get_mut().newest, newest);
                let (word, bit) = place(before);
                if replaced.len() <= word {
                    replaced.resize(word + 1, 0);
                }
                if let Some(word) = replaced.get_mut(word) {
                    *word |= bit;
                }
            }
            Entry::Vacant(_) if !has_room => return false,
            Entry::Vacant(slot) => {
                let (Ok(key_at), Ok(key_bytes)) = (u32::try_from(keys.len()), u32::try_from(key.len())) else {
                    return false;
                };
                slot.insert(Slot { hash, key_at, key_bytes, newest });
                keys.extend_from_slice(key);
            }
        }
        true
    }

    /// Whether a newer record than the one at `offset` was noted for its `key`.
    pub(crate) fn is_replaced(&self, key: &[u8], offset: Offset) -> bool {
        if offset < self.start {
            let hash = self.hash(key);
            return self.slots.find(spread(hash), |slot| slot.is(hash, key, &self.keys)).is_some();
        }
        let Ok(offset) = u32::try_from(offset.since(self.start)) else { return false };
        let (word, bit) = place(offset);
        self.replaced.get(word).is_some_and(|word| word & bit != 0)
    }

    fn hash(&self, key: &[u8]) -> u32 {
        let hash = self.hasher.hash_one(key);
        u32::try_from(hash >> 32).unwrap_or_default()
    }
}

/// The word and the bit for an offset.
fn place(offset: u32) -> (usize, u64) {
    (offset as usize / 64, 1 << (offset % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_but_the_newest_record_of_every_key_are_replaced() {
        let mut keys = NewestKeys::new(1 << 20, Offset::new(100));
        for number in 100..5000_u64 {
            assert!(keys.note(&(number % 700).to_le_bytes(), Offset::new(number)));
        }
        for number in 0..6000_u64 {
            let is_replaced = keys.is_replaced(&(number % 700).to_le_bytes(), Offset::new(number));
            assert_eq!(is_replaced, number < 5000 - 700, "record {number}");
        }
        assert!(!keys.is_replaced(b"", Offset::ZERO));
    }

    #[test]
    fn an_empty_key_is_one_too_and_a_prefix_is_another_key() {
        let mut keys = NewestKeys::new(1000, Offset::new(1));
        for (key, offset) in [("", 1), ("a", 2), ("ab", 3), ("a", 4)] {
            assert!(keys.note(key.as_bytes(), Offset::new(offset)));
        }
        let is_replaced = |key: &str, offset| keys.is_replaced(key.as_bytes(), Offset::new(offset));
        assert_eq!(["", "a", "ab", "b", "abc"].map(|key| is_replaced(key, 0)), [true, true, true, false, false]);
        assert_eq!([1, 2, 3, 4, 5].map(|offset| is_replaced("a", offset)), [false, true, false, false, false]);
    }

    #[test]
    fn without_room_new_keys_are_refused_and_known_ones_are_not() {
        let mut keys = NewestKeys::new(10 * (SLOT_BYTES + 1), Offset::ZERO);
        for key in 0..10 {
            assert!(keys.note(&[key], Offset::ZERO));
        }
        assert!(!keys.note(&[10], Offset::new(1)));
        assert!(keys.note(&[9], Offset::new(2)));
        assert!(!keys.note(&[9], Offset::new(1 << 32)), "that is too far for one pass");
        assert!(NewestKeys::new(0, Offset::ZERO).note(&[0; 100], Offset::ZERO), "or nothing would ever be compacted");
    }
}
