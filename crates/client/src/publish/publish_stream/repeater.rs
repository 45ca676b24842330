//! Sends refused messages again to the same broker while it still answers other messages. If the broker refused them
//! because it does not lead, it forwards them by then.

use std::convert::Infallible;

use tokio::time::Instant;

use crate::publish::outbox::Outbox;
use crate::publish::pending::Again;
use crate::publish::publish_stream::Way;

impl Way {
    pub(super) async fn repeat_refused(&self, outbox: &Outbox) -> Infallible {
        tokio::select! {
            never = self.repeat_at_once(outbox) => never,
            never = self.repeat_after_pauses(outbox) => never,
        }
    }

    /// One refused message makes the leader refuse all stamped messages behind it. They need not wait for anything.
    async fn repeat_at_once(&self, outbox: &Outbox) -> Infallible {
        loop {
            tokio::select! {
                () = self.answered.notified() => {}
                () = outbox.until_held() => {}
            }
            if self.pending.repeat_refused(outbox, Again::AtOnce) {
                self.refused.notify_one();
            }
        }
    }

    async fn repeat_after_pauses(&self, outbox: &Outbox) -> Infallible {
        let retries = &self.router.limits().retries;
        let (mut pauses, mut last) = (retries.pauses(), Instant::now());
        loop {
            self.refused.notified().await;
            if last.elapsed() > 2 * retries.pause_max {
                // These refusals are about another change of leaders.
                pauses.reset();
            }
            pauses.pause().await;
            last = Instant::now();
            if self.pending.repeat_refused(outbox, Again::AfterPause) {
                self.refused.notify_one();
            }
        }
    }
}
