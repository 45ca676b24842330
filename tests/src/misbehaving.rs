//! Clients that misbehave at the listeners of a server, and a user who behaves well beside them. A system test and a
//! benchmark share them.
//!
//! | module | job |
//! |---|---|
//! | `table` | the ways to misbehave |
//! | `script`, `requests` | what the clients of one row send at one listener |
//! | `crowd`, `http2` | sends that on raw sockets |
//! | `user` | publishes and reads at every listener |
//! | `site`, `schemas`, `jetstream`, `tables` | the streams, users, rules, schemas and tables of the servers |
//! | `listeners`, `kafka`, `mqtt` | connections and logins |

mod crowd;
mod http2;
mod jetstream;
mod kafka;
mod listeners;
mod mqtt;
mod requests;
mod schemas;
mod script;
mod site;
mod table;
mod tables;
mod user;

pub use crowd::Crowd;
pub use kafka::KafkaLink;
pub use listeners::{Listeners, Login, Protocol};
pub use script::Scale;
pub use site::{Mode, Role, Site, with_all_listeners};
pub use table::{ROWS, Row, Tier, Work};
pub use tables::with_store;
pub use user::{HttpLink, LARGER_BYTES, SMALL_BYTES, User};

/// The reason why a request failed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
