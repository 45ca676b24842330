//! Follows which messages purges and limits may have removed, and which they must have removed.

use std::time::Duration;

/// A change of the limit that has failed so long before a confirmed one does not take effect after that.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(in crate::cluster) struct Removals {
    /// The last sequence that any server has shown as committed.
    pub(in crate::cluster) committed_sequence: u64,
    /// The last sequence that a purge or a limit may have taken.
    pub(in crate::cluster) removable_sequence: u64,
    /// The last sequence that a confirmed purge has taken.
    purged_sequence: u64,
    /// The last sequence that a server has shown as gone.
    gone_sequence: u64,
    confirmed_limit: Option<u64>,
    /// A change without a confirmation may take effect later.
    unconfirmed: Vec<LimitChange>,
    change_count: u64,
}

#[derive(Debug)]
struct LimitChange {
    limit: Option<u64>,
    asked_at: Duration,
}

/// What was certainly removed when a request was sent.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Removed {
    by_purges: u64,
    by_limits: u64,
    change_count: u64,
}

impl Removals {
    pub(in crate::cluster) fn on_committed(&mut self, sequence: u64) {
        self.committed_sequence = self.committed_sequence.max(sequence);
        let lowest = self.unconfirmed.iter().filter_map(|change| change.limit).chain(self.confirmed_limit).min();
        let beyond_limit = lowest.map_or(0, |limit| self.committed_sequence.saturating_sub(limit));
        self.removable_sequence = self.removable_sequence.max(beyond_limit);
    }

    pub(in crate::cluster) fn on_purge_asked(&mut self, first_kept: u64) {
        self.removable_sequence = self.removable_sequence.max(first_kept - 1);
    }

    pub(in crate::cluster) fn on_purge_confirmed(&mut self, first_kept: u64) {
        self.purged_sequence = self.purged_sequence.max(first_kept - 1);
    }

    pub(in crate::cluster) fn on_limit_asked(&mut self, limit: Option<u64>, now: Duration) {
        self.unconfirmed.push(LimitChange { limit, asked_at: now });
        self.change_count += 1;
        self.on_committed(self.committed_sequence);
    }

    pub(in crate::cluster) fn on_limit_confirmed(&mut self, limit: Option<u64>, asked_at: Duration) {
        self.confirmed_limit = limit;
        // A change that has failed halfway can bring hidden messages back.
        if self.unconfirmed.len() > 1 {
            self.gone_sequence = 0;
        }
        self.unconfirmed.retain(|change| change.asked_at != asked_at && change.asked_at + CHANGE_TIME_MAX > asked_at);
    }

    /// What is certainly removed now that this sequence is acknowledged.
    pub(in crate::cluster) fn removed(&self, acked_sequence: u64) -> Removed {
        let beyond_limit = self.confirmed_limit.map_or(0, |limit| acked_sequence.saturating_sub(limit));
        let by_limits = if self.unconfirmed.is_empty() { beyond_limit.max(self.gone_sequence) } else { 0 };
        Removed { by_purges: self.purged_sequence, by_limits, change_count: self.change_count }
    }

    /// Notes the first sequence in an answer, and returns the last one that this answer must not have.
    pub(in crate::cluster) fn on_described(&mut self, first_sequence: u64, at_request: Removed) -> u64 {
        if at_request.change_count != self.change_count || !self.unconfirmed.is_empty() {
            return at_request.by_purges;
        }
        self.gone_sequence = self.gone_sequence.max(first_sequence - 1);
        at_request.by_purges.max(at_request.by_limits)
    }
}
