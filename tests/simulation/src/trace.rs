//! The history of a run: its last lines for the report of a failure, and a fingerprint of all of it to compare
//! runs.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

/// How many lines are kept for the report of a failure.
const LINES_KEPT: usize = 60;

/// The history so far.
#[derive(Clone, Debug)]
pub(super) struct Trace {
    newest: VecDeque<String>,
    fingerprint: u64,
}

impl Default for Trace {
    fn default() -> Self {
        // The offset basis of FNV-1a.
        Self { newest: VecDeque::new(), fingerprint: 0xcbf2_9ce4_8422_2325 }
    }
}

impl Trace {
    /// Adds the description of a step. With `RUST_LOG`, it also appears between the servers' own lines.
    pub(super) fn tell(&mut self, line: String) {
        tracing::info!("{line}");
        self.note(&line);
        if self.newest.len() == LINES_KEPT {
            self.newest.pop_front();
        }
        self.newest.push_back(line);
    }

    /// Adds a detail to the fingerprint only. It tells runs apart, but does not help a reader.
    pub(super) fn note(&mut self, detail: &str) {
        for byte in detail.bytes() {
            self.fingerprint = (self.fingerprint ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// Like [`Self::note`], for details that are too many to be made into text.
    pub(super) fn note_hash(&mut self, detail: &impl Hash) {
        let mut hasher = DefaultHasher::new();
        (self.fingerprint, detail).hash(&mut hasher);
        self.fingerprint = hasher.finish();
    }

    /// A hash of the history.
    pub(super) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// The newest lines, oldest first.
    pub(super) fn newest(&self) -> impl Iterator<Item = &str> {
        self.newest.iter().map(String::as_str)
    }
}
