//! Applies the limits of the whole log to its archived part.

use liftbridge_commitlog::{RetentionLimits, SegmentSummary};
use liftbridge_types::{ArchivePointer, Offset, Timestamp};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::format::Span;

/// Bytes and messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Bytes of batches.
    pub bytes: u64,
    /// Messages.
    pub messages: u64,
}

impl Size {
    /// The part of these segments from `start` on. A segment with `start` inside counts by its share of offsets.
    pub fn after(segments: &[SegmentSummary], start: Offset) -> Self {
        segments.iter().fold(Self::default(), |sum, SegmentSummary { offsets, bytes, record_count, .. }| {
            let (part, whole) = (offsets.end.since(offsets.start.max(start)), offsets.end.since(offsets.start).max(1));
            let share = |of: u64| u64::try_from(u128::from(of) * u128::from(part) / u128::from(whole)).unwrap_or(of);
            Self { bytes: sum.bytes + share(*bytes), messages: sum.messages + share(*record_count) }
        })
    }
}

/// The size of the whole log, while its oldest spans are removed.
struct Remainder<'a> {
    size: Size,
    limits: &'a RetentionLimits,
    now: Timestamp,
}

impl Remainder<'_> {
    /// Removes a span if even its newest message is past a limit.
    fn removes(&mut self, span: &Span) -> bool {
        let rest = Size {
            bytes: self.size.bytes.saturating_sub(span.bytes),
            messages: self.size.messages.saturating_sub(span.messages),
        };
        let is_past = self.is_past(span.newest_time, rest);
        self.size = if is_past { rest } else { self.size };
        is_past
    }

    fn is_past(&self, time: Timestamp, rest: Size) -> bool {
        self.limits.age.is_some_and(|age| self.now.since(time) > age)
            || self.limits.bytes.is_some_and(|limit| rest.bytes >= limit)
            || self.limits.messages.is_some_and(|limit| rest.messages >= limit)
    }
}

impl Archives {
    /// The pointer without its blocks that are past the limits. `local` is the part of the log after the pointer's end,
    /// so no byte counts twice.
    pub(crate) async fn retained(
        &self,
        pointer: &ArchivePointer,
        local: Size,
        limits: &RetentionLimits,
        now: Timestamp,
    ) -> Result<ArchivePointer, ArchiveError> {
        let size = Size { bytes: pointer.bytes + local.bytes, messages: pointer.messages + local.messages };
        let mut remainder = Remainder { size, limits, now };
        // An idle partition costs no request.
        if !remainder.is_past(pointer.oldest_time, size) {
            return Ok(pointer.clone());
        }
        let mut start = pointer.start;
        'spans: for span in self.spans_or_loss(pointer).await? {
            // The sizes of a link may include blocks outside of the pointer.
            if span.offsets.start >= pointer.start && span.offsets.end <= pointer.end && remainder.removes(&span) {
                start = span.offsets.end;
                continue;
            }
            for block in self.blocks_or_loss(&span, &pointer.offsets()).await? {
                if !remainder.removes(&block) {
                    break 'spans;
                }
                start = block.offsets.end;
            }
        }
        if start == pointer.start { Ok(pointer.clone()) } else { self.narrowed(pointer, start..pointer.end).await }
    }
}
