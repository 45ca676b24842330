//! What one server asks another about MQTT. The server of the client has checked its rights. Each call can be repeated.
//!
//! Servers of different releases exchange these types, so their fields never change, and new variants go to the end.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Owner;
use liftbridge_errors::classes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::changes::SessionChanges;
use crate::filter::Filter;
use crate::message::{RoutedMessage, SessionKey};
use crate::position::{EpochOffset, PartitionKey, PartitionOffset, Positions};
use crate::session::{ConnectionId, ServerRun, SessionState};

/// The most sessions of a list.
pub(crate) const LISTED_MAX: usize = 1000;

/// Any call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MqttCall {
    /// For the leader of this partition of `__mqtt`.
    Sessions(u32, Box<SessionRequest>),
    /// For the leader of `__mqtt_retained`.
    Retained(Box<RetainedRequest>),
    /// Sets a retained message below feature level 25. The same leader stores it only if this connection may still
    /// publish. Otherwise a call that was delayed could replace a value of the client's next connection.
    Retain(ConnectionId, Box<RoutedMessage>),
    /// For the server of a connection. It answers `Done` when the connection has saved its session, or `Held` if that
    /// takes longer.
    Evict(ConnectionId, Eviction),
}

/// Why a connection has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Eviction {
    /// Another connection has the same user and client id.
    TakenOver,
    /// An operator has ended the session.
    Kicked,
    /// The cluster counts the session as disconnected, or may do so.
    CutOff,
}

/// A request to [`Sessions`](crate::Sessions).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SessionRequest {
    /// Gives a session to a connection. The answer is `Opened` or `Held`.
    Open(OpenSession),
    /// Replaces the state of a connection's session, below feature level 25.
    Save {
        /// The connection.
        connection: ConnectionId,
        /// It grows with each save of the connection, so that a late one cannot undo a newer one.
        sequence: u64,
        /// The state.
        state: SessionState,
    },
    /// Fails if the session has a later connection, or if this one has ended and owes no will.
    MayPublish(SessionKey, ConnectionId),
    /// Ends a connection, below feature level 25.
    Close(CloseSession<SessionState>),
    /// Asks which connections of a server hold a session. The answer is `Connections`.
    ConnectionsOf(ServerRun),
    /// These connections have ended without a `Close`.
    Abandon(Vec<ConnectionId>),
    /// Ends a session. The answer is `Held` if it had a connection.
    Kick(SessionKey),
    /// Lists the sessions whose user or client id contains this text. The answer is `Sessions`.
    List(String),
    /// Asks which shared subscriptions have a member. The answer is `Filters`.
    SharedFilters,
    /// Adds a session from a backup. One that exists gets only the positions that it lacks.
    Restore(OpenSession, SessionState),
    /// Changes some parts of a connection's session.
    SaveChanges {
        /// The connection.
        connection: ConnectionId,
        /// See `Save`.
        sequence: u64,
        /// The changes since the last save that is known to be committed.
        changes: SessionChanges,
    },
    /// Ends a connection.
    CloseWithChanges(CloseSession<SessionChanges>),
}

/// What a CONNECT asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    /// The session.
    pub key: SessionKey,
    /// Whose share of memory it takes.
    #[serde(with = "crate::encoding::owner")]
    pub owner: Option<Owner>,
    /// The new connection.
    pub connection: ConnectionId,
    /// An earlier connection that has had its time to close.
    pub replaces: Option<ConnectionId>,
    /// Whether an earlier session ends.
    pub clean_start: bool,
    /// For how long the session outlives the connection.
    pub expiry_seconds: u32,
    /// The message for the case that the connection breaks.
    pub will: Option<Box<RoutedMessage>>,
    /// How long the will waits for the client to return.
    pub will_delay_seconds: u32,
}

/// The end of a connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CloseSession<S> {
    /// The connection.
    pub connection: ConnectionId,
    /// The last save of its session.
    pub save: S,
    /// A DISCONNECT can change this.
    pub expiry_seconds: u32,
    /// What becomes of the will.
    pub will: WillChoice,
}

/// What becomes of a will when its connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillChoice {
    /// It is published after its delay.
    Publish,
    /// The client has disconnected normally, or was never connected.
    Discard,
}

/// A request to [`Retained`](crate::Retained).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RetainedRequest {
    /// Replaces the retained message of a topic, below feature level 25. An empty payload deletes it.
    Put(RoutedMessage),
    /// Adds a message from a backup, unless its topic has one.
    Restore(RoutedMessage),
    /// Reads the newest values, below feature level 25. The answer is `Retained`.
    Read {
        /// The wanted topics.
        filter: Filter,
        /// Only topics that sort after this one.
        after: String,
    },
    /// The answer is `Refused`.
    Report(CandidateReport),
    /// The answer is `Retained`.
    ReadAt(ReadRetained),
}

