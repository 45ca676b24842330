//! The record of one session.

use liftbridge_auth::Owner;
use liftbridge_coordinator::{Millis, SharedTable};
use serde::{Deserialize, Serialize};

use crate::calls::{MqttAnswer, OpenSession, SessionSummary};
use crate::message::SessionKey;
use crate::session::{ConnectionId, Positions, SessionState};
use crate::table::Entry;

/// The memory of a session without subscriptions, including its entries in the indexes.
const SESSION_BYTES: usize = 1024;
/// A summary has no further filter after this many bytes.
const LISTED_FILTER_BYTES: usize = 1024;

/// A session as `__mqtt` has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSession {
    /// The request of its newest connection.
    pub opened: OpenSession,
    /// What that connection has saved.
    pub state: SessionState,
    /// Whether the session is older than that connection.
    pub(super) is_resumed: bool,
    /// The number of that connection's last save.
    pub(super) sequence: u64,
    pub(super) disconnected_at: Option<Millis>,
}

impl Entry for StoredSession {
    type Key = SessionKey;
    const MEMORY: &'static SharedTable = &SharedTable {
        label: "mqtt_sessions",
        name: "the memory for MQTT sessions",
        unit: "bytes",
        remedy: "end unused sessions with `mqtt kick`, or lower `mqtt.session.expiry.max`",
    };
    const TABLE_BYTES_MAX: u64 = 64 << 20;

    fn key(&self) -> &SessionKey {
        &self.opened.key
    }

    fn owner(&self) -> Option<&Owner> {
        self.opened.owner.as_ref()
    }

    fn stored_time(&mut self) -> Option<&mut Millis> {
        self.disconnected_at.as_mut()
    }

    fn memory_bytes(&self) -> u64 {
        let will = self.opened.will.as_ref().map_or(0, |will| will.message.memory_bytes());
        (SESSION_BYTES + 3 * self.key().client_id.len() + will + self.state.memory_bytes()) as u64
    }
}

impl StoredSession {
    pub(super) fn new(opened: OpenSession, earlier: Option<SessionState>) -> Self {
        let is_resumed = earlier.is_some();
        Self { opened, state: earlier.unwrap_or_default(), is_resumed, sequence: 0, disconnected_at: None }
    }

    pub(super) fn answer_to_open(&self) -> MqttAnswer {
        MqttAnswer::Opened(self.is_resumed.then(|| Box::new(self.state.clone())))
    }

    pub(super) fn connection(&self) -> Option<&ConnectionId> {
        self.disconnected_at.is_none().then_some(&self.opened.connection)
    }

    pub(super) fn disconnect(&mut self, now: Millis) {
        self.disconnected_at = Some(now);
        self.state.trouble = None;
        if self.opened.expiry_seconds == 0 {
            self.state = SessionState::default();
        }
    }

    /// Makes it expire now, which also makes its will due.
    pub(super) fn end(&mut self, now: Millis) {
        self.opened.expiry_seconds = 0;
        self.disconnect(now);
    }

    pub(super) fn expires_at(&self) -> Option<Millis> {
        self.after_disconnect(self.opened.expiry_seconds)
    }

    pub(super) fn is_expired(&self, now: Millis) -> bool {
        self.expires_at().is_some_and(|time| time <= now)
    }

    pub(super) fn will_due_at(&self) -> Option<Millis> {
        self.opened.will.as_ref()?;
        self.after_disconnect(self.opened.will_delay_seconds.min(self.opened.expiry_seconds))
    }

    /// A delay of 0 is over on every clock, including that of a later leader whose clock is behind.
    fn after_disconnect(&self, seconds: u32) -> Option<Millis> {
        self.disconnected_at
            .map(|time| if seconds == 0 { 0 } else { time.saturating_add(Millis::from(seconds) * 1000) })
    }

    pub(super) fn summary(&self, now: Millis) -> SessionSummary {
        let SessionState { subscriptions, positions, missed, lag, trouble, .. } = &self.state;
        let mut bytes = 0;
        let filters = subscriptions.iter().map(|it| it.filter.as_str().to_owned()).take_while(|filter| {
            bytes += filter.len();
            bytes <= LISTED_FILTER_BYTES
        });
        let lag = if subscriptions.is_empty() {
            Some(0)
        } else if subscriptions.iter().all(|it| it.filter.is_shared()) {
            // Only their queues know it.
            None
        } else {
            *lag
        };
        SessionSummary {
            key: self.key().clone(),
            server: self.connection().map(|connection| connection.server.id.clone()),
            filters: filters.collect(),
            filter_count: subscriptions.len() as u64,
            positions: if self.connection().is_none() { positions.clone() } else { Positions::new() },
            lag,
            missed: *missed,
            expires_in_seconds: self.expires_at().map(|time| (time.saturating_sub(now) / 1000).try_into().unwrap_or(0)),
            trouble: trouble.clone(),
        }
    }
}
