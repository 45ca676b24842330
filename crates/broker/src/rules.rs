//! What a server decides as a member of its cluster: how long it may lead, when it proposes again, and which work a
//! committed change means. These rules use no clock, task or file.

pub(crate) mod clocks;
mod committed_changes;
mod disk_speed;
mod flapping;
mod healing;
pub(crate) mod kept_copies;
mod proposing;
mod registering;
mod returning;
mod session;
pub(crate) mod tombstones;

pub(crate) use committed_changes::{AllStreams, CommittedChanges, Work};
pub(crate) use disk_speed::{CHECKS_PER_TIMEOUT, DiskCheck, DiskHistory};
pub(crate) use flapping::Outages;
pub(crate) use healing::{DuePlan, Healing};
pub(crate) use proposing::{AfterAttempt, Attempts, Proposer, no_controller, proposer};
pub(crate) use registering::{Registration, RegistrationStep};
pub(crate) use returning::Handovers;
pub(crate) use session::{REMOVED, Session, SessionChange};
