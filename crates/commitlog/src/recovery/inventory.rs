//! The first steps of a recovery: which log files there are, which files are left over, and which are missing.

use std::sync::Arc;

use liftbridge_types::Offset;

use super::{LogFile, Recovery};
use crate::checkpoint::Checkpoint;
use crate::commit_log::claims::void_from;
use crate::error::LogError;
use crate::file_names;
use crate::known_damage::{KNOWN_DAMAGE, SET_ASIDE};
use crate::release::{release, remove_found};
use crate::segment::Segment;
use crate::small_file::{self, TEMPORARY_SUFFIX};

impl Recovery<'_> {
    /// Lists the log files in ascending order and removes leftover files (`F1`, `F2`).
    pub(super) fn take_inventory(&mut self) -> Result<Vec<LogFile>, LogError> {
        let entries = self.storage.list().map_err(|e| LogError::new("list", ".", e))?;
        let mut files: Vec<LogFile> = entries
            .iter()
            .filter_map(|entry| file_names::parse_log(&entry.name).map(|base| LogFile { base, bytes: entry.bytes }))
            .collect();
        files.sort_by_key(|file| file.base);
        self.keyed = entries.iter().filter_map(|entry| file_names::parse_key(&entry.name)).collect();
        self.indexed = entries.iter().filter_map(|entry| file_names::parse_index(&entry.name)).collect();
        let has = |name: &str| entries.iter().any(|entry| entry.name == name);
        let has_void_claims = has(file_names::VOID_CLAIMS);
        let has_known_damage = has(file_names::KNOWN_DAMAGE);
        self.has_transactions = has(file_names::TRANSACTIONS);
        self.has_producers_file = has(file_names::PRODUCERS);
        let has_set_aside = has(file_names::SET_ASIDE);
        let counts_for_nothing = |name: &String| {
            let leftover = name.ends_with(TEMPORARY_SUFFIX) || name.ends_with(file_names::RELEASED_SUFFIX);
            let orphan = file_names::parse_key(name)
                .is_some_and(|base| files.binary_search_by_key(&base, |file| file.base).is_err());
            leftover || orphan
        };
        let names: Vec<String> = entries.into_iter().map(|entry| entry.name).filter(counts_for_nothing).collect();
        remove_found(self.storage, &names)?;
        if has_void_claims {
            self.void_from = void_from(self.storage)?;
        }
        if has_known_damage {
            self.noted_damage = KNOWN_DAMAGE.read(self.storage)?;
        }
        if has_set_aside {
            self.set_aside = SET_ASIDE.read(self.storage)?;
        }
        Ok(files)
    }

    /// Removes segments that retention had already removed before a crash undid the renaming of their files (`F3`).
    pub(super) fn drop_released(
        &self,
        mut files: Vec<LogFile>,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<Vec<LogFile>, LogError> {
        let log_start = checkpoint.map_or(Offset::ZERO, |c| c.log_start);
        let released = files.windows(2).take_while(|pair| matches!(pair, [_, next] if next.base <= log_start)).count();
        if released == 0 {
            return Ok(files);
        }
        // The checkpoint with this log start may not be durable yet. Without it, a crash could bring back some of the
        // segments.
        small_file::sync_directory(self.storage)?;
        let mut names = Vec::new();
        for file in files.drain(..released) {
            names.extend(release(self.storage, &file_names::log(file.base))?);
            for name in file_names::beside_log(file.base) {
                names.extend(release(self.storage, &name)?);
            }
        }
        remove_found(self.storage, &names)?;
        Ok(files)
    }

    /// Puts an empty segment where the oldest segments vanished, so that the log start stays the same (`S4`).
    /// Otherwise the log would start after them. Readers could not tell that records are missing, and a repair could
    /// not put them back.
    pub(super) fn keep_place(
        &self,
        mut files: Vec<LogFile>,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<Vec<LogFile>, LogError> {
        let first_kept = files.first().map_or(self.durable_once(checkpoint), |file| file.base);
        let log_start = match checkpoint {
            Some(checkpoint) => checkpoint.log_start,
            // Only a checkpoint moves the start, but a user may have deleted that file.
            None => self.evidence.oldest_indexed.or(files.first().map(|file| file.base)).unwrap_or_default(),
        };
        if log_start < first_kept {
            let place = Segment::empty(log_start);
            place.create_file(self.storage)?;
            place.snapshot_index(self.storage)?;
            files.insert(0, LogFile { base: place.base(), bytes: 0 });
        }
        Ok(files)
    }

    /// Removes the indexes whose log files are gone (`F2`). Call it when the names of the segments show all that they
    /// have proved.
    pub(super) fn remove_orphan_indexes(&self, segments: &[Arc<Segment>]) -> Result<(), LogError> {
        let is_orphan = |base: &&Offset| segments.binary_search_by_key(*base, |segment| segment.base()).is_err();
        let names: Vec<String> = self.indexed.iter().filter(is_orphan).map(|base| file_names::index(*base)).collect();
        remove_found(self.storage, &names)
    }
}
