//! How a partition gets its turn: events queue in its mailbox, and a worker carries out all of them in one turn.

mod activity;
mod durability;
mod duties;
mod event;
mod fair_queue;
mod file_turn;
mod hand_over;
mod journal_commit;
mod log_job;
mod mailbox;
mod task;
mod upkeep;
mod workers;

pub(crate) use activity::{ActivePartitions, Activity};
pub use event::PeerEvent;
pub(crate) use event::{Command, Event};
pub use hand_over::hand_over_together;
pub(crate) use hand_over::queue_turn;
pub(crate) use journal_commit::JournalCommit;
pub(crate) use log_job::{LogJob, Scratch};
pub(crate) use mailbox::{Lingering, Mailbox, Wake};
pub(crate) use task::Turn;
pub(crate) use upkeep::{Duty, OnDuty, Upkeep};
pub(crate) use workers::{Abandoned, AfterTurn, Job, Workers};
