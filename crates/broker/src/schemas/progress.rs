//! The verdicts on the messages of one request, and how far their check has come.
//!
//! A check can take several passes. Each pass has a budget, and the next one goes on where it has stopped.

use std::collections::BTreeSet;

use liftbridge_partition::RefusedMessage;
use liftbridge_pool::TimeSlice;
use liftbridge_types::SchemaName;

use crate::streams::CheckResult;

/// The check of the messages of one request.
#[derive(Debug, Default)]
pub(crate) struct CheckProgress {
    pub(super) refused: Vec<RefusedMessage>,
    /// The schemas that must be looked up before the check is repeated.
    pub(super) needs: BTreeSet<SchemaName>,
    /// The number of messages for each `CheckResult`.
    pub(super) counts: [u64; CheckResult::NAMES.len()],
    /// Why the first counted message does not fit.
    pub(super) counted: Option<String>,
    /// The first message that the present pass has left for the next one.
    pub(super) stopped_at: Option<u32>,
    /// The first message of the present pass.
    first: u32,
    budget: PassBudget,
}

/// How much one pass may check.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum PassBudget {
    /// All messages, because their cost is known to be small.
    #[default]
    All,
    /// With ordinary schemas the cost follows from the size, and a look at the clock would slow each check.
    Bytes(usize),
    /// One time slice. It begins with the first message, so unpacking the batch again cannot use it up.
    Time(Option<TimeSlice>),
}

impl CheckProgress {
    pub(super) fn begin_pass(&mut self, budget: PassBudget) {
        self.first = self.stopped_at.take().unwrap_or_default();
        self.budget = budget;
    }

    /// Whether the present pass checks this message.
    #[inline]
    pub(super) fn takes(&mut self, index: u32, bytes: usize) -> bool {
        if index < self.first || self.stopped_at.is_some() {
            return false;
        }
        let fits = match &mut self.budget {
            PassBudget::All => true,
            PassBudget::Bytes(left) if bytes <= *left => {
                *left -= bytes;
                true
            }
            PassBudget::Bytes(_) => false,
            PassBudget::Time(Some(slice)) => !slice.is_over(),
            PassBudget::Time(slice @ None) => {
                *slice = Some(TimeSlice::begin());
                true
            }
        };
        if !fits {
            self.stopped_at = Some(index);
        }
        fits
    }

    /// Whether no lookup can change the verdict: no schema is missing, or a refusal has failed the whole request.
    pub(super) fn is_final(&self) -> bool {
        self.needs.is_empty() || !self.refused.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passes_take_each_message_once() {
        let mut progress = CheckProgress::default();
        let mut pass = |budget| {
            progress.begin_pass(budget);
            Vec::from_iter(
                (0..).zip([4, 4, 9, 1]).filter(|(index, bytes)| progress.takes(*index, *bytes)).map(|it| it.0),
            )
        };
        assert_eq!(pass(PassBudget::Bytes(10)), [0, 1]);
        assert!(pass(PassBudget::Bytes(8)).is_empty());
        assert_eq!(pass(PassBudget::All), [2, 3]);
        assert_eq!(progress.stopped_at, None);
    }
}