/// What a server tells the table about the retained messages of its clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CandidateReport {
    /// The server.
    pub server: ServerRun,
    /// What has become of earlier candidates, by their numbers.
    pub fates: Vec<(u64, Fate)>,
    /// The messages that it is about to append.
    pub candidates: Vec<Candidate>,
}

/// A message with the retain flag that is not appended yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Candidate {
    /// Its number on its server.
    pub number: u64,
    /// The message.
    pub routed: RoutedMessage,
    /// The partition that will get it.
    pub partition: PartitionKey,
    /// Its offset will not be lower than this.
    pub log_end: EpochOffset,
}

/// What has become of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// It is committed here.
    Stored(PartitionOffset),
    /// It will never be in the log.
    NotStored,
    /// Only the log can tell.
    Unknown,
}

/// Asks for the retained messages as they were at the positions of a subscriber, which gets all later ones from the
/// streams.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadRetained {
    /// The wanted topics.
    pub filter: Filter,
    /// Only topics that sort after this one.
    pub after: String,
    /// The positions.
    pub positions: BTreeMap<PartitionKey, EpochOffset>,
}

/// The answer to a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MqttAnswer {
    /// The change is committed.
    Done,
    /// The connection has the session, with this state if it is not new.
    Opened(Option<Box<SessionState>>),
    /// This connection has to be evicted.
    Held(ConnectionId),
    /// The numbers of connections.
    Connections(BTreeSet<u64>),
    /// Sessions for an operator.
    Sessions(SessionList),
    /// Shared subscriptions.
    Filters(BTreeSet<Filter>),
    /// Retained messages.
    Retained(RetainedPage),
    /// The candidates for which the table has no room, by their numbers. It has taken the others.
    Refused(BTreeMap<u64, MqttError>),
}

/// Some retained messages, by topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedPage {
    /// Each has what is left of its expiry interval.
    pub messages: Vec<RoutedMessage>,
    /// The topic after which the next page begins. `None` on the last page.
    pub continues_after: Option<String>,
}

/// Sessions for an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionList {
    /// The first ones. Those that need attention come first.
    pub sessions: Vec<SessionSummary>,
    /// The number of all that were found.
    pub count: u64,
}

impl SessionList {
    /// Adds the list of another partition.
    pub fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.sessions.extend(other.sessions);
        self.sessions.sort_by_cached_key(|it| (it.trouble.is_none(), it.missed == 0, it.key.clone()));
        self.sessions.truncate(LISTED_MAX);
    }
}

/// One session for an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionSummary {
    /// Its name.
    pub key: SessionKey,
    /// The server of its connection.
    pub server: Option<String>,
    /// Its first filters.
    pub filters: Vec<String>,
    /// The number of all its filters.
    pub filter_count: u64,
    /// Its positions, if it has no connection. Its lag follows from them.
    #[serde(with = "crate::position::stored::positions")]
    pub positions: Positions,
    /// See [`SessionState::lag`].
    pub lag: Option<u64>,
    /// See [`SessionState::missed`].
    pub missed: u64,
    /// `None` while it has a connection.
    pub expires_in_seconds: Option<u64>,
    /// See [`SessionState::trouble`].
    pub trouble: Option<String>,
}

/// Why a call has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum MqttError {
    /// It may succeed later, and may have had its effect.
    #[error("{0}")]
    Unavailable(String),
    /// The connection has lost its session.
    #[error("the session is no longer that of this connection")]
    Fenced,
    /// A table has no room for this user.
    #[error("{0}")]
    Full(String),
    /// An operator has named an unknown session.
    #[error("there is no such session: `mqtt sessions` lists them, and that of a user needs `--of USER`")]
    NotFound,
    /// An operator has to change something first.
    #[error("{0}")]
    Refused(String),
}

classes!(MqttError {
    Self::Unavailable(_) => Unavailable.because("mqtt-unavailable"),
    Self::Fenced => Fenced.because("fenced"),
    Self::Full(_) => Full.because("share-used-up"),
    Self::NotFound => NotFound.because("not-found"),
    Self::Refused(_) => WrongState.because("mqtt-refused"),
});

impl MqttError {
    /// A failure that passes.
    pub fn unavailable(reason: impl ToString) -> Self {
        Self::Unavailable(reason.to_string())
    }
}
