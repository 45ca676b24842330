//! Saves the session: before a packet that depends on it, and otherwise from time to time.

use std::time::Duration;

use liftbridge_mqtt_state::{MqttError, Receipts, SessionState, Window, encoded_len};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::Connection;
use crate::refusal::Refusal;

/// How soon a change is saved. A crash repeats the messages with QoS 1 of that time.
const DELAY: Duration = Duration::from_secs(1);
/// The same for a session that ends with its connection. Only operators read its state.
const DELAY_FOR_OPERATORS: Duration = Duration::from_secs(10);
/// How often a session without messages saves the positions that the tails have reached.
const IDLE_INTERVAL: Duration = Duration::from_mins(1);
/// Each save writes the whole session, so a tiny packet could cost a mebibyte. If a packet waits for a save, the bytes
/// beyond this size count for a quota.
const FREE_SAVE_BYTES: usize = 16 * 1024;

/// Why a packet waits for a save. The save counts for the quota that slows down its cause.
#[derive(Clone, Copy)]
pub(super) enum SaveCause {
    /// The client publishes, or changes its filters.
    Request,
    /// The client gets a message with QoS 2.
    Delivery,
}

pub(super) struct Saves {
    /// Set while the packets that are not released depend on a change that is not saved.
    pub(super) holds_output_for: Option<SaveCause>,
    has_changed: bool,
    /// The stored size of the will.
    will_bytes: usize,
    due_at: Instant,
    running: Option<AbortOnDropHandle<Result<(), MqttError>>>,
}

impl Saves {
    pub(super) fn new(will_bytes: usize) -> Self {
        Self { holds_output_for: None, has_changed: false, will_bytes, due_at: Instant::now() + DELAY, running: None }
    }

    /// Waits for the time of the next save in the background. Cancel safe.
    pub(super) async fn until_due(&mut self) -> Result<(), Refusal> {
        if let Some(running) = &mut self.running {
            let result = running.await;
            self.running = None;
            match result {
                Ok(Ok(())) => {}
                Ok(Err(error @ MqttError::Fenced)) => return Err(error.into()),
                _ => self.note_change(DELAY),
            }
        }
        sleep_until(self.due_at).await;
        Ok(())
    }

    fn note_change(&mut self, delay: Duration) {
        if !std::mem::replace(&mut self.has_changed, true) {
            self.due_at = self.due_at.min(Instant::now() + delay);
        }
    }
}

impl Connection {
    pub(super) fn save_soon(&mut self) {
        self.saves.note_change(if self.expiry_seconds > 0 { DELAY } else { DELAY_FOR_OPERATORS });
    }

    /// Holds back the packets of this round until the session is saved. They all share one write, which counts for the
    /// first cause.
    pub(super) fn save_before_output(&mut self, cause: SaveCause) {
        if self.expiry_seconds > 0 {
            self.saves.holds_output_for.get_or_insert(cause);
        }
        self.save_soon();
    }

    pub(super) async fn release_output(&mut self) -> Result<(), Refusal> {
        if let Some(cause) = self.saves.holds_output_for {
            self.save(cause).await?;
        }
        self.output.release();
        Ok(())
    }

    /// Saves the session now.
    pub(super) async fn save(&mut self, cause: SaveCause) -> Result<(), MqttError> {
        let state = self.state_to_save();
        if let Some(bytes) = (encoded_len(&state) + self.saves.will_bytes).checked_sub(FREE_SAVE_BYTES) {
            match cause {
                SaveCause::Request => self.publishes.spend_quota(bytes),
                SaveCause::Delivery => self.deliveries.spend_quota(bytes),
            }
        }
        Box::pin(self.session.save(state)).await?;
        self.saves.holds_output_for = None;
        self.saves.has_changed = false;
        self.output.release();
        Ok(())
    }

    pub(super) fn save_in_background(&mut self) {
        let before = (self.state.positions.clone(), self.state.lag, self.state.trouble.clone());
        let state = self.state_to_save();
        let is_up_to_date = state.lag == Some(0) && state.trouble.is_none();
        self.saves.due_at = Instant::now() + if is_up_to_date { IDLE_INTERVAL } else { DELAY_FOR_OPERATORS };
        let has_moved =
            !state.subscriptions.is_empty() && before != (state.positions.clone(), state.lag, state.trouble.clone());
        if std::mem::take(&mut self.saves.has_changed) || has_moved {
            self.saves.running = Some(AbortOnDropHandle::new(tokio::spawn(self.session.save(state))));
        }
    }

    pub(super) fn state_to_save(&mut self) -> SessionState {
        self.state.advance(self.subscriber.positions());
        self.state.epochs = self.subscriber.epochs(&self.state);
        self.state.lag = self.subscriber.lag(&self.state.positions);
        self.state.trouble =
            self.deliveries.trouble.clone().or_else(|| self.subscriber.trouble()).or_else(|| self.trouble_of_members());
        let mut state = self.state.clone();
        if self.expiry_seconds == 0 {
            state.window = Window::default();
            state.receipts = Receipts::default();
        }
        state
    }
}
