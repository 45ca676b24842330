//! What MQTT needs of the cluster. `liftbridge-mqtt-state` decides, and `liftbridge-mqtt` has the connections.
//!
//! | file | job |
//! |---|---|
//! | `tables` | creates `__mqtt` and `__mqtt_retained`, and brings calls to their leaders |
//! | `sessions` | opens, saves and closes the session of a connection |
//! | `topics` | finds the streams of topics |
//! | `log_ends` | asks a leader where its log ends |
//! | `retaining`, `searching` | store and read retained messages, and look for them in the logs after a crash |
//! | `shares` | creates and deletes the queues of shared subscriptions |
//! | `upkeep` | publishes wills, and finds connections that have ended unnoticed |
//! | `operating` | what operators ask |

mod log_ends;
mod operating;
mod retaining;
mod searching;
mod sessions;
mod shares;
mod tables;
mod topics;
mod upkeep;

pub use log_ends::LogEnds;
pub use operating::KickMqttSession;
pub use sessions::{HeldSession, OpenedSession, SessionSave};
pub use topics::{MessageSource, TopicError, TopicStream};
pub(crate) use upkeep::maintain_sessions;
