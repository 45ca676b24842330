//! Ends the old password of a rotation when its time is over.
//!
//! Each server refuses it from then on, so a server that is cut off does too. The cluster also agrees on the end, so
//! that no wrong clock can make the password valid again.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_audit::{Class, Event};
use liftbridge_auth::{AccessChange, Authorized};
use liftbridge_broker::Broker;
use liftbridge_types::Timestamp;

use crate::clock::now;
use crate::gate::Shared;

/// How often the clock is read during an overlap. A timer for its end would miss a correction of the clock.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Shared {
    /// The time of the cluster, or that of this server until it knows the former.
    pub(crate) fn cluster_time(&self) -> Timestamp {
        self.broker().ok().and_then(Broker::confirmed_time).unwrap_or_else(now)
    }

    /// Ends the running calls of old passwords. Runs until it is dropped.
    pub(crate) async fn follow_overlaps(&self) {
        let mut known = Vec::new();
        loop {
            self.until_next_check().await;
            let names = self.users_past_overlap(self.cluster_time());
            if names != known {
                known = names;
                self.renew_view();
            }
        }
    }

    /// Has the cluster agree on the ends. Runs until it is dropped.
    pub(crate) async fn commit_ends_of_overlaps(&self) {
        loop {
            self.until_next_check().await;
            let Ok(broker) = self.broker() else { continue };
            // A server whose own clock is ahead must not end an overlap for all.
            let Some(time) = broker.confirmed_time() else { continue };
            for name in self.users_past_overlap(time) {
                let after = without_old_password(&name);
                let change = AccessChange::EndOverlap { name, if_over_at: Some(time) };
                // All servers try it, and one of them succeeds.
                if broker.access().change_access(Authorized::internal(change)).await.is_ok() {
                    let event = Event::new(Class::Change, "EndOverlap");
                    self.record(&Event { after: Some(&after), reason: Some("its time is over"), ..event });
                }
            }
        }
    }

    async fn until_next_check(&self) {
        let mut changes = self.changes.subscribe();
        let has_overlap = || self.view().state.users.values().any(|user| user.overlap.is_some());
        while !has_overlap() && changes.changed().await.is_ok() {}
        tokio::time::sleep(CHECK_INTERVAL).await;
    }

    fn users_past_overlap(&self, time: Timestamp) -> Vec<Arc<str>> {
        let view = self.view();
        let users =
            view.state.users.iter().filter(|(_, user)| user.overlap.as_ref().is_some_and(|it| it.is_over(time)));
        users.map(|(name, _)| Arc::clone(name)).collect()
    }
}

/// What the audit log says about the end of an overlap.
pub(crate) fn without_old_password(name: &str) -> String {
    format!("{name} without its old password")
}
