//! A whole cluster with virtual time, in one thread: three to five servers on faulty disks, with a faulty network
//! between them.
//!
//! Each server is a real broker with its gate and Kafka's listener. Only its surroundings are simulated: `tasks` runs
//! it in virtual time, `peers` has its connections in memory, and its volume loses writes, tears them, flips bits and
//! refuses operations.
//!
//! Accidents happen for a number of steps. Then everything is repaired, and the cluster has to recover by itself,
//! without losing anything. The rules that must hold are in [`checkers`], each in its own file.

mod accident;
mod bucket;
mod checkers;
mod consumer;
mod defaults;
mod excuse;
mod fault;
mod federation;
mod files;
mod jetstream;
mod medium;
mod member;
mod mqtt;
mod network;
mod outbox;
mod parcel;
mod peers;
mod process;
mod producer;
mod replica;
mod run;
mod server;
mod settings;
mod tables;
mod tasks;
mod transactor;
mod watched_volume;
mod words;
mod world;

pub use fault::ClusterFault;
pub use jetstream::{JetStreamFault, RemovalFault};
pub use mqtt::MqttFault;
pub use run::{run_cluster, run_federation, run_jetstream, run_mqtt, run_removals, run_tables};
pub use tables::TableFault;
