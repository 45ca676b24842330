//! The server as its users meet it: real processes, the public API, the command line, real faults.

#![allow(clippy::unwrap_used, reason = "a helper of tests may fail as loudly as a test")]

mod access;
mod administration;
mod api;
mod batches;
mod cluster;
mod crash;
mod demo;
mod encryption;
mod exactly_once;
mod fixtures;
mod group_commands;
mod housekeeping;
mod http;
mod jetstream;
mod links;
mod log_tools;
mod misbehaving;
mod mqtt;
mod nats;
mod nats_endpoint;
mod one_program;
mod process;
mod queues;
mod reading_batches;
mod release_fixture;
mod rust_client;
mod schemas;
mod teams;
mod times;
mod transactions;
mod weather;
mod weather_group;
