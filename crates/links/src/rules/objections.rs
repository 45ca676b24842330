//! A partition stores one state that waits for `links accept`. `clock` ends by itself, so it must never take the place
//! of `missed`: the operator would not learn of the lost messages.

use liftbridge_proto::v1::StoredFeed;

use crate::state::State;

/// Notes that the source's clock is ahead. A loss has to be accepted first.
pub(crate) fn raise_clock(progress: &mut StoredFeed) {
    if progress.objection != State::Missed.name() {
        State::Clock.name().clone_into(&mut progress.objection);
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
    fn a_clock_that_was_ahead_for_a_while_hides_no_loss() {
        for (before, meanwhile) in [("", "clock"), ("missed", "missed")] {
            let mut progress = StoredFeed { objection: before.to_owned(), ..StoredFeed::default() };
            raise_clock(&mut progress);
            assert_eq!(progress.objection, meanwhile);
            clear_clock(&mut progress);
            assert_eq!(progress.objection, before);
        }
    }
}
