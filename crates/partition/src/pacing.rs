//! Paces all background work on the disk, so that the journal's syncs stay quick. Publishers wait for those.
//!
//! The work is done in *steps*, such as the sync or removal of one file. `timetable` decides when a step may begin, and
//! `pacer` makes the threads wait until then. docs/internals/journal.md has the rules.

mod pacer;
mod timetable;

pub(crate) use pacer::{Deadline, Pacer, Step};
pub(crate) use timetable::Effort;
