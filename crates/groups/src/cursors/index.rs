//! The newest cursor of each key in one partition of `__cursors`, in memory, so that finding one does not read the
//! log. The caller reads the records and passes them in.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Holdings, TableUse};
use liftbridge_types::Offset;

use super::record::{Cursor, Pending, owner_in};
use crate::copies::is_copy;
use crate::outputs::OutputIds;

/// The most memory that the cursors of one partition may take. One owner gets half of it at most.
const INDEX_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The memory that a cursor takes besides its key.
const ENTRY_BYTES: usize = 96;

/// The cursors of one partition as of one offset.
#[derive(Debug, Default)]
pub(super) struct CursorIndex {
    cursors: HashMap<Box<[u8]>, Entry>,
    /// Each of them has an entry, too.
    pub(super) pending: BTreeMap<Bytes, Pending>,
    /// Apart from the entries, because most cursors have none.
    outputs: BTreeMap<Box<[u8]>, OutputIds>,
    holdings: Holdings,
    /// Some records before this offset are damaged. 0 = none.
    damaged_end: Offset,
}

#[derive(Clone, Debug)]
struct Entry {
    owner: Option<Owner>,
    at: Offset,
    /// `None` = deleted.
    cursor: Option<Cursor>,
    is_copy: bool,
}

/// The newest record of a key may be among the damaged ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MaybeLost;

impl CursorIndex {
    /// Takes in the next record.
    pub(super) fn take_in(&mut self, record: &Record) {
        let Some(key) = &record.key else { return };
        if let Some(former) = self.cursors.remove(&key[..]) {
            self.holdings.remove(former.owner.as_ref(), self.bytes_with_outputs(key));
            self.outputs.remove(&key[..]);
        }
        let (cursor, pending) = (Cursor::decode(&record.value), Pending::in_headers(&record.headers));
        self.pending.remove(key);
        self.pending.extend(pending.map(|pending| (Bytes::copy_from_slice(key), pending)));
        // With damaged records, a deleted cursor keeps its entry: its offset proves that the deletion is newer than the
        // damage.
        if cursor.is_some() || pending.is_some() || self.damaged_end > Offset::ZERO {
            let owner = owner_in(&record.headers).map(|owner| self.holdings.shared(owner));
            let outputs = OutputIds::in_headers(&record.headers);
            if outputs != OutputIds::default() {
                self.outputs.insert(key[..].into(), outputs);
            }
            self.holdings.add(owner.as_ref(), self.bytes_with_outputs(key));
            self.cursors
                .insert(key[..].into(), Entry { owner, at: record.offset, cursor, is_copy: is_copy(&record.headers) });
        }
    }

    /// Notes that some records before `end` are damaged.
    pub(super) fn pass_damage(&mut self, end: Offset) {
        self.damaged_end = self.damaged_end.max(end);
        // The damaged records may have ended their transactions.
        self.pending.clear();
    }

    /// The cursor of this key.
    pub(super) fn find(&self, key: &Bytes) -> Result<Option<Cursor>, MaybeLost> {
        match self.cursors.get(&key[..]) {
            Some(entry) if entry.at >= self.damaged_end => Ok(entry.cursor),
            None if self.damaged_end == Offset::ZERO => Ok(None),
            Some(_) | None => Err(MaybeLost),
        }
    }

    pub(super) fn is_copy(&self, key: &[u8]) -> bool {
        self.cursors.get(key).is_some_and(|entry| entry.is_copy)
    }

    pub(super) fn outputs(&self, key: &[u8]) -> OutputIds {
        self.outputs.get(key).cloned().unwrap_or_default()
    }

    fn bytes_with_outputs(&self, key: &[u8]) -> u64 {
        bytes_of(key) + self.outputs.get(key).map_or(0, |outputs| bytes_of(key) + outputs.heap_bytes() as u64)
    }

