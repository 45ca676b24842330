//! Readers: chooses what they read, and passes it to the checkers.

use liftbridge_types::{Offset, Timestamp};

use super::{Step, World};
use crate::checkers::{check_forward, check_reverse, check_times};
use crate::read_back::{ReadBack, read, read_on, read_reverse, read_tail};

/// How many of the newest messages are looked for in memory. It never has more.
const NEWEST_MAX: u64 = 20;

impl World {
    /// Reads a range upward, from the files or from memory.
    pub(super) fn read(&mut self) -> Step {
        if self.dice.percent(50) {
            return self.read_newest();
        }
        let range = self.committed_range();
        let view = self.partition().log.view();
        let found = read(&view, range.start, range.end)?;
        check_forward(&self.model, range.clone(), &found)?;
        Ok(format!("{}..{}: {} records", range.start, range.end, found.seen.len()))
    }

    /// Reads the newest records from memory, from every offset near the end.
    fn read_newest(&mut self) -> Step {
        let (end, view) = (self.partition().high_watermark(), self.partition().log.view());
        let mut count = 0;
        for before_end in 1..=end.since(self.model.start).min(NEWEST_MAX) {
            let start = Offset::new(end.get() - before_end);
            let Some(found) = read_tail(&view, start, end)? else { continue };
            // A read from memory may stop early, so compare only up to its last record.
            let read_end = found.seen.last().map_or(start, |seen| seen.offset.next());
            check_forward(&self.model, start..read_end, &found)?;
            count += 1;
        }
        Ok(format!("{count} of those before {end} from memory"))
    }

    /// Reads downward.
    pub(super) fn read_reverse(&mut self) -> Step {
        let end = self.committed_range().end;
        let found = read_reverse(&self.partition().log.view(), end)?;
        check_reverse(&self.model, self.model.start..end, &found)?;
        Ok(format!("below {end}: {} records", found.seen.len()))
    }

    /// Lets a running subscriber read on. It must survive retention and parking, and ends only with the partition.
    pub(super) fn follow(&mut self) -> Step {
        let end = self.partition().high_watermark();
        let mut reader = match self.subscriber.take() {
            Some(reader) => reader,
            None => {
                let start = self.committed_range().start;
                self.partition().log.view().reader(start)
            }
        };
        let start = reader.next_offset();
        let mut found = ReadBack::default();
        read_on(&mut reader, start, end, &mut found)?;
        let until = reader.next_offset().min(end).max(start);
        self.subscriber = Some(reader);
        check_forward(&self.model, start..until, &found)?;
        Ok(format!("{start}..{until}"))
    }

    /// Looks up a time: that of a record, or one right beside it.
    pub(super) fn look_up_time(&mut self) -> Step {
        let end = self.partition().high_watermark();
        let range = self.committed_range();
        // With damaged records, the right answer is not defined.
        if self.model.has_rot() {
            return Ok("not over damage".to_owned());
        }
        let near = self.model.range(range.start..end).next().map_or(self.now, |(_, kept)| kept.time);
        let beside = i64::try_from(self.dice.below(3)).expect("it is small") - 1;
        let time = Timestamp::from_nanos(near.as_nanos() + beside);
        let view = self.partition().log.view();
        check_times(&self.model, &view, time, end)?;
        Ok(format!("{time} below {end}"))
    }

    /// A random part of the committed records.
    fn committed_range(&mut self) -> std::ops::Range<Offset> {
        let high_watermark = self.partition().high_watermark();
        let count = high_watermark.since(self.model.start);
        let start = self.model.start.plus(self.dice.below(count + 1));
        let end = start.plus(self.dice.below(high_watermark.since(start) + 1));
        start..end
    }
}
