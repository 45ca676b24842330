//! A partition stores one state that waits for `links accept`. No other state may take the place of `missed`,
//! because the operator would not learn of the lost messages.

use liftbridge_proto::v1::StoredFeed;

use crate::state::State;

/// Notes why a merge has stopped. A loss has to be accepted first.
pub(crate) fn raise(progress: &mut StoredFeed, state: State) {
    if progress.objection != State::Missed.name() {
        state.name().clone_into(&mut progress.objection);
    }
}

/// Notes that the clocks agree again.
pub(crate) fn clear_clock(progress: &mut StoredFeed) {
    if progress.objection == State::Clock.name() {
        progress.objection.clear();
    }
    progress.accepted.clear();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_that_has_parted_hides_no_loss() {
        for (before, after) in [("", "parted"), ("clock", "parted"), ("missed", "missed")] {
            let mut progress = StoredFeed { objection: before.to_owned(), ..StoredFeed::default() };
            raise(&mut progress, State::Parted);
            assert_eq!(progress.objection, after);
        }
    }

    #[test]
    fn a_clock_that_was_ahead_for_a_while_hides_no_loss() {
        for (before, meanwhile) in [("", "clock"), ("missed", "missed")] {
            let mut progress = StoredFeed { objection: before.to_owned(), ..StoredFeed::default() };
            raise(&mut progress, State::Clock);
            assert_eq!(progress.objection, meanwhile);
            clear_clock(&mut progress);
            assert_eq!(progress.objection, before);
        }
    }
}
