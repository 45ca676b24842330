//! Kafka's protocol: frames, headers and messages, in both directions. The listener and the bridge use it.
//!
//! Every length is checked against the rest of its frame, and memory is taken only for elements that were read. Record
//! batches are not looked into here: see [`liftbridge_commitlog::kafka`].

mod api;
pub mod consumer_protocol;
mod error_code;
mod field;
mod form;
mod frame;
mod header;
pub mod messages;
mod reader;
mod records;
mod schema;
#[cfg(test)]
mod tests;
mod writer;

pub use api::{Api, Call};
pub use error_code::ErrorCode;
pub use field::{Double, Field, Uuid};
pub use form::Form;
pub use frame::{Frame, read_body, read_length};
pub use header::{RequestHeader, decode_response};
pub use messages::APIS;
pub use reader::{DecodeError, Reader};
pub use records::{COPY_EPOCH, Records};
pub use writer::Writer;
