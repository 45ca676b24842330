//! Turns the start, stop and direction of a subscription into one range of offsets. Lookups by time go through the
//! trait [`TimeIndex`]; apart from them, nothing here does I/O.

use std::ops::Range;

use liftbridge_commitlog::{LogView, TimeLookupError};
use liftbridge_types::{Offset, Timestamp};

use crate::errors::SubscribeError;
use crate::requests::{StartPosition, StopPosition};

/// The API's value for no stop offset.
const NO_STOP: i64 = -1;

/// A partition's log at the moment a subscription begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogBounds {
    /// The first offset kept.
    pub(crate) log_start: Offset,
    /// The end of the written records.
    pub(crate) log_end: Offset,
    /// The end of the committed records.
    pub(crate) high_watermark: Offset,
    /// The end of what the reader can get now.
    pub(crate) readable_end: Offset,
    /// The end of the newest message. It is before the end of the log only because of transactions.
    pub(crate) newest_end: Offset,
    /// Whether no more records are appended.
    pub(crate) readonly: bool,
}

impl LogBounds {
    fn is_empty(&self) -> bool {
        self.log_start >= self.log_end
    }
}

/// The offsets that a subscription still has to deliver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadRange {
    /// Upward from `next`, up to `end` if there is one.
    Forward {
        /// The next offset to deliver. If there is no record there, delivery goes on with the next one above it.
        next: Offset,
        /// The offset behind the last one to deliver; `None` = delivery goes on as long as records come.
        end: Option<Offset>,
    },
    /// Downward from the record before `end`, to `lowest` or the oldest record kept.
    Reverse {
        /// The offset above the next one to deliver.
        end: Offset,
        /// The last offset to deliver.
        lowest: Offset,
    },
}

impl StartPosition {
    /// Whether it is an offset beyond the end of a log.
    pub(crate) fn is_beyond(self, log_end: Offset) -> bool {
        matches!(self, Self::Offset(offset) if from_wire(offset).is_some_and(|offset| offset > log_end))
    }
}

/// Turns times into offsets.
pub(crate) trait TimeIndex {
    /// Where the first record below `end` is that was stored at or after `time`: one offset, or the damaged range
    /// that may hold it.
    fn first_at_or_after(&self, time: Timestamp, end: Offset) -> Result<Option<Range<Offset>>, TimeLookupError>;
    /// Where the last record below `end` is that was stored at or before `time`: one offset, or the damaged range
    /// that may hold it.
    fn last_at_or_before(&self, time: Timestamp, end: Offset) -> Result<Range<Offset>, TimeLookupError>;
}

/// A log and the present time. Records with a later time were stored while a clock was wrong.
pub(crate) struct LogByClock<'a> {
    pub(crate) view: &'a LogView,
    pub(crate) now: Timestamp,
}

impl TimeIndex for LogByClock<'_> {
    fn first_at_or_after(&self, time: Timestamp, end: Offset) -> Result<Option<Range<Offset>>, TimeLookupError> {
        self.view.first_at_or_after_by_clock(time, end, self.now)
    }

    fn last_at_or_before(&self, time: Timestamp, end: Offset) -> Result<Range<Offset>, TimeLookupError> {
        self.view.last_at_or_before_by_clock(time, end, self.now)
    }
}

