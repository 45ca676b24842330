//! Decides whether a turn waits for more publishers, for how many and how long. The turn itself does the waiting.
//!
//! Publishers that wait for each acknowledgement before they send the next message get their answers together,
//! after one sync. The first of them to send again would start the next sync alone, and the others would wait for
//! two syncs instead of one. The publishers would fall into two groups that never meet again. So a turn waits for
//! as many publishers as the last sync answered, and for as many as sent messages during that sync. If they do not
//! come back, the wait costs a part of a sync, and the next turns do not wait.
//!
//! Messages that are compressed together become smaller than messages compressed one by one. So with compression, a
//! turn waits for as many messages as the turn before stored, whatever their publishers wait for. A steady stream
//! of messages then comes in batches that only grow, and a message that comes alone is stored at once.

use std::time::Duration;

/// Fewer publishers than this are not waited for: the wait would cost as much as it gains.
const EXPECTED_MIN: usize = 4;
/// A wait takes at most the time of the last sync, divided by this.
const TIMEOUT_DIVISOR: u32 = 2;
/// The longest wait, however slow the medium.
const TIMEOUT_MAX: Duration = Duration::from_millis(1);
/// For messages that are compressed together, a wait may take at least this long, however fast the medium.
const PACKING_TIMEOUT: Duration = Duration::from_micros(500);
/// Most turns in a row that do not wait, after waits in vain.
const SKIPS_MAX: u32 = 64;

/// What the next turn waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wait {
    /// How many publishes: as many as were under way when the last sync ended.
    pub(crate) publisher_count: usize,
    /// The longest time to wait for them.
    pub(crate) timeout: Duration,
}

/// What the last syncs have shown about a partition's publishers.
#[derive(Debug, Default)]
pub(crate) struct BatchWait {
    expected: usize,
    timeout: Duration,
    /// How many of the next turns do not wait.
    skips: u32,
    /// How many turns do not wait after the next wait in vain.
    skips_next: u32,
}

impl BatchWait {
    /// Notes a sync that took `sync_time`. It answers `answered` publishers, while `waiting` further events are in
    /// the mailbox.
    pub(crate) fn on_synced(&mut self, answered: usize, waiting: usize, sync_time: Duration) {
        // Without answered publishers, there is none that could come back.
        self.expected = if answered == 0 { 0 } else { answered + waiting };
        self.timeout = (sync_time / TIMEOUT_DIVISOR).min(TIMEOUT_MAX);
    }

    /// Notes that a turn stored this many messages and compressed them together.
    pub(crate) fn on_packed(&mut self, stored: usize) {
        self.expected = self.expected.max(stored);
        self.timeout = self.timeout.max(PACKING_TIMEOUT);
    }

    /// What the turn that begins waits for; `None` = it does not wait. Call this once a turn.
    pub(crate) fn next_wait(&mut self) -> Option<Wait> {
        let publisher_count = std::mem::take(&mut self.expected);
        if publisher_count < EXPECTED_MIN || self.timeout.is_zero() {
            return None;
        }
        if self.skips > 0 {
            self.skips -= 1;
            return None;
        }
        Some(Wait { publisher_count, timeout: self.timeout })
    }

    /// Notes whether the expected publishers came.
    pub(crate) fn on_waited(&mut self, came: bool) {
        if came {
            self.skips_next = 1;
        } else {
            self.skips = self.skips_next.max(1);
            self.skips_next = (self.skips * 2).min(SKIPS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_micros(400);

    fn wait_for(publisher_count: usize) -> Option<Wait> {
        Some(Wait { publisher_count, timeout: SYNC / 2 })
    }

    #[test]
    fn answered_publishers_and_those_that_came_meanwhile_are_brought_together() {
        let mut batch_wait = BatchWait::default();
        assert_eq!(batch_wait.next_wait(), None, "before the first sync there is no publisher to wait for");
        batch_wait.on_synced(40, 24, SYNC);
        assert_eq!(batch_wait.next_wait(), wait_for(64));
        assert_eq!(batch_wait.next_wait(), None, "a turn without a sync before it waits for no publisher");
    }

    #[test]
    fn few_publishers_are_not_waited_for() {
        let mut batch_wait = BatchWait::default();
        for (answered, waiting) in [(1, 0), (3, 0), (1, 2), (0, 100)] {
            batch_wait.on_synced(answered, waiting, SYNC);
            assert_eq!(batch_wait.next_wait(), None, "{answered} answered, {waiting} waiting");
        }
    }

    #[test]
    fn compressed_messages_wait_for_as_many_as_came_before_and_a_lone_one_does_not_wait() {
        let mut batch_wait = BatchWait::default();
        batch_wait.on_packed(20);
        assert_eq!(batch_wait.next_wait(), Some(Wait { publisher_count: 20, timeout: PACKING_TIMEOUT }));
        batch_wait.on_waited(true);
        batch_wait.on_synced(40, 24, SYNC * 10);
        batch_wait.on_packed(40);
        assert_eq!(batch_wait.next_wait(), Some(Wait { publisher_count: 64, timeout: TIMEOUT_MAX }));
        batch_wait.on_packed(1);
        assert_eq!(batch_wait.next_wait(), None);
    }

    #[test]
    fn a_slow_medium_does_not_make_it_more_patient_than_the_bound() {
        let mut batch_wait = BatchWait::default();
        batch_wait.on_synced(64, 0, Duration::from_secs(1));
        assert_eq!(batch_wait.next_wait(), Some(Wait { publisher_count: 64, timeout: TIMEOUT_MAX }));
    }

    #[test]
    fn waits_in_vain_become_rare_and_one_success_makes_up_for_them() {
        let mut batch_wait = BatchWait::default();
        let mut turns_until_next_wait = |came: bool| {
            batch_wait.on_waited(came);
            let mut turns = 0;
            loop {
                turns += 1;
                batch_wait.on_synced(64, 0, SYNC);
                if batch_wait.next_wait().is_some() {
                    return turns;
                }
            }
        };
        let in_vain: Vec<u32> = (0..8).map(|_| turns_until_next_wait(false)).collect();
        assert_eq!(in_vain, [2, 3, 5, 9, 17, 33, 65, 65]);
        assert_eq!(turns_until_next_wait(true), 1);
        assert_eq!(turns_until_next_wait(false), 2);
    }
}
