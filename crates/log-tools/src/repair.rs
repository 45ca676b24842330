//! Saves what it can of partitions that have no other replica. The log library does the steps:
//!
//! 1. It opens the log as a server would: it cuts a torn tail and creates missing files such as indexes again.
//! 2. It reads every byte and copies damaged parts to separate files. The log then counts those offsets as lost.
//! 3. It closes the log as a server would.

use std::ops::{ControlFlow, Range};
use std::path::Path;

use liftbridge_commitlog::{CommitLog, Damage, LogOptions, LogView, RecoveryReport, Scrubbed, SetAside};
use liftbridge_types::Offset;
use serde::Serialize;

use crate::error::ToolError;
use crate::journal;
use crate::keys::KeySources;
use crate::opening::{is_in_use, rehearse, storage};
use crate::progress::Progress;
use crate::undisturbed::undisturbed;

/// What a repair would do, or has done.
#[derive(Debug, Default, Serialize)]
pub struct Repair {
    /// Whether the repair was done, and not only planned.
    pub written: bool,
    /// Size of a torn tail, whose messages were never acknowledged.
    pub cut_bytes: u64,
    /// Files that were missing or wrong and are created again, such as indexes.
    pub made_anew: Vec<String>,
    /// Offsets whose messages are lost.
    pub set_aside: Vec<LostRange>,
}

/// Offsets whose messages are lost.
#[derive(Debug, Serialize)]
pub struct LostRange {
    /// The first lost offset.
    pub first_offset: u64,
    /// The offset after the last lost one.
    pub next_good_offset: u64,
    /// The file that now contains the damaged bytes. `None` if there are no such bytes, or if nothing was written
    /// yet.
    pub file: Option<String>,
}

/// What [`repair`] would do to the log in `directory`. Changes no file.
pub fn plan_repair(directory: &Path, keys: &KeySources, progress: &dyn Fn(Progress)) -> Result<Repair, ToolError> {
    let plan = || {
        let rehearsal = rehearse(directory)?;
        keys.unlock(directory, &rehearsal)?;
        let report = rehearsal.report();
        let damage = damage(&rehearsal.view(), report, progress)?;
        let set_aside = damage.ranges().iter().map(|offsets| LostRange::new(offsets, None)).collect();
        if is_in_use(directory) {
            // The tail and the derived files are only not written yet.
            return Ok(Repair { set_aside, ..Repair::default() });
        }
        Ok(Repair { written: false, cut_bytes: report.bytes_cut, made_anew: report.rebuilt.clone(), set_aside })
    };
    undisturbed(directory, plan, |plan| plan.set_aside.is_empty())
}

/// Repairs the log in `directory`. The caller holds the [`lock`](crate::lock) of its data directory.
pub fn repair(directory: &Path, keys: &KeySources, progress: &dyn Fn(Progress)) -> Result<Repair, ToolError> {
    // Refuses logs in which opening would destroy data.
    rehearse(directory)?;
    journal::settle(directory)?;
    let options = LogOptions::default();
    let (mut log, report) = CommitLog::open_with_keys(storage(directory)?, options, keys.keys(directory)?)?;
    let mut set_aside = Vec::new();
    for offsets in damage(&log.view(), &report, progress)?.ranges() {
        let mut next = offsets.start;
        while next < offsets.end
            && let Some(SetAside { offsets, file }) = log.set_aside(next)?
        {
            next = offsets.end;
            set_aside.push(LostRange::new(&offsets, file));
        }
    }
    log.park(log.high_watermark())?;
    Ok(Repair { written: true, cut_bytes: report.bytes_cut, made_anew: report.rebuilt, set_aside })
}

/// The records of a log that cannot be read. Reads the whole log to find them.
fn damage(view: &LogView, report: &RecoveryReport, progress: &dyn Fn(Progress)) -> Result<Damage, ToolError> {
    let mut damage: Damage = report.damaged.iter().cloned().collect();
    // Records before the start of the log were removed by retention, or were in files that are lost.
    damage.trim(view.log_start());
    progress(Progress::Total(view.size_bytes()));
    view.scrub(Offset::MAX, |scrubbed| {
        match scrubbed {
            Scrubbed::File | Scrubbed::DamagedKey { .. } => {}
            Scrubbed::Bytes(bytes) => progress(Progress::Read(bytes)),
            Scrubbed::Damaged { offsets, .. } => drop(damage.add(offsets)),
        }
        ControlFlow::Continue(())
    })?;
    Ok(damage)
}

impl LostRange {
    fn new(offsets: &Range<Offset>, file: Option<String>) -> Self {
        Self { first_offset: offsets.start.get(), next_good_offset: offsets.end.get(), file }
    }
}