/// Turns start, stop and direction into the range to deliver.
///
/// A forward subscription that would begin beyond the committed records begins with the next record that is
/// committed, not at the offset asked for. Clients of the protocol expect that. An offset up to the end of the log
/// is kept, though. A new leader learns only after a while that everything it holds is committed. A subscriber that
/// has read up to there from the earlier leader must not get those records again.
///
/// If a start or stop by time may lie anywhere in a damaged range, the subscription covers the whole range, and the
/// subscriber hears of the damage.
pub(crate) fn resolve(
    start: StartPosition,
    stop: StopPosition,
    reverse: bool,
    bounds: LogBounds,
    times: &impl TimeIndex,
) -> Result<ReadRange, SubscribeError> {
    let asked = start;
    let start = start_offset(start, reverse, bounds, times)?;
    if let StopPosition::Offset(stop) = stop
        && stop < NO_STOP
    {
        return Err(match reverse {
            true => SubscribeError::StopNegative { stop },
            false => SubscribeError::StopBeforeStart { stop, start: to_wire(start) },
        });
    }
    let stop = stop_offset(stop, reverse, bounds, times)?;
    let LogBounds { log_start, log_end, readable_end, .. } = bounds;
    let latest = match asked {
        StartPosition::Offset(_) if start <= log_end => log_end,
        // An open transaction must not bring messages from before that time.
        StartPosition::Timestamp(_) => bounds.high_watermark,
        _ => readable_end,
    };
    if let Some(stop) = stop {
        let (stop_wire, start_wire) = (to_wire(stop), to_wire(start));
        if reverse && stop > start {
            return Err(SubscribeError::StopAfterStart { stop: stop_wire, start: start_wire });
        }
        if !reverse && stop < start {
            return Err(SubscribeError::StopBeforeStart { stop: stop_wire, start: start_wire });
        }
    }
    if reverse {
        let lowest = stop.unwrap_or(log_start).max(log_start);
        return Ok(ReadRange::Reverse { end: start.next().min(readable_end), lowest });
    }
    let next = start.min(latest).max(log_start);
    Ok(ReadRange::Forward { next, end: stop.map(Offset::next) })
}

/// Whether the positions can be resolved without reading the log.
pub(crate) fn needs_lookup(start: StartPosition, stop: StopPosition) -> bool {
    matches!(start, StartPosition::Timestamp(_)) || matches!(stop, StopPosition::Timestamp(_))
}

fn start_offset(
    start: StartPosition,
    reverse: bool,
    bounds: LogBounds,
    times: &impl TimeIndex,
) -> Result<Offset, SubscribeError> {
    Ok(match start {
        StartPosition::NewOnly => bounds.log_end,
        StartPosition::Offset(offset) => from_wire(offset).unwrap_or(Offset::ZERO),
        StartPosition::Earliest => bounds.log_start,
        StartPosition::Latest => bounds.newest_end.previous().unwrap_or(Offset::ZERO),
        StartPosition::Timestamp(time) => match times.first_at_or_after(time, bounds.log_end) {
            Ok(Some(found)) => {
                if reverse {
                    last_of(&found)
                } else {
                    found.start
                }
            }
            Ok(None) => bounds.log_end,
            Err(TimeLookupError::Empty) => bounds.log_end,
            Err(error) => return Err(lookup_failed(&error)),
        },
    })
}

/// The last offset to deliver; `None` = there is none.
fn stop_offset(
    stop: StopPosition,
    reverse: bool,
    bounds: LogBounds,
    times: &impl TimeIndex,
) -> Result<Option<Offset>, SubscribeError> {
    match stop {
        // A read-only partition gets no records after its log end. A reverse subscription ends with the oldest
        // record, as always.
        StopPosition::OnCancel if bounds.readonly && !bounds.is_empty() && !reverse => Ok(bounds.log_end.previous()),
        StopPosition::OnCancel => Ok(None),
        StopPosition::Offset(offset) => Ok(from_wire(offset)),
        StopPosition::Latest if bounds.newest_end <= bounds.log_start => Err(SubscribeError::Empty),
        StopPosition::Latest => Ok(bounds.newest_end.previous()),
        StopPosition::Timestamp(time) => match times.last_at_or_before(time, bounds.log_end) {
            Ok(found) => Ok(Some(if reverse { found.start } else { last_of(&found) })),
            Err(TimeLookupError::BeforeBeginning) => Err(SubscribeError::BeforeBeginning),
            Err(error) => Err(lookup_failed(&error)),
        },
    }
}

fn last_of(offsets: &Range<Offset>) -> Offset {
    offsets.end.previous().map_or(offsets.start, |last| last.max(offsets.start))
}

fn lookup_failed(error: &TimeLookupError) -> SubscribeError {
    match error {
        TimeLookupError::Empty => SubscribeError::NoTimes,
        TimeLookupError::Read(_) | TimeLookupError::BeforeBeginning => {
            SubscribeError::TimestampLookup { reason: error.to_string() }
        }
    }
}

/// The offset the API means; `None` for a negative one.
fn from_wire(offset: i64) -> Option<Offset> {
    u64::try_from(offset).ok().map(Offset::new)
}

/// An offset as the API writes it.
fn to_wire(offset: Offset) -> i64 {
    i64::try_from(offset.get()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