    /// The keys of all cursors that have a position.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.entries().map(|(key, _)| key)
    }

    /// All cursors that have a position, with their keys.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], Cursor)> {
        self.cursors.iter().filter_map(|(key, entry)| Some((&**key, entry.cursor?)))
    }

    /// Whether there is room for this client to set the cursor of this key. A cursor that exists needs none.
    pub(super) fn has_room(&self, key: &Bytes, client: Option<&Owner>) -> bool {
        self.cursors.contains_key(&key[..]) || self.holdings.share(client, INDEX_BYTES_MAX).allows(bytes_of(key))
    }

    /// The owner of a cursor: the client that has set it first. One from a backup or an earlier release has none.
    pub(super) fn owner_of(&self, key: &Bytes) -> Option<&Owner> {
        self.cursors.get(&key[..])?.owner.as_ref()
    }

    pub(super) fn table_use(&self) -> TableUse {
        self.holdings.table_use(INDEX_BYTES_MAX)
    }
}

fn bytes_of(key: &[u8]) -> u64 {
    (key.len() + ENTRY_BYTES) as u64
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Timestamp;

    use super::*;

    fn record(offset: u64, key: &'static str, value: Bytes) -> Record {
        let (offset, key) = (Offset::new(offset), Some(Bytes::from_static(key.as_bytes())));
        Record { offset, time: Timestamp::EPOCH, key, value, headers: Vec::new() }
    }

    fn set(offset: u64, key: &'static str, position: i64) -> Record {
        record(offset, key, Cursor { position, stream: None, replay: None }.encode())
    }

    #[track_caller]
    fn check(index: &CursorIndex, key: &'static str, expected: Result<Option<i64>, MaybeLost>) {
        let found = index.find(&Bytes::from_static(key.as_bytes()));
        assert_eq!(found.map(|cursor| cursor.map(|cursor| cursor.position)), expected, "{key}");
    }

    #[test]
    fn the_newest_record_of_a_key_counts_and_an_empty_one_deletes() {
        let mut index = CursorIndex::default();
        [set(0, "a", 5), set(1, "b", 1), set(2, "a", 3), record(3, "b", Bytes::new())]
            .iter()
            .for_each(|record| index.take_in(record));
        check(&index, "a", Ok(Some(3)));
        check(&index, "b", Ok(None));
        check(&index, "c", Ok(None));
        assert_eq!(index.table_use().share.used, bytes_of(b"a"));
    }

    #[test]
    fn a_cursor_that_may_be_lost_is_not_taken_for_an_older_one_or_for_one_never_set() {
        let mut index = CursorIndex::default();
        [set(0, "a", 5), set(1, "b", 1)].iter().for_each(|record| index.take_in(record));
        index.pass_damage(Offset::new(4));
        [set(4, "b", 2), record(5, "c", Bytes::new())].iter().for_each(|record| index.take_in(record));
        check(&index, "a", Err(MaybeLost));
        check(&index, "d", Err(MaybeLost));
        check(&index, "b", Ok(Some(2)));
        check(&index, "c", Ok(None));
    }

    #[test]
    fn a_full_index_takes_known_keys_only() {
        let mut index = CursorIndex::default();
        [set(0, "a", 5)].iter().for_each(|record| index.take_in(record));
        index.holdings.add(None, INDEX_BYTES_MAX);
        assert!(index.has_room(&"a".into(), None) && !index.has_room(&"b".into(), None));
    }

    #[test]
    fn an_owner_at_the_end_of_its_share_leaves_room_for_others_and_gets_some_by_a_deletion() {
        let (mut index, ada, bob) = (CursorIndex::default(), Owner::user("ada"), Owner::user("bob"));
        let stored = crate::cursors::record::message("a".into(), set(0, "a", 5).value, Some(&ada));
        [Record { headers: stored.headers, ..set(0, "a", 5) }].iter().for_each(|record| index.take_in(record));
        index.holdings.add(Some(&ada), INDEX_BYTES_MAX / 2 - bytes_of(b"a"));
        assert!(index.has_room(&"a".into(), Some(&ada)) && !index.has_room(&"b".into(), Some(&ada)));
        assert!(index.has_room(&"b".into(), Some(&bob)));
        [record(1, "a", Bytes::new())].iter().for_each(|record| index.take_in(record));
        assert!(index.has_room(&"b".into(), Some(&ada)));
    }
}
