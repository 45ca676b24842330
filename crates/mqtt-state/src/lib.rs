//! What the servers know about MQTT, without packets, clocks or sockets. `docs/mqtt.md` is the manual.
//!
//! An MQTT message is a message of a stream, and its topic is the key. A session has no copies of messages: it has
//! topic filters, and a position in each partition that they can match.
//!
//! | module | job |
//! |---|---|
//! | `topic`, `filter` | which topics and filters are valid, what matches, and their subjects |
//! | `topic_streams` | which stream has a topic |
//! | `message`, `position` | a message with its properties, its form in a stream, and where it is stored |
//! | `session`, `subscriptions`, `window`, `unreleased` | the state of one session, as its connection has it |
//! | `changes` | what a save has to write |
//! | `sessions`, `retained` | the machines of `__mqtt` and `__mqtt_retained` |
//! | `calls` | what a server asks these machines |
//! | `stored`, `table`, `encoding` | their records |

mod calls;
mod changes;
mod encoding;
mod filter;
mod message;
mod position;
mod retained;
mod session;
mod sessions;
pub mod stored;
mod subscriptions;
mod table;
mod topic;
mod topic_streams;
mod unreleased;
mod window;

pub use calls::{
    Candidate, CandidateReport, CloseSession, Eviction, Fate, MqttAnswer, MqttCall, MqttError, OpenSession,
    ReadRetained, RetainedPage, RetainedRequest, SessionList, SessionRequest, SessionSummary, WillChoice,
};
pub use changes::{ChangeTracker, SessionChanges};
pub use encoding::{DecodeError, decode, encode, encoded_len};
pub use filter::{Filter, for_each_match};
pub use message::{Properties, Qos, RoutedMessage, SessionKey, TopicMessage};
pub use position::{EpochOffset, Epochs, PartitionKey, PartitionOffset, Positions};
pub use retained::{CandidateId, Finding, ReadTurn, Retained, Search, SearchedCandidate};
pub use session::{ConnectionId, ServerRun, SessionState};
pub use sessions::{DueWill, SessionEntry, SessionFormat, Sessions};
pub use subscriptions::{Overlaps, Subscription, SubscriptionOptions, Subscriptions};
pub use topic::{InvalidTopic, is_valid_text, subject_of};
pub use topic_streams::TopicStreams;
pub use unreleased::{AppendAttempt, Arrival, Unreleased};
pub use window::{DeliveryTerms, InFlight, PacketId, Source, Window};
