//! Shared code of the system tests: real server processes, a client of the raw API and the weather data. It starts
//! servers, sends them data, damages them and reads them back. The assertions about single rules are in the tests.

pub mod admin;
pub mod api;
pub mod clock;
pub mod cluster;
pub mod cluster_test;
pub mod damage;
pub mod disks;
pub mod kafka;
pub mod misbehaving;
mod mqtt;
pub mod nats;
pub mod server;
pub mod weather;
