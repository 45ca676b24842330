//! Which retained messages a connection still has to send.

use std::collections::VecDeque;

use liftbridge_mqtt_state::{Filter, Positions, RetainedPage, SessionState};
use liftbridge_types::Timestamp;

#[derive(Debug, Default)]
pub(super) enum Page {
    #[default]
    None,
    Requested,
    /// The next message is the last.
    Read {
        rest: RetainedPage,
        read_at: Timestamp,
        memory_bytes: usize,
    },
}

#[derive(Debug)]
pub(super) struct OwedRetained {
    /// The filters that are owed some, in the order of their SUBSCRIBE.
    pub(super) filters: VecDeque<Filter>,
    /// That of the first filter.
    pub(super) page: Page,
    /// The session's messages before these offsets come first.
    pub(super) after_offsets: Positions,
}

impl OwedRetained {
    pub(super) fn new(state: &SessionState, after_offsets: Positions) -> Self {
        let owed = state.subscriptions.iter().filter(|(_, subscription)| subscription.retained_after.is_some());
        Self { filters: owed.map(|(filter, _)| filter.clone()).collect(), page: Page::None, after_offsets }
    }

    pub(super) fn is_reading(&self) -> bool {
        matches!(self.page, Page::Requested)
    }
}
