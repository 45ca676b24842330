//! The listener for MQTT 3.1.1 and 5. `docs/mqtt.md` is the manual, and `docs/internals/mqtt.md` has the design.
//!
//! A publisher's message goes through the gate into a stream, and gets its ack when it is committed. A subscriber reads
//! the streams. Its session, which `liftbridge-mqtt-state` defines, is saved in the cluster.
//!
//! | module | job |
//! |---|---|
//! | `packet` | bytes to packets and back, for both versions |
//! | `refusal` | the reason code for each failure |
//! | `machine` | the protocol of one connection, without I/O |
//! | `input`, `output` | the bytes of one connection, and their memory |
//! | `delivery` | from the streams to the sessions whose filters match |
//! | `share` | a member of a shared subscription |
//! | `connection` | one client, from CONNECT to its end: the I/O around its machine |
//! | `listener` | the socket |
//!
//! # Words
//!
//! | word | meaning |
//! |---|---|
//! | in flight | sent to the client, and without its last ack. The *window* has these messages |
//! | unanswered | published by the client, and without its first ack |
//! | unreleased | published with QoS 2, and without its PUBREL |
//! | position | the offset in a partition before which a session needs nothing that is not in flight |
//! | tail | the one reader of a partition's new messages on a server |
//! | catch up | to read a partition without the tail, after an absence or a stall |
//! | member | a session's share in a shared subscription |
//! | candidate | a retained message that is on its way into its stream |
//!
//! # Invariants
//!
//! - A fault that passes closes the connection. It is never an error in an ack, because clients drop such a message.
//! - A packet that depends on the session, such as SUBACK or any step of QoS 2, leaves only when that is saved.
//! - The state of a session can be saved at every `await`, because another connection can take it over there.
//! - Nothing waits for a subscriber. One that is slow falls behind, and reads the stream by itself.

mod config;
mod connection;
mod context;
mod delivery;
mod input;
mod listener;
mod machine;
mod message;
mod metrics;
mod output;
pub mod packet;
mod refusal;
mod share;

pub use config::{ConnectionConfig, IfRefused, MqttConfig};
pub use liftbridge_listener_core::CurrentTls;
pub use liftbridge_mqtt_state::Overlaps;
pub use listener::{BindError, MqttListener, MqttService};
