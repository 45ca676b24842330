//! The files of the journal that take no more entries, until they are removed or become spares.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use crate::error::LogError;
use crate::journal::entry;
use crate::journal::stored::{self, name, spare_name};
use crate::small_file;
use crate::storage::Storage;

/// The remaining entries of a file are written to this one, which then replaces it.
const UNFINISHED: &str = "remaining.tmp";

/// What becomes of settled files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Disposal {
    /// They become spares, and keep their old messages until they are overwritten.
    #[default]
    Reuse,
    /// They are removed, and so are the spares.
    Remove,
}

#[derive(Debug, Default)]
pub(super) struct SealedFiles {
    /// Ascending.
    pub(super) numbers: Vec<u64>,
    /// A removal stays due until it has succeeded.
    pub(super) disposal: Disposal,
    /// The numbers of the spares that the writer does not have. `keep_only` begins by removing them.
    pub(super) loose_spares: Vec<u64>,
    /// The log files whose entries, and no others, are known to be in the oldest `remaining_count` files.
    remaining: BTreeSet<Arc<str>>,
    remaining_count: usize,
}

impl SealedFiles {
    pub(super) fn new(numbers: Vec<u64>) -> Self {
        Self { numbers, ..Self::default() }
    }

    /// Durably drops all entries but those of the `staying` log files. Returns the numbers of the new spares.
    pub(super) fn keep_only(
        &mut self,
        storage: &dyn Storage,
        staying: BTreeSet<Arc<str>>,
        mut before_removal: impl FnMut(),
    ) -> Result<Vec<u64>, LogError> {
        let has_files = !self.numbers.is_empty() || !self.loose_spares.is_empty();
        for number in &self.loose_spares {
            before_removal();
            small_file::remove(storage, &spare_name(*number))?;
        }
        self.loose_spares.clear();

        // Staying files get no new entries. So a full disk need not keep the other entries from going.
        let is_same = std::mem::take(&mut self.remaining) == staying && !staying.is_empty();
        let mut kept = Vec::new();
        let mut failure = None;
        for (index, number) in self.numbers.iter().copied().enumerate() {
            let stays = is_same && index < self.remaining_count
                || shrink(storage, number, &staying).unwrap_or_else(|error| {
                    // The disk may be full. Then the removal of the other files makes room for the next try.
                    self.disposal = Disposal::Remove;
                    failure = Some(error);
                    true
                });
            if stays {
                kept.push(number);
            } else if self.disposal == Disposal::Remove {
                before_removal();
                small_file::remove(storage, &name(number))?;
            } else {
                match storage.rename(&name(number), &spare_name(number)) {
                    Ok(()) => self.loose_spares.push(number),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => return Err(stored::error("rename", number, error)),
                }
            }
        }
        if has_files {
            // A failed attempt to shrink a file may have left messages there.
            small_file::remove(storage, UNFINISHED)?;
            stored::sync_directory(storage)?;
        }
        failure.map_or(Ok(()), Err)?;
        let settled = Self { remaining: staying, remaining_count: kept.len(), numbers: kept, ..Self::default() };
        Ok(std::mem::replace(self, settled).loose_spares)
    }
}

/// Leaves only the entries of the `staying` log files in a file. If it has none, returns false and changes nothing.
fn shrink(storage: &dyn Storage, number: u64, staying: &BTreeSet<Arc<str>>) -> Result<bool, LogError> {
    if staying.is_empty() {
        return Ok(false);
    }
    let mut content = Vec::new();
    for entry in entry::entries(&stored::read(storage, number)?).filter(|entry| staying.contains(entry.path)) {
        content.extend(entry.header().unwrap_or_default());
        content.extend_from_slice(entry.bytes);
    }
    if !content.is_empty() {
        small_file::replace_file(storage, UNFINISHED, &name(number), &[&content])?;
    }
    Ok(!content.is_empty())
}
