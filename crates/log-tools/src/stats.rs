//! Counts what a log contains, over every batch.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use liftbridge_commitlog::scan::ScanItem;
use liftbridge_commitlog::{Batch, BatchRole, HEADER_BYTES, LogView, master_keys_in_use};
use liftbridge_types::Timestamp;
use serde::Serialize;

use crate::error::ToolError;
use crate::keys::KeySources;
use crate::opening::{rehearse, storage};
use crate::progress::Progress;
use crate::transactions::TransactionCounts;
use crate::walk::Walk;

/// The most different keys that are counted in a partition; each takes 8 bytes of memory. With more keys, their
/// number is not known.
const KEYS_TOLD_APART_MAX: usize = 8 * 1024 * 1024;

/// What was counted in a log.
#[derive(Debug, Default)]
pub struct Stats {
    /// What can be read.
    pub contents: Contents,
    /// The time of the first message.
    pub first_time: Option<Timestamp>,
    /// The time of the last message.
    pub newest_time: Option<Timestamp>,
    /// Size of the damaged parts of files.
    pub damaged_bytes: u64,
    /// Number of ranges that are damaged, or in no file any more.
    pub damaged_ranges: usize,
}

/// What a log contains.
#[derive(Debug, Default, Serialize)]
pub struct Contents {
    /// First offset of the log.
    pub start: u64,
    /// The offset that the next record gets.
    pub end: u64,
    /// Number of log files.
    pub segments: usize,
    /// Number of readable batches.
    pub batches: u64,
    /// Number of messages in them.
    pub messages: u64,
    /// Number of messages with a key. `None` if a master key is needed to count them.
    pub keyed_messages: Option<u64>,
    /// Number of different keys. `None` if there are too many to count.
    pub keys: Option<usize>,
    /// Size of the log files.
    pub stored_bytes: u64,
    /// Size of the same batches without compression and encryption. `None` if a master key is needed to find out.
    pub plain_bytes: Option<u64>,
    /// Number of batches by codec.
    pub codecs: BTreeMap<String, u64>,
    /// Number of files by the master key that decrypts them.
    pub master_keys: BTreeMap<String, usize>,
    /// `None` if no batch belongs to a transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions: Option<TransactionCounts>,
}

/// Reads all batches of the log in `directory`.
pub fn count(directory: &Path, keys: &KeySources, progress: &dyn Fn(Progress)) -> Result<Stats, ToolError> {
    let rehearsal = rehearse(directory)?;
    let (files, offsets) = (rehearsal.files(), rehearsal.offsets());
    let contents = Contents {
        start: offsets.start.get(),
        end: offsets.end.get(),
        segments: files.len(),
        stored_bytes: files.iter().map(|file| file.bytes).sum(),
        plain_bytes: Some(0),
        keyed_messages: Some(0),
        master_keys: master_keys_in_use(&*storage(directory)?)?,
        ..Contents::default()
    };
    progress(Progress::Total(contents.stored_bytes));
    let stats = Stats { contents, ..Stats::default() };
    let mut count = Count { stats, keys: Some(HashSet::new()), hasher: RandomState::new() };
    count.stats.damaged_ranges = Walk::new(directory, keys, offsets.start).run::<ToolError>(|_, item, view| {
        progress(Progress::Read(count.add(item, view)));
        Ok(())
    })?;
    count.stats.contents.keys = count.keys.map(|keys| keys.len());
    Ok(count.stats)
}

/// A partition whose contents are being counted.
struct Count {
    stats: Stats,
    /// The hashes of the keys seen so far. Two keys with the same hash count as one. That happens so rarely that it
    /// does not matter.
    keys: Option<HashSet<u64>>,
    hasher: RandomState,
}

impl Count {
    /// Returns the size of the item in bytes.
    fn add(&mut self, item: &ScanItem, view: &LogView) -> u64 {
        match item {
            ScanItem::Damaged { bytes, .. } => {
                self.stats.damaged_bytes += bytes;
                *bytes
            }
            ScanItem::Batch { batch, .. } => {
                self.add_batch(batch, view);
                u64::from(batch.header().bytes)
            }
        }
    }

    fn add_batch(&mut self, batch: &Batch, view: &LogView) {
        let (header, contents) = (batch.header(), &mut self.stats.contents);
        if batch.role() != BatchRole::Plain {
            let counts = contents.transactions.get_or_insert_default();
            counts.commit_markers += u64::from(batch.role() == BatchRole::Commit);
            counts.abort_markers += u64::from(batch.role() == BatchRole::Abort);
            counts.uncommitted.add(view.outcome_of(batch), header.record_count.into());
        }
        contents.batches += 1;
        contents.messages += u64::from(header.record_count);
        *contents.codecs.entry(batch.codec().to_string()).or_default() += 1;
        self.stats.first_time.get_or_insert(header.append_time);
        self.stats.newest_time = Some(header.latest_time());
        if header.is_encrypted {
            (contents.plain_bytes, contents.keyed_messages, self.keys) = (None, None, None);
            return;
        }
        let plain_bytes = match batch.unpacked_bytes() {
            0 => batch.bytes().len(),
            bytes => HEADER_BYTES + bytes,
        };
        contents.plain_bytes = contents.plain_bytes.map(|sum| sum + u64::try_from(plain_bytes).unwrap_or(u64::MAX));
        let (keys, hasher) = (&mut self.keys, &self.hasher);
        // The batch's checksum is correct, so its records are the ones that were checked when they were appended.
        let _ = batch.visit_keys(|_, key| {
            let Some(key) = key else { return };
            contents.keyed_messages = contents.keyed_messages.map(|count| count + 1);
            if let Some(known) = keys {
                known.insert(hasher.hash_one(key));
            }
        });
        if self.keys.as_ref().is_some_and(|keys| keys.len() > KEYS_TOLD_APART_MAX) {
            self.keys = None;
        }
    }
}
