//! JetStream's API on the built-in NATS endpoint. A program that is written for nats-server creates streams and
//! consumers here, and needs only another address.
//!
//! A JetStream stream is a stream with one partition, and the sequence of a message is its offset plus one. A consumer
//! that is durable or has acks is the queue `$JS/STREAM/NAME`. Any other consumer lives in the memory of the server
//! where it was created. Publishing is in `liftbridge-nats`, and the exact limits are in `liftbridge-partition`.
//! Clients build key-value buckets and object stores from these calls. Only the console's list of keys
//! knows their layout.
//!
//! | module | its job |
//! |---|---|
//! | `protocol` | the rules of the API, without I/O |
//! | `session` | takes the messages of one client |
//! | `calls` | carries out the calls that have one answer |
//! | `delivery` | sends the messages of consumers, and takes their acks |
//! | `consumers` | finds a consumer by its name, and holds those in memory |
//! | `questions` | asks the leader of a stream, or all servers |
//! | `supervisor` | starts push consumers, and deletes inactive consumers |

mod advisories;
mod api;
mod calls;
mod consumers;
mod delivery;
mod flow_questions;
mod protocol;
mod questions;
mod refusals;
mod service;
mod session;
mod stream_configs;
mod supervisor;

pub use api::JetStream;
