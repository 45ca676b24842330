//! Rule: a log that was just opened has all durable records and none that were never written, and reports its
//! damage.

use liftbridge_commitlog::{CommitLog, RecoveryReport};
use liftbridge_types::Offset;

use super::Verdict;
use crate::model::Model;
use crate::read_back::ReadBack;

/// How the last run of the log ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The log was parked.
    Clean,
    /// The process was killed. The machine kept running, and its disk did not fail.
    Killed,
    /// The power or the disk failed.
    Failed,
}

/// Compares a log that was just opened with the model of its contents before.
pub(crate) fn check_recovered(
    model: &Model,
    log: &CommitLog,
    report: &RecoveryReport,
    found: &ReadBack,
    stop: Stop,
) -> Verdict {
    let (start, end) = (log.log_start(), log.log_end());
    if end < model.durable_end {
        return Err(format!("the log ends at {end}, durable was what lies before {}", model.durable_end));
    }
    if start != model.start {
        return Err(format!("the log starts at {start}, it started at {}", model.start));
    }
    if stop == Stop::Killed && end < model.end {
        return Err(format!("a kill at {} took what was written: the log ends at {end}", model.end));
    }
    if stop == Stop::Clean && (report.bytes_cut > 0 || end != model.end) {
        return Err(format!("after a clean stop at {} the log ends at {end} with {report:?}", model.end));
    }
    for seen in &found.seen {
        let kept = model.get(seen.offset).is_some_and(|kept| kept.value == seen.value && kept.time == seen.time);
        let after_durable = seen.offset >= model.durable_end && model.is_phantom(seen);
        if !kept && !after_durable {
            return Err(format!("offset {} holds what was never written there", seen.offset));
        }
    }
    check_all_told(model, start..end, found)
}

/// Checks that every offset was read, was reported as damaged, or was removed by compaction. Only records that were
/// damaged on purpose may be reported.
fn check_all_told(model: &Model, offsets: std::ops::Range<Offset>, found: &ReadBack) -> Verdict {
    let mut next = offsets.start;
    let mut seen = found.seen.iter().peekable();
    let mut damaged = found.damaged.iter().peekable();
    while next < offsets.end {
        let is_damaged = damaged.peek().is_some_and(|range| range.contains(&next));
        let is_replaced = model.replaced(next).is_some() && !is_damaged;
        if seen.next_if(|seen| seen.offset == next).is_some() || is_replaced {
            next = next.next();
        } else if let Some(range) = damaged.next_if(|range| range.contains(&next)) {
            while next < range.end.min(offsets.end) {
                if !model.may_be_damaged(next) {
                    return Err(format!("offset {next} is reported as damaged in {range:?}, and is not"));
                }
                next = next.next();
            }
        } else {
            return Err(format!("offset {next} of an opened log is neither read nor reported as damaged"));
        }
    }
    Ok(())
}
