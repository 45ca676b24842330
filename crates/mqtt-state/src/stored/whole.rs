//! Version 1 of `__mqtt`: a session is one record. Servers write it until their cluster has feature level 25.

use std::collections::BTreeMap;

use liftbridge_coordinator::Millis;
use serde::{Deserialize, Serialize};

use super::{InFlight, Part, Partition, Subscription, Unreleased, parts_of, state_of};
use crate::calls::OpenSession;
use crate::session::SessionState;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeSession {
    pub opened: OpenSession,
    pub state: WholeState,
    pub is_resumed: bool,
    pub sequence: u64,
    pub disconnected_at: Option<Millis>,
}

/// The answer to a CONNECT has this form too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeState {
    subscriptions: Vec<Subscription>,
    positions: BTreeMap<Partition, u64>,
    epochs: BTreeMap<Partition, u64>,
    is_from_backup: bool,
    /// The oldest is first.
    in_flight: Vec<InFlight>,
    last_packet_id: u16,
    unreleased: BTreeMap<u16, Unreleased>,
    missed: u64,
    lag: Option<u64>,
    trouble: Option<String>,
}

impl From<SessionState> for WholeState {
    fn from(state: SessionState) -> Self {
        let mut whole = Self::default();
        for part in parts_of(&state) {
            match part {
                Part::InFlight(message) => whole.in_flight.push(message),
                Part::Unreleased(packet_id, message) => _ = whole.unreleased.insert(packet_id, message),
                Part::Position { partition, offset, epoch } => {
                    whole.positions.extend(offset.map(|offset| (partition, offset)));
                    whole.epochs.extend(epoch.map(|epoch| (partition, epoch)));
                }
                Part::Subscription(subscription) => whole.subscriptions.push(subscription),
                Part::Counters { last_packet_id, missed, lag, is_from_backup } => {
                    whole = Self { last_packet_id, missed, lag, is_from_backup, ..whole };
                }
                Part::Trouble(text) => whole.trouble = Some(text),
                Part::Will { .. } | Part::LastSave { .. } => {}
            }
        }
        whole
    }
}

impl From<WholeState> for SessionState {
    fn from(whole: WholeState) -> Self {
        let WholeState { last_packet_id, missed, lag, is_from_backup, .. } = whole;
        let mut parts = vec![Part::Counters { last_packet_id, missed, lag, is_from_backup }];
        parts.extend(whole.subscriptions.into_iter().map(Part::Subscription));
        for (partition, offset) in whole.positions {
            parts.push(Part::Position { partition, offset: Some(offset), epoch: None });
        }
        for (partition, epoch) in whole.epochs {
            parts.push(Part::Position { partition, offset: None, epoch: Some(epoch) });
        }
        parts.extend(whole.in_flight.into_iter().map(Part::InFlight));
        parts.extend(whole.unreleased.into_iter().map(|(packet_id, message)| Part::Unreleased(packet_id, message)));
        parts.extend(whole.trouble.map(Part::Trouble));
        state_of(&parts)
    }
}
