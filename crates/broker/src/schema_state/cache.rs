//! The answers of the registry that this server keeps, with their compiled schemas.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_schemas::ResolvedSchema;
use liftbridge_types::SchemaName;
use tokio::time::Instant;

use super::CopyVersion;

/// Above this, the answers that were used longest ago are dropped, until a quarter is free.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// The memory of an answer besides its schema, and that of each of its versions.
const ANSWER_BYTES: usize = 512;
const VERSION_BYTES: usize = 96;

#[derive(Debug, Default)]
pub(crate) struct LookupCache {
    answers: BTreeMap<SchemaName, CacheEntry>,
    bytes: usize,
    use_count: u64,
    /// The version of the own copy. Answers from before it are outdated.
    pub(crate) version: CopyVersion,
}

#[derive(Debug)]
pub(crate) struct CacheEntry {
    pub(crate) found: Option<Arc<ResolvedSchema>>,
    /// When the registry was asked.
    pub(crate) asked_at: Instant,
    /// When the last refresh has begun, which may have failed.
    pub(crate) refreshed_at: Instant,
    /// The version of the copy that has given the answer.
    version: CopyVersion,
    /// The cache's `use_count` when the entry was last used.
    last_use: u64,
}

impl CacheEntry {
    fn bytes(&self) -> usize {
        let schema = |found: &ResolvedSchema| found.schema.as_ref().map_or(0, |schema| schema.memory_bytes());
        ANSWER_BYTES + self.found.as_ref().map_or(0, |found| schema(found) + VERSION_BYTES * found.versions.len())
    }
}

impl LookupCache {
    pub(crate) fn get(&mut self, name: &SchemaName) -> Option<&mut CacheEntry> {
        let entry = self.answers.get_mut(name).filter(|entry| entry.version >= self.version)?;
        self.use_count += 1;
        entry.last_use = self.use_count;
        Some(entry)
    }

    /// `version` is that of the copy which has given the answer.
    pub(crate) fn insert(
        &mut self,
        name: SchemaName,
        found: Option<Arc<ResolvedSchema>>,
        asked_at: Instant,
        version: CopyVersion,
    ) {
        self.use_count += 1;
        let entry = CacheEntry { found, asked_at, refreshed_at: asked_at, version, last_use: self.use_count };
        self.bytes += entry.bytes();
        self.bytes -= self.answers.insert(name, entry).map_or(0, |before| before.bytes());
        if self.bytes > BYTES_MAX {
            self.make_room();
        }
    }

    /// Answers without a schema go first, because any client can cause them.
    fn make_room(&mut self) {
        let mut all = Vec::from_iter(std::mem::take(&mut self.answers));
        all.sort_by_key(|(_, entry)| {
            std::cmp::Reverse((entry.last_use == self.use_count, entry.found.is_some(), entry.last_use))
        });
        while self.bytes > BYTES_MAX / 4 * 3 && all.len() > 1 {
            self.bytes -= all.pop().map_or(0, |(_, entry)| entry.bytes());
        }
        self.answers = BTreeMap::from_iter(all);
    }
}
