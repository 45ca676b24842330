//! The Liftbridge API over gRPC, and this project's own gRPC services.
//!
//! This crate converts between wire and domain types. It passes requests through the gate to the broker, and returns
//! the broker's answers.

mod alternate_addresses;
mod grpc;
mod metrics;
mod server;

pub use alternate_addresses::AlternateAddresses;
pub use grpc::activity_event;
pub use liftbridge_links::LinksConfig;
pub use metrics::describe_metrics;
pub use server::{Server, ServerConfig};
