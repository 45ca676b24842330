//! How a partition gets its turn: events queue in its mailbox, and a worker carries out all of them in one turn.

mod activity;
mod durability;
mod duties;
mod event;
mod mailbox;
mod task;
mod upkeep;
mod workers;

pub(crate) use activity::Activity;
pub use event::PeerEvent;
pub(crate) use event::{Command, Event};
pub(crate) use mailbox::{Lingering, Mailbox, Wake};
pub(crate) use task::Turn;
pub(crate) use upkeep::{Duty, OnDuty, Upkeep};
pub(crate) use workers::{Abandoned, AfterTurn, Job, Workers};
