//! Pauses a partition that gets no publishes, if its stream asks for that.
//!
//! The leader checks this: at first after the whole time, then when that time will have passed since the last
//! message. Only one check is scheduled at a time, and none once the partition is paused. If the request for a
//! pause is lost, the next check makes it again.
//!
//! A partition that a consumer group reads stays awake, whatever the stream's settings say about subscribers. The
//! group's members wait for the next message, and some existing clients do not subscribe again after a pause.

use std::time::Duration;

use crate::replica::MetadataChange;
use crate::state::partition_core::{Core, State};
use crate::turn::{Duty, Turn};

impl Turn<'_> {
    /// The partition was opened, or its leader changed: the time begins anew.
    pub(crate) fn begin_idling(&mut self) {
        self.note_published();
        if let Some(time) = self.core.metadata.settings.auto_pause_time
            && is_led_here(self.core)
            && !self.core.schedule.pause_scheduled
        {
            self.plan_pause_check(time);
        }
    }

    /// Notes that there was a publish.
    pub(crate) fn note_published(&mut self) {
        if self.core.metadata.settings.auto_pause_time.is_some() {
            self.core.schedule.idle_since = self.context.server.clock.elapsed();
        }
    }

    /// Asks for a pause, if it is time.
    pub(crate) fn maybe_pause(&mut self) {
        self.core.schedule.pause_scheduled = false;
        let Some(time) = self.core.metadata.settings.auto_pause_time.filter(|_| is_led_here(self.core)) else { return };
        let idle = self.context.server.clock.elapsed().saturating_sub(self.core.schedule.idle_since);
        let keeps_for_subscribers = self.core.metadata.settings.auto_pause_disable_if_subscribers;
        let published_state = &self.context.published_state;
        let is_read =
            published_state.has_group_readers() || keeps_for_subscribers && published_state.subscription_count() > 0;
        let left = time.saturating_sub(idle);
        if left.is_zero() && !is_read && !published_state.status().is_held_back() {
            self.context.request(MetadataChange::Pause { at: self.context.server.clock.now() });
        }
        self.plan_pause_check(if left.is_zero() { time } else { left });
    }

    fn plan_pause_check(&mut self, wait: Duration) {
        self.core.schedule.pause_scheduled = true;
        self.partition.remind(wait, Duty::Pause);
    }
}

fn is_led_here(core: &Core) -> bool {
    !core.metadata.is_paused && matches!(&core.state, State::Open(replica) if replica.role.leads())
}
