//! What a server decides as a member of its cluster: how long it may lead, when it proposes again, and which work a
//! committed change means. These rules use no clock, task or file. The tasks of a server and the simulation of a
//! whole cluster both follow them.

mod committed_changes;
mod proposing;
mod registering;
mod session;

pub use committed_changes::{AllStreams, CommittedChanges, Work};
pub(crate) use proposing::no_controller;
pub use proposing::{AfterAttempt, Attempts, Proposer, proposer};
pub use registering::{Registration, RegistrationStep};
pub(crate) use session::REMOVED;
pub use session::{Session, SessionChange};
