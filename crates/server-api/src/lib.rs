//! The Liftbridge API over gRPC, and this project's own gRPC services.
//!
//! This crate converts between wire and domain types. It passes requests through the gate to the broker, and returns
//! the broker's answers.
//!
//! # Invariants
//!
//! - Protobuf stops in `grpc/convert.rs`, in `grpc/append.rs` and `grpc/read.rs`, whose batches need no conversion, and
//!   in `message.rs` and `answer.rs` of `grpc/publish_async`, which read and write it without the generated types.
//! - `grpc/socket` joins small frames that arrive together, and gathers writes. It changes no byte of a call.
//! - FlatBuffers stop in `grpc/flatbuffers`. It is only another codec in front of the same handlers, chosen by the
//!   content type.

mod alternate_addresses;
mod grpc;
mod metrics;
mod server;

pub use alternate_addresses::AlternateAddresses;
pub use grpc::activity_event;
pub use liftbridge_links::LinksConfig;
pub use metrics::describe_metrics;
pub use server::{Server, ServerConfig};
