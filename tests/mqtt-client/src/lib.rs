//! An MQTT 5 client without I/O, for the simulation and the system tests.
//!
//! It shares no code with the server, so a mistake in one codec cannot cancel out the same mistake in the other.
//! [`ClientPacket`] and [`ServerPacket`] are single packets. [`Session`] keeps what a client must remember across its
//! connections.

mod client_packet;
mod message;
mod server_packet;
mod session;

pub use client_packet::{ClientPacket, Connect};
pub use message::{Ack, AckKind, Message, Publish, Qos};
pub use server_packet::{ProtocolError, ServerPacket};
pub use session::{Event, Session};
