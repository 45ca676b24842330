//! Simulations with virtual time, in one thread, on disks that fail. Each seed gives another run, and thousands of
//! runs are quick.
//!
//! There are five worlds. The first has a single partition: the commit log on a volume that loses writes, tears
//! them, flips bits and refuses operations, with the replication leader that decides what is committed and how
//! publishers are answered. The second, `cluster`, has whole servers and a network between them. The third,
//! `cluster::federation`, has clusters with links between them. The last two are clusters with the clients of
//! MQTT and of JetStream. All run the code that servers run. The rules that must hold are in `checkers`, each in its
//! own file.
//!
//! A run depends only on its seed. To repeat a failure, run `cargo xtask sim --world W --seed N --steps M`.

pub mod checkers;

mod action;
mod cluster;
mod model;
mod partition;
mod read_back;
mod rot;
mod run;
mod summary;
mod trace;
mod world;

pub use cluster::{
    ClusterFault, JetStreamFault, MqttFault, RemovalFault, TableFault, run_cluster, run_federation, run_jetstream,
    run_mqtt, run_removals, run_tables,
};
pub use run::{Failure, WorldKind, run};
pub use summary::{ACKED, REUSED_FILES, Summary};
