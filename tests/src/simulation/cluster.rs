//! A whole cluster with virtual time, in one thread: three to five servers on faulty disks, with a faulty network
//! between them.
//!
//! The simulation runs the code that servers run: the metadata with raft, sessions and the controller, the broker's
//! partitions without their threads, and the commit log on volumes that lose writes, tear them, flip bits and
//! refuse operations. `process` is a model of the broker's async tasks around these parts.
//!
//! Accidents happen for a number of steps. Then everything is repaired, and the cluster has to recover by itself,
//! without losing anything. The rules that must hold are in [`checkers`], each in its own file.

mod accident;
mod checkers;
mod consumer;
mod links;
mod medium;
mod network;
mod outbox;
mod parcel;
mod process;
mod producer;
mod replica;
mod run;
mod server;
mod settings;
mod words;
mod world;

pub use run::run_cluster;
