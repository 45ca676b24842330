//! Rule: the high watermark never goes back, and never passes the end of the durable records.

use liftbridge_types::Offset;

use super::Verdict;

/// The highest high watermark so far.
#[derive(Debug, Default)]
pub(crate) struct Watermark {
    highest: Offset,
}

impl Watermark {
    /// Checks a high watermark that subscribers or the publisher were told.
    pub(crate) fn on_told(&mut self, end: Offset, durable_end: Offset) -> Verdict {
        if end < self.highest {
            return Err(format!("the high watermark goes back from {} to {end}", self.highest));
        }
        if end > durable_end {
            return Err(format!("the high watermark is {end}, durable is what lies before {durable_end}"));
        }
        self.highest = end;
        Ok(())
    }

    /// Forgets the high watermark: the machine has crashed, and the sync policy promises nothing for that.
    pub(crate) fn forget(&mut self) {
        self.highest = Offset::ZERO;
    }
}
