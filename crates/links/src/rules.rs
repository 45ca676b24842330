//! What links decide. Nothing here reads a clock, a log or a socket.

pub(crate) mod applications;
pub(crate) mod backlogs;
pub(crate) mod conflicts;
pub(crate) mod credit;
pub(crate) mod gaps;
pub(crate) mod marks;
pub(crate) mod names;
pub(crate) mod objections;
pub(crate) mod origins;
pub(crate) mod outputs;
pub(crate) mod positions;
pub(crate) mod queues;
pub(crate) mod roles;
#[cfg(test)]
mod scripts;
pub(crate) mod settings;
pub(crate) mod switches;
