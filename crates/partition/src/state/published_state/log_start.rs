//! Where a log begins for its readers.

use std::sync::atomic::Ordering;

use liftbridge_commitlog::LogView;
use liftbridge_types::{ArchivePointer, Offset};

use super::PublishedState;

impl PublishedState {
    /// The first offset that readers get from this log, in any tier.
    pub(crate) fn log_start(&self, view: &LogView) -> Offset {
        self.first_offset(self.archived().as_deref(), view.log_start())
    }

    /// The same with the messages that limits only hide.
    pub(crate) fn stored_start(&self) -> Offset {
        let shown = self.shown.lock();
        let local_start = shown.view.as_ref().map_or(shown.log_start, LogView::log_start);
        drop(shown);
        start_of_tiers(self.archived().as_deref(), local_start)
    }

    pub(super) fn first_offset(&self, archived: Option<&ArchivePointer>, local_start: Offset) -> Offset {
        start_of_tiers(archived, local_start).max(self.visible_start())
    }

    /// The limits of a JetStream stream hide the messages before this offset, although the files may still have them.
    pub(crate) fn visible_start(&self) -> Offset {
        Offset::new(self.visible_start.load(Ordering::Acquire))
    }

    /// It never goes back, so no message returns when a limit is raised.
    pub(crate) fn show_visible_start(&self, start: Offset) {
        self.visible_start.fetch_max(start.get(), Ordering::Release);
    }

    /// The log was cut at this offset. The messages that get the later offsets now must not be hidden.
    pub(crate) fn limit_visible_start(&self, log_end: Offset) {
        self.visible_start.fetch_min(log_end.get(), Ordering::Release);
    }
}

fn start_of_tiers(archived: Option<&ArchivePointer>, local_start: Offset) -> Offset {
    archived.map_or(local_start, |pointer| pointer.log_start(local_start))
}
