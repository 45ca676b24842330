//! A small client of Kafka's protocol: one request at a time on each connection.

mod cluster;
mod connection;
mod login;
mod settings;

pub use cluster::Cluster;
pub use settings::{ClientSettings, InvalidSettings};
