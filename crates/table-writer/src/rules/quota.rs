//! Keeps a table's place among the readers that share its owner's quota.
//!
//! Other readers can keep that quota in debt all the time. So a table waits only for the debt that it has found, and
//! not for what they add later.

use std::time::Duration;

/// When the table may read again. `None` while it does not wait.
#[derive(Debug, Default)]
pub(crate) struct QuotaWait(Option<Duration>);

impl QuotaWait {
    /// The time that is left, now that the owner's whole debt takes `debt` to pay. A raised quota shortens it.
    pub(crate) fn left(&mut self, now: Duration, debt: Duration) -> Duration {
        let paid_at = now.saturating_add(debt);
        let end = self.0.map_or(paid_at, |end| end.min(paid_at));
        self.0 = Some(end);
        end.saturating_sub(now)
    }

    /// The table reads, and so gives up its place.
    pub(crate) fn end(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left(wait: &mut QuotaWait, now: u64, debt: u64) -> u64 {
        wait.left(Duration::from_secs(now), Duration::from_secs(debt)).as_secs()
    }

    #[test]
    fn a_table_gets_its_turn_although_other_readers_keep_the_debt_up() {
        let mut wait = QuotaWait::default();
        assert_eq!([0, 5, 10].map(|now| left(&mut wait, now, 10)), [10, 5, 0]);
        wait.end();
        assert_eq!(left(&mut wait, 10, 10), 10);
    }

    #[test]
    fn a_raised_quota_ends_the_wait() {
        let mut wait = QuotaWait::default();
        assert_eq!(left(&mut wait, 0, 600), 600);
        assert_eq!(left(&mut wait, 5, 0), 0);
    }
}
