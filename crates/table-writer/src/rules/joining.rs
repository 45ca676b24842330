//! Chooses the small files that are joined next.
//!
//! A round each minute makes 1,440 files a day, and a reader pays for each one. So when a day has 24 small files, the
//! 16 smallest become one. The 8 others are the results of earlier joins, and are left alone until they are among the
//! smallest again. When the day is over, the rest is joined.

use std::collections::BTreeMap;

/// A file of this size is not joined any further. The files of one join are all in memory.
const SMALL_BYTES_MAX: u64 = 8 * 1024 * 1024;
const JOINED_BYTES_MAX: u64 = 2 * SMALL_BYTES_MAX;
const SMALL_FILES_MAX: usize = 24;
const JOINED_FILES_MAX: usize = 16;

/// Whether a day still gets rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DayState {
    Running,
    Over,
}

/// A file of a manifest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    /// Its place in the manifest.
    pub(crate) position: usize,
    pub(crate) bytes: u64,
    pub(crate) columns_version: u32,
}

/// The files to join, in their order. Empty if there are none.
pub(crate) fn choose(files: impl Iterator<Item = Candidate>, day: DayState) -> Vec<Candidate> {
    let mut by_columns = BTreeMap::<_, Vec<_>>::new();
    for file in files.filter(|file| file.bytes < SMALL_BYTES_MAX) {
        by_columns.entry(file.columns_version).or_default().push(file);
    }
    // A table never goes back to earlier columns, so their files get no more company.
    let newest = by_columns.keys().next_back().copied();
    let needed = |version| if day == DayState::Running && Some(version) == newest { SMALL_FILES_MAX } else { 2 };
    let Some((_, mut chosen)) = by_columns.into_iter().find(|(version, files)| files.len() >= needed(*version)) else {
        return Vec::new();
    };
    chosen.sort_by_key(|file| file.bytes);
    chosen.truncate(JOINED_FILES_MAX);
    let mut total = 0;
    chosen.retain(|file| {
        total += file.bytes;
        total <= JOINED_BYTES_MAX
    });
    chosen.sort_by_key(|file| file.position);
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Joins files of these sizes until none is chosen. Returns the bytes that were written again.
    fn join_all(sizes: &mut Vec<u64>, day: DayState) -> u64 {
        let mut rewritten = 0;
        loop {
            let files =
                sizes.iter().enumerate().map(|(position, &bytes)| Candidate { position, bytes, columns_version: 1 });
            let chosen = choose(files, day);
            if chosen.is_empty() {
                return rewritten;
            }
            assert!(chosen.len() >= 2);
            let bytes = chosen.iter().rev().map(|file| sizes.remove(file.position)).sum();
            sizes.push(bytes);
            rewritten += bytes;
        }
    }

    #[test]
    fn a_day_of_small_rounds_keeps_few_files_and_rewrites_each_byte_a_few_times() {
        for round_bytes in [3000, 50_000, 1_000_000, SMALL_BYTES_MAX - 1] {
            let mut sizes = Vec::new();
            let mut rewritten = 0;
            for round in 0..2000 {
                sizes.push(round_bytes - round % 100);
                rewritten += join_all(&mut sizes, DayState::Running);
                assert!(sizes.iter().filter(|bytes| **bytes < SMALL_BYTES_MAX).count() < SMALL_FILES_MAX);
            }
            assert!(rewritten < 10 * 2000 * round_bytes, "{round_bytes}: {rewritten}");
            join_all(&mut sizes, DayState::Over);
            assert!(sizes.iter().filter(|bytes| **bytes < SMALL_BYTES_MAX).count() <= 1);
        }
    }

    #[test]
    fn files_with_earlier_columns_are_joined_at_once_and_among_themselves() {
        let files = [1, 2, 1, 2].into_iter().enumerate();
        let files = files.map(|(position, columns_version)| Candidate { position, bytes: 9, columns_version });
        assert_eq!(Vec::from_iter(choose(files, DayState::Running).iter().map(|file| file.position)), [0, 2]);
    }
}
