//! Tells other threads when this server's data directory has reached a feature level.

use parking_lot::Mutex;

type Call = Box<dyn FnOnce() + Send>;

/// The feature level that every snapshot of this server has, and the calls that wait for a higher one.
#[derive(Default)]
pub(crate) struct StoredLevel(Mutex<(u32, Vec<(u32, Call)>)>);

impl StoredLevel {
    /// Makes the call when the level is at least `needed`: now, or in a later [`StoredLevel::note`].
    pub(crate) fn once_at(&self, needed: u32, call: Call) {
        let (level, waiting) = &mut *self.0.lock();
        if needed <= *level { call() } else { waiting.push((needed, call)) }
    }

    /// Notes the present level.
    pub(crate) fn note(&self, stored: u32) {
        let (level, waiting) = &mut *self.0.lock();
        *level = stored;
        waiting.extract_if(.., |(needed, _)| *needed <= stored).for_each(|(_, call)| call());
    }
}
