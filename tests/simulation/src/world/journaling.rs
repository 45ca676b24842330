//! The journal of the single partition. Its ring is so small that each run overwrites its files.

use std::io;
use std::sync::Arc;

use liftbridge_commitlog::{Journal, JournalOptions, LogError, PendingSync};

use super::World;
use crate::action::Action;
use crate::partition::DIRECTORY;

/// The header of a file takes one block, and so does a small round.
const BLOCK_BYTES: u64 = 4096;
/// The other syncs are of the log's own file, as large ones are in a server.
const JOURNALED_PERCENT: u64 = 85;

/// Most runs have reused a file of the ring long before this step.
const FIRST_REUSE_STEP: u64 = 200;

impl World {
    /// Each restart empties the ring. If faults have kept a run from reusing a file, they pause until it has.
    pub(super) fn action_towards_reuse(&mut self, step: u64) -> Option<Action> {
        let actions = [Action::FreeDisk, Action::Publish, Action::Sync];
        (step >= FIRST_REUSE_STEP && self.reused_file_count() == 0).then(|| actions[self.dice.index(actions.len())])
    }

    /// Opens the journal of a new process, which writes back the entries of the last one.
    pub(super) fn open_journal(&mut self) -> Result<Arc<Journal>, LogError> {
        self.journal = None;
        let mut options = JournalOptions::default();
        options.settle_bytes = (1 + self.dice.below(4)) * BLOCK_BYTES;
        options.log_sync_bytes = 500 + self.dice.below(4000);
        let journal = Journal::open(Arc::new(self.volume.clone()), options)?;
        journal.use_ring(4 * options.settle_bytes);
        Ok(Arc::clone(self.journal.insert(journal)))
    }

    fn journal(&self) -> &Arc<Journal> {
        self.journal.as_ref().expect("it is opened before the partition")
    }

    /// Makes the bytes of a sync durable. As in a server, maintenance usually follows a round soon.
    pub(super) fn run_sync(&mut self, pending: &PendingSync) -> io::Result<()> {
        let is_journaled = self.dice.percent(JOURNALED_PERCENT);
        let journaled = if is_journaled { self.journal().add(DIRECTORY, pending) } else { None };
        // The settler has its own thread, so it may also come while an entry waits for its round.
        if self.dice.percent(10) {
            self.maintain_journal();
        }
        let outcome = journaled.map_or_else(|| pending.run(), |journaled| journaled.run());
        if self.dice.percent(70) {
            self.maintain_journal();
        }
        outcome
    }

    /// A failure must lose nothing, so the model does not change.
    pub(super) fn maintain_journal(&mut self) -> String {
        let outcome = if self.dice.percent(5) { self.journal().settle() } else { self.journal().maintain() };
        outcome.map_or_else(|error| error.to_string(), |()| "done".to_owned())
    }

    /// Settles the journal. Returns whether the log's files now have the only copy of its records.
    pub(super) fn empty_journal(&self) -> bool {
        self.journal().settle().is_ok() && !self.journal().covers(DIRECTORY)
    }
}
