//! The rules that must hold, each in its own file. They judge answers and the records that are read.

mod acked;
mod offsets;
mod readers;
mod recovery;
mod watermark;

pub(super) use acked::AckedMessages;
pub(super) use offsets::Offsets;
pub(super) use readers::{check_forward, check_reverse, check_times};
pub(super) use recovery::{Stop, check_recovered};
pub(super) use watermark::Watermark;

/// `Err` = the text of a broken rule.
pub(super) type Verdict = Result<(), String>;
