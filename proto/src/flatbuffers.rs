//! The messages of five calls as FlatBuffers. The schema is `liftbridge/v1/messages.fbs`.
//!
//! [`encode`] and [`decode`] work on the types that are generated from the `.proto` files. They are written by hand,
//! because the code that `flatc` generates for Rust is unsafe and cannot share the received buffer.
//! `tests/flatbuffers.rs` holds them against the schema and against Google's library.

mod codec;
mod read;
mod tables;
mod write;

pub use codec::FlatCodec;
pub use read::{Decode, Malformed, TABLES_MAX, Table, decode};
pub use write::{Encode, EncodeList, Field, encode};

/// The content type of a call whose messages are FlatBuffers.
pub const CONTENT_TYPE: &str = "application/grpc+flatbuffers";
