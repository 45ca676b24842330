//! Version 2 of `__mqtt`: a session has a head and many small parts, so that a save writes only what has changed.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_coordinator::{Millis, Slot};
use liftbridge_types::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};

use super::{Attempt, InFlight, Partition, Source, Subscription, Unreleased, WholeSession};
use crate::encoding::{DecodeError, Version, encode_as, read_value, read_version};
use crate::filter::Filter;
use crate::message::{RoutedMessage, SessionKey};
use crate::position::stored::{load_positions, store_positions};
use crate::session::{ConnectionId, SessionState};
use crate::subscriptions::{self, SubscriptionOptions, Subscriptions};
use crate::unreleased::{self, AppendAttempt};
use crate::window::{self, DeliveryTerms, Window};

/// The memory of a part besides its texts and lists, with its entries in the maps of its session.
const PART_BYTES: usize = 192;
const POSITION_BYTES: usize = 48;

/// A record of `__mqtt`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionRecord {
    Head(Box<Head>),
    Part(PartRecord),
    /// A record of version 1.
    #[serde(skip)]
    Whole(Box<WholeSession>),
}

/// What changes only when a connection begins or ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub key: SessionKey,
    #[serde(with = "crate::encoding::owner")]
    pub owner: Option<Owner>,
    pub connection: ConnectionId,
    pub replaces: Option<ConnectionId>,
    pub expiry_seconds: u32,
    pub will_delay_seconds: u32,
    pub is_resumed: bool,
    pub disconnected_at: Option<Millis>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRecord {
    /// The key of the head's record. It is shorter than a user and a client id.
    pub head: Slot,
    /// Of the user and the client id. If damage brings an old part back, another session may have that key by then.
    pub checksum: u32,
    pub part: Part,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    InFlight(InFlight),
    Unreleased(u16, Unreleased),
    Position {
        partition: Partition,
        offset: Option<u64>,
        epoch: Option<u64>,
    },
    Subscription(Subscription),
    Counters {
        last_packet_id: u16,
        missed: u64,
        lag: Option<u64>,
        is_from_backup: bool,
    },
    Trouble(String),
    /// These two count only while the head has the connection with this number.
    Will {
        connection: u64,
        message: Box<RoutedMessage>,
    },
    LastSave {
        connection: u64,
        sequence: u64,
    },
}

/// Names a part within its session.
///
/// A large save takes several batches, and a crash can come between them. So parts are written in this order, and
/// removed in the opposite one: a position never passes a message that is not stored as in flight, and a filter never
/// lacks its positions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PartKey {
    InFlight(u16),
    Unreleased(u16),
    Position(Partition),
    Subscription(Filter),
    Counters,
    Trouble,
    Will,
    LastSave,
}

impl SessionRecord {
    /// Reads a record of any version.
    ///
    /// # Errors
    /// What is wrong with the bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        match read_version(bytes)? {
            (Version::First, value) => read_value(value).map(Self::Whole),
            (Version::Second, value) => read_value(value),
        }
    }

    /// Its bytes, in the oldest version that can hold it.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Whole(session) => encode_as(Version::First, session),
            _ => encode_as(Version::Second, self),
        }
    }
}

impl Part {
    pub fn key(&self) -> PartKey {
        match self {
            Self::InFlight(message) => PartKey::InFlight(message.packet_id),
            Self::Unreleased(packet_id, _) => PartKey::Unreleased(*packet_id),
            Self::Position { partition, .. } => PartKey::Position(*partition),
            Self::Subscription(subscription) => PartKey::Subscription(subscription.filter.clone()),
            Self::Counters { .. } => PartKey::Counters,
            Self::Trouble(_) => PartKey::Trouble,
            Self::Will { .. } => PartKey::Will,
            Self::LastSave { .. } => PartKey::LastSave,
        }
    }

    /// About the memory that it takes in the table.
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::InFlight(InFlight { source, subscription_ids, .. }) => {
                let topic_bytes = if let Some(Source::Retained(topic)) = source { topic.len() } else { 0 };
                PART_BYTES + size_of_val(&subscription_ids[..]) + topic_bytes
            }
            Self::Subscription(Subscription { filter, starts, .. }) => {
                PART_BYTES + filter.as_str().len() + starts.len() * POSITION_BYTES
            }
            Self::Unreleased(..) | Self::Position { .. } => PART_BYTES,
            Self::Will { message, .. } => message.message.memory_bytes(),
            // The fixed size of a session covers these.
            Self::Counters { .. } | Self::Trouble(_) | Self::LastSave { .. } => 0,
        }
    }
}

pub(crate) fn checksum_of(key: &SessionKey) -> u32 {
    crc32fast::hash(&crate::encode(key))
}

pub(crate) fn subscription_part(filter: &Filter, subscription: &subscriptions::Subscription) -> Part {
    let SubscriptionOptions { qos, no_local, retain_as_published, id } = subscription.options;
    Part::Subscription(Subscription {
        filter: filter.clone(),
        qos,
        no_local,
        retain_as_published,
        id,
        starts: store_positions(&subscription.starts),
        retained_after: subscription.retained_after.clone(),
    })
}

