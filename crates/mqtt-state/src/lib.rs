//! What the servers know about MQTT, without packets, clocks or sockets. `docs/mqtt.md` is the manual.
//!
//! An MQTT message is a message of a stream, and its topic is the key. A session has no copies of messages: it has
//! topic filters, and a position in each partition that they can match.
//!
//! | module | job |
//! |---|---|
//! | `topic`, `filter` | which topics and filters are valid, what matches, and their subjects |
//! | `topic_streams` | which stream has a topic |
//! | `message` | a message with its properties, and its form in a stream |
//! | `session`, `window`, `receipts` | the state of one session. Its connection changes it, and saves it as a whole |
//! | `sessions`, `retained` | the machines of `__mqtt` and `__mqtt_retained` |
//! | `calls` | what a server asks these machines |
//! | `table`, `encoding` | their records |

mod calls;
mod encoding;
mod filter;
mod message;
mod receipts;
mod retained;
mod session;
mod sessions;
mod table;
mod topic;
mod topic_streams;
mod window;

pub use calls::{
    CloseSession, Eviction, MqttAnswer, MqttCall, MqttError, OpenSession, RetainedPage, RetainedRequest, SessionList,
    SessionRequest, SessionSummary, WillChoice,
};
pub use encoding::{decode, encode, encoded_len};
pub use filter::Filter;
pub use message::{Properties, Qos, RoutedMessage, SessionKey, TopicMessage};
pub use receipts::{Append, Arrival, Receipts};
pub use retained::Retained;
pub use session::{ConnectionId, Epochs, Positions, ServerRun, SessionState, Subscription, SubscriptionOptions};
pub use sessions::{DueWill, Sessions, StoredSession};
pub use topic::{InvalidTopic, is_valid_text, subject_of};
pub use topic_streams::TopicStreams;
pub use window::{DeliveryTerms, InFlight, LogPlace, PacketId, PartitionKey, Source, Window};
