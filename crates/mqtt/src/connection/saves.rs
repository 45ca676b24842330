//! Saves the session of a connection: when its machine says so, and otherwise from time to time.

use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_broker::SessionSave;
use liftbridge_mqtt_state::{MqttError, SessionChanges, encoded_len};
use tokio::time::{Instant, sleep_until};

use super::Connection;
use crate::machine::{Machine, Save, SaveCause};
use crate::refusal::Refusal;

/// How soon a change is saved. A crash repeats the messages with QoS 1 of that time.
const DELAY: Duration = Duration::from_secs(1);
/// The same for a session that ends with its connection. Only operators read its state.
const DELAY_FOR_OPERATORS: Duration = Duration::from_secs(10);
/// How often a session without messages saves the positions that the tails have reached.
const IDLE_INTERVAL: Duration = Duration::from_mins(1);
/// The bytes of a write beyond this size count for a quota.
pub(super) const FREE_WRITE_BYTES: usize = 1024;
/// What the record of a part needs besides the part.
const RECORD_BYTES: usize = 20;

pub(super) enum SaveEvent {
    Ended(Result<(), MqttError>),
    /// It is time for a save in the background.
    Due,
}

pub(super) struct Saves {
    due_at: Instant,
    /// Whether `due_at` is set for the present changes.
    is_scheduled: bool,
    running: Option<BoxFuture<'static, Result<(), MqttError>>>,
}

impl Saves {
    pub(super) fn new() -> Self {
        Self { due_at: Instant::now() + DELAY, is_scheduled: false, running: None }
    }

    pub(super) fn follow(&mut self, machine: &Machine) {
        if machine.has_unsaved_changes() && !self.is_scheduled {
            let delay = if machine.client().expiry_seconds > 0 { DELAY } else { DELAY_FOR_OPERATORS };
            self.due_at = self.due_at.min(Instant::now() + delay);
            self.is_scheduled = true;
        }
    }

    /// Cancel safe.
    pub(super) async fn progress(&mut self) -> SaveEvent {
        let Some(running) = &mut self.running else {
            sleep_until(self.due_at).await;
            return SaveEvent::Due;
        };
        let outcome = running.await;
        self.running = None;
        SaveEvent::Ended(outcome)
    }
}

impl Connection {
    pub(super) fn on_save_event(&mut self, event: SaveEvent) -> Result<(), Refusal> {
        if let SaveEvent::Ended(outcome) = event {
            return self.machine.on_saved(outcome);
        }
        self.begin_save();
        let state = self.machine.state();
        let is_up_to_date = (state.lag == Some(0) || state.positions.is_empty()) && state.trouble.is_none();
        self.resources.saves.due_at = Instant::now() + if is_up_to_date { IDLE_INTERVAL } else { DELAY_FOR_OPERATORS };
        self.resources.saves.is_scheduled = false;
        Ok(())
    }

    pub(super) fn begin_save(&mut self) {
        let progress = self.resources.progress(&self.machine);
        if let Some(Save { changes, cause }) = self.machine.begin_save(progress) {
            let save = self.counted_save(changes, cause);
            self.resources.saves.running = Some(Box::pin(self.resources.session.save(save)));
        }
    }

    /// Gives a save the form that the cluster takes, and counts it for the quota of its cause.
    pub(super) fn counted_save(&mut self, changes: SessionChanges, cause: SaveCause) -> SessionSave {
        let (bytes, save) = if self.resources.context.broker.mqtt().has_parts_level() {
            let record_count = changes.written.len() + changes.removed.len();
            (encoded_len(&changes) + record_count * RECORD_BYTES, SessionSave::Changes(changes))
        } else {
            (encoded_len(self.machine.state()), SessionSave::Whole(Box::new(self.machine.state().clone())))
        };
        match (bytes.saturating_sub(FREE_WRITE_BYTES), cause) {
            (0, _) => {}
            (bytes, SaveCause::Request) => self.resources.appends.spend_quota(bytes),
            (bytes, SaveCause::Delivery) => self.resources.deliveries.spend_quota(bytes),
        }
        save
    }
}
