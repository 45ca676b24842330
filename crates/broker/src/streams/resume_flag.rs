//! Whether the next publish to a stream resumes all of its partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_metadata_raft::Stream;

/// Whether the next publish to a stream resumes all of its partitions. Publishers check it for every message.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResumeAll(Arc<AtomicBool>);

impl ResumeAll {
    /// The flag for a stream, from the cluster's metadata.
    pub(crate) fn of(agreed: &Stream) -> Self {
        let resume_all = Self::default();
        resume_all.note(agreed);
        resume_all
    }

    /// Updates the flag from the cluster's metadata.
    pub(crate) fn note(&self, agreed: &Stream) {
        let is_due = agreed.resume_all && agreed.partitions.iter().any(|partition| partition.paused);
        self.0.store(is_due, Ordering::Release);
    }

    pub(crate) fn is_due(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Clears the flag. Returns whether it was set: then the caller has to resume the partitions.
    pub(crate) fn take(&self) -> bool {
        self.0.swap(false, Ordering::AcqRel)
    }
}
