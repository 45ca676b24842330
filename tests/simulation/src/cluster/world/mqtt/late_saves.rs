//! Repeats the last save of a connection when another one has taken its session over, as a slow network could.

use std::collections::BTreeMap;

use liftbridge_broker::calls::Call;
use liftbridge_mqtt_state::stored::Part;
use liftbridge_mqtt_state::{ConnectionId, MqttCall, SessionKey, SessionRequest};

use super::World;
use crate::cluster::checkers::mqtt::LATE_SAVE_MARK;
use crate::cluster::mqtt::MqttFault;
use crate::cluster::words::Packet;

/// No process waits for the answer to a call with this number.
const UNAWAITED_CALL: u64 = 0;

/// The last save that each connection has sent to another server.
pub(super) type LateSaves = BTreeMap<ConnectionId, SentSave>;

#[derive(Debug)]
pub(super) struct SentSave {
    from: u64,
    to: u64,
    request: Box<SessionRequest>,
}

impl World {
    pub(in crate::cluster::world) fn note_mqtt_save(&mut self, from: u64, to: u64, packet: &Packet) {
        if let Packet::Call(_, Call::Mqtt(MqttCall::Sessions(_, request))) = packet
            && let SessionRequest::Save { connection, .. } | SessionRequest::SaveChanges { connection, .. } = &**request
        {
            self.fleet.late_saves.insert(connection.clone(), SentSave { from, to, request: request.clone() });
        }
    }

    pub(super) fn repeat_replaced_save(
        &mut self,
        key: &SessionKey,
        holder: &ConnectionId,
        replaced: Option<&ConnectionId>,
    ) {
        let save = replaced.and_then(|replaced| self.fleet.late_saves.remove(replaced));
        let Some(SentSave { from, to, mut request }) = save else { return };
        let writer = match &mut *request {
            SessionRequest::Save { connection, state, .. } => {
                state.trouble = Some(format!("{LATE_SAVE_MARK}{connection}"));
                connection
            }
            SessionRequest::SaveChanges { connection, changes, .. } => {
                changes.written.push(Part::Trouble(format!("{LATE_SAVE_MARK}{connection}")));
                connection
            }
            _ => return,
        };
        if self.fleet.fault == Some(MqttFault::UnfencedSave) {
            writer.clone_from(holder);
        }
        self.count("MQTT saves after a takeover");
        let call = Call::Mqtt(MqttCall::Sessions(key.partition(), request));
        self.network.send(self.now, from, to, Packet::Call(UNAWAITED_CALL, call), &mut self.dice);
    }
}
