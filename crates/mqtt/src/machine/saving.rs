//! What a save contains, and which packets wait for it.
//!
//! A packet that depends on the session, such as SUBACK or any step of QoS 2, leaves only when that is saved. All
//! packets of a round share one save, and only one save runs at a time. Other changes are saved in the background.

use std::collections::BTreeSet;

use liftbridge_mqtt_state::stored::Part;
use liftbridge_mqtt_state::{ChangeTracker, Epochs, MqttError, PartitionKey, Positions, SessionChanges, SessionState};

use super::{Effect, End, Machine, Unfinished};
use crate::refusal::Refusal;

/// Why a session is saved. A large save counts for the quota that slows down its cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SaveCause {
    /// The client publishes, or changes its filters.
    Request,
    /// The client gets messages.
    Delivery,
}

/// Which positions a save has. Those of a session with many partitions move with the messages of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SaveScope {
    /// Only those without which the client would get a message again.
    Necessary,
    All,
}

/// How far the reader of a session has come.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) positions: Positions,
    pub(crate) epochs: Epochs,
    pub(crate) lag: Option<u64>,
    pub(crate) trouble: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Save {
    pub(crate) changes: SessionChanges,
    pub(crate) cause: SaveCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Running {
    InBackground,
    Required(SaveCause),
}

#[derive(Debug, Default)]
pub(super) struct Saves {
    tracker: ChangeTracker,
    /// Set while the packets of this round wait for the next save.
    required: Option<SaveCause>,
    running: Option<Running>,
    begun_count: u64,
    has_changes: bool,
    has_filter_changes: bool,
    /// The partitions from which the client has got messages since the last save.
    delivered_from: BTreeSet<PartitionKey>,
    /// The packets that wait for the running save, and those that may leave.
    held: Vec<u8>,
    ready: Vec<u8>,
}

impl Saves {
    pub(super) fn new(stored: &SessionState) -> Self {
        Self { tracker: ChangeTracker::new(stored), ..Self::default() }
    }

    pub(super) fn send_ahead(&mut self, packet: &[u8]) {
        self.ready.extend_from_slice(packet);
    }

    pub(super) fn note_change(&mut self) {
        self.has_changes = true;
    }

    pub(super) fn note_position_change(&mut self, partition: PartitionKey) {
        self.has_changes = true;
        self.delivered_from.insert(partition);
    }

    pub(super) fn note_filter_change(&mut self) {
        self.has_changes = true;
        self.has_filter_changes = true;
    }
}

fn move_bytes(from: &mut Vec<u8>, to: &mut Vec<u8>) {
    let bytes = std::mem::take(from);
    if to.is_empty() { *to = bytes } else { to.extend_from_slice(&bytes) }
}

impl Machine {
    /// Holds back the packets of this round until a persistent session is saved.
    pub(super) fn save_before_output(&mut self, cause: SaveCause) {
        if self.is_persistent() {
            self.require_save(cause);
        }
        self.saves.note_change();
    }

    /// Returns the number that the save will have.
    pub(super) fn require_save(&mut self, cause: SaveCause) -> u64 {
        self.saves.required.get_or_insert(cause);
        self.saves.begun_count + 1
    }

    /// Whether a save in the background should come soon.
    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.saves.has_changes
    }

    /// The bytes of the packets that have not left yet.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.packets.bytes.len() + self.saves.held.len() + self.saves.ready.len()
    }

    /// Ends a round of packets and outcomes. Returns the bytes to send.
    pub(crate) fn end_round(&mut self) -> Vec<u8> {
        match (self.saves.required, self.saves.running) {
            (Some(_), None) => self.effects.push_back(Effect::Save),
            (None, None | Some(Running::InBackground)) => move_bytes(&mut self.packets.bytes, &mut self.saves.ready),
            // Packets keep their order.
            (_, Some(_)) => {}
        }
        std::mem::take(&mut self.saves.ready)
    }

    /// Begins the save for an [`Effect::Save`], or one in the background. `None` if there is nothing to save, or if a
    /// save is running.
    pub(crate) fn begin_save(&mut self, progress: Progress) -> Option<Save> {
        if self.saves.running.is_some() {
            return None;
        }
        let required = self.saves.required.take();
        let usual_cause = if self.saves.has_filter_changes { SaveCause::Request } else { SaveCause::Delivery };
        let changes = self.changes(progress, if required.is_some() { SaveScope::Necessary } else { SaveScope::All });
        if required.is_some() {
            move_bytes(&mut self.packets.bytes, &mut self.saves.held);
        } else if changes.is_empty() {
            return None;
        }
        self.saves.running = Some(required.map_or(Running::InBackground, Running::Required));
        self.saves.begun_count += 1;
        Some(Save { changes, cause: required.unwrap_or(usual_cause) })
    }

    /// Takes the outcome of a save.
    ///
    /// # Errors
    /// Why the connection has to end.
    pub(crate) fn on_saved(&mut self, outcome: Result<(), MqttError>) -> Result<(), Refusal> {
        let running = self.saves.running.take();
        let number = self.saves.begun_count;
        let Err(error) = outcome else {
            self.saves.tracker.on_saved();
            move_bytes(&mut self.saves.held, &mut self.saves.ready);
            match self.unfinished.take().map(|unfinished| *unfinished) {
                Some(Unfinished::Append { append, packet_id, save }) if save == number => {
                    self.append(packet_id, append)
                }
                Some(Unfinished::Subscribe(subscribe)) if subscribe.waits_for_save(number) => {
                    self.join_shares(subscribe)
                }
                other => self.unfinished = other.map(Box::new),
            }
            return Ok(());
        };
        self.saves.note_change();
        let Some(Running::Required(cause)) = running else {
            return if error == MqttError::Fenced { Err(error.into()) } else { Ok(()) };
        };
        // The packets wait for another save.
        move_bytes(&mut self.packets.bytes, &mut self.saves.held);
        move_bytes(&mut self.saves.held, &mut self.packets.bytes);
        self.save_before_output(cause);
        match self.take_subscribe().filter(|subscribe| subscribe.waits_for_save(number)) {
            Some(subscribe) => self.refuse_new_filters(subscribe, error),
            None => Err(error.into()),
        }
    }

    /// The last bytes for the client. The packets that wait for a save are dropped, and the client repeats its own.
    pub(crate) fn last_bytes(&mut self, end: &End) -> Vec<u8> {
        if self.saves.required.is_some() || matches!(self.saves.running, Some(Running::Required(_))) {
            self.packets.bytes.clear();
        }
        if let End::ByServer(refusal) = end {
            self.packets.disconnect(refusal);
        }
        move_bytes(&mut self.packets.bytes, &mut self.saves.ready);
        std::mem::take(&mut self.saves.ready)
    }

    /// The save at the end of the connection. It includes what a running save has.
    pub(crate) fn last_save(&mut self, progress: Progress, scope: SaveScope) -> SessionChanges {
        // The client has not heard that it has these.
        if let Some(subscribe) = self.take_subscribe() {
            self.remove_filters(subscribe.new_filters());
        }
        if self.is_persistent() { self.changes(progress, scope) } else { SessionChanges::default() }
    }

    fn changes(&mut self, mut progress: Progress, scope: SaveScope) -> SessionChanges {
        let delivered_from = std::mem::take(&mut self.saves.delivered_from);
        let has_filter_changes = std::mem::take(&mut self.saves.has_filter_changes);
        if scope == SaveScope::All || has_filter_changes {
            self.saves.has_changes = false;
        } else {
            // A position and its epoch belong together.
            let is_kept = |key: &&PartitionKey| !delivered_from.contains(key);
            for key in Vec::from_iter(progress.positions.keys().filter(is_kept).copied()) {
                progress.positions.remove(&key);
                progress.epochs.remove(&key);
            }
            progress.positions.extend(self.state.positions.iter().filter(|(key, _)| is_kept(key)));
            progress.epochs.extend(self.state.epochs.iter().filter(|(key, _)| is_kept(key)));
        }
        self.state.advance(progress.positions);
        self.state.epochs = progress.epochs;
        self.state.lag = progress.lag.filter(|_| self.state.subscriptions.iter().len() > 0);
        self.state.trouble = progress.trouble;
        // Only operators read a session that ends with its connection.
        let is_persistent = self.is_persistent();
        let is_wanted = |part: &Part| is_persistent || !matches!(part, Part::InFlight(_) | Part::Unreleased(..));
        self.saves.tracker.changes(&mut self.state, is_wanted)
    }
}