/// A state without anything to remember has no parts, so an idle client costs only its head.
pub(crate) fn parts_besides_subscriptions(state: &SessionState) -> Vec<Part> {
    let mut parts = Vec::from_iter(state.window.messages().map(|message| Part::InFlight(message.into())));
    parts.extend(state.unreleased.messages().map(|(packet_id, message)| Part::Unreleased(packet_id, message.into())));
    let without_position = state.epochs.keys().filter(|key| !state.positions.contains_key(key));
    for key in state.positions.keys().chain(without_position) {
        parts.push(Part::Position {
            partition: (*key).into(),
            offset: state.positions.get(key).copied().map(Offset::get),
            epoch: state.epochs.get(key).copied().map(LeaderEpoch::get),
        });
    }
    let SessionState { missed, lag, is_from_backup, .. } = *state;
    let last_packet_id = state.window.last_id();
    if last_packet_id != 0 || missed != 0 || lag.is_some() || is_from_backup {
        parts.push(Part::Counters { last_packet_id, missed, lag, is_from_backup });
    }
    parts.extend(state.trouble.clone().map(Part::Trouble));
    parts
}

pub(crate) fn parts_of(state: &SessionState) -> Vec<Part> {
    let mut parts = parts_besides_subscriptions(state);
    parts.extend(state.subscriptions.iter().map(|(filter, subscription)| subscription_part(filter, subscription)));
    parts
}

pub(crate) fn state_of<'a>(parts: impl IntoIterator<Item = &'a Part>) -> SessionState {
    let mut state = SessionState::default();
    let mut subscriptions = BTreeMap::new();
    let mut in_flight = Vec::new();
    let mut last_id = 0;
    for part in parts {
        match part {
            Part::InFlight(message) => in_flight.push(message.into()),
            Part::Unreleased(packet_id, message) => state.unreleased.insert(*packet_id, message.into()),
            Part::Position { partition, offset, epoch } => {
                state.positions.extend(offset.map(|offset| ((*partition).into(), Offset::new(offset))));
                state.epochs.extend(epoch.map(|epoch| ((*partition).into(), LeaderEpoch::new(epoch))));
            }
            Part::Subscription(stored) => _ = subscriptions.insert(stored.filter.clone(), stored.into()),
            Part::Counters { last_packet_id, missed, lag, is_from_backup } => {
                last_id = *last_packet_id;
                state.missed = *missed;
                state.lag = *lag;
                state.is_from_backup = *is_from_backup;
            }
            Part::Trouble(text) => state.trouble = Some(text.clone()),
            Part::Will { .. } | Part::LastSave { .. } => {}
        }
    }
    state.subscriptions = Subscriptions::stored(subscriptions);
    state.window = Window::stored(in_flight, last_id);
    state
}

impl From<&Subscription> for subscriptions::Subscription {
    fn from(stored: &Subscription) -> Self {
        let Subscription { qos, no_local, retain_as_published, id, .. } = *stored;
        Self {
            options: SubscriptionOptions { qos, no_local, retain_as_published, id },
            starts: load_positions(&stored.starts),
            retained_after: stored.retained_after.clone(),
        }
    }
}

impl From<&window::InFlight> for InFlight {
    fn from(message: &window::InFlight) -> Self {
        let source = message.source.as_ref().map(|source| match source {
            window::Source::Log(place) => Source::Log((*place).into()),
            window::Source::Retained(topic) => Source::Retained(topic.clone()),
            window::Source::Shared => Source::Shared,
        });
        let DeliveryTerms { qos, retain, subscription_ids } = message.terms.clone();
        Self { packet_id: message.packet_id, source, qos, retain, subscription_ids }
    }
}

impl From<&InFlight> for window::InFlight {
    fn from(stored: &InFlight) -> Self {
        let InFlight { packet_id, source, qos, retain, subscription_ids } = stored.clone();
        let source = source.map(|source| match source {
            Source::Log(place) => window::Source::Log(place.into()),
            Source::Retained(topic) => window::Source::Retained(topic),
            Source::Shared => window::Source::Shared,
        });
        Self { packet_id, source, terms: DeliveryTerms { qos, retain, subscription_ids } }
    }
}

impl From<&unreleased::Received> for Unreleased {
    fn from(message: &unreleased::Received) -> Self {
        let attempt = message.attempt.as_ref().map(|attempt| Attempt {
            message_id: attempt.message_id.clone(),
            partition: attempt.partition.map(Partition::from),
        });
        Self { checksum: message.checksum, attempt }
    }
}

impl From<&Unreleased> for unreleased::Received {
    fn from(stored: &Unreleased) -> Self {
        let attempt = stored.attempt.as_ref().map(|attempt| {
            let partition = attempt.partition.map(Into::into);
            Box::new(AppendAttempt { message_id: attempt.message_id.clone(), partition })
        });
        Self { checksum: stored.checksum, attempt }
    }
}
