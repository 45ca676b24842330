//! What links decide. Nothing here reads a clock, a log or a socket.

pub(crate) mod conflicts;
pub(crate) mod credit;
pub(crate) mod gaps;
pub(crate) mod marks;
pub(crate) mod objections;
pub(crate) mod positions;
pub(crate) mod queues;
pub(crate) mod roles;
pub(crate) mod settings;
