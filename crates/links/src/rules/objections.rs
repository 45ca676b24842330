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

/// Notes that the copy waits before offsets that the source has lost.
pub(crate) fn stop_at_loss(progress: &mut StoredFeed) {
    // The consent may have come since the caller has looked.
    if may_pass_loss(progress) {
        return;
    }
    State::Missed.name().clone_into(&mut progress.objection);
    progress.accepted.clear();
    progress.is_stopped_at_loss = true;
}

/// Whether the operator has allowed the copy to pass the loss at which it has stopped.
pub(crate) fn may_pass_loss(progress: &StoredFeed) -> bool {
    progress.is_stopped_at_loss && State::from_name(&progress.accepted) == State::Missed
}

/// Notes that the copy has gone on after a loss. Without a consent, it shows `missed` until an operator accepts that.
/// A consent covers one loss, so it ends here.
pub(crate) fn pass_loss(progress: &mut StoredFeed) {
    progress.objection = if may_pass_loss(progress) { String::new() } else { State::Missed.name().to_owned() };
    progress.accepted.clear();
    progress.is_stopped_at_loss = false;
}

/// Carries out `links accept`.
pub(crate) fn accept(progress: &mut StoredFeed) {
    progress.accepted = std::mem::take(&mut progress.objection);
}

/// Notes that the clocks agree again.
pub(crate) fn clear_clock(progress: &mut StoredFeed) {
    if progress.objection == State::Clock.name() {
        progress.objection.clear();
    }
    progress.accepted.clear();
}

/// Whether a parting waits for `links accept`, or was accepted and not carried out.
pub(crate) fn has_parted(progress: &StoredFeed) -> bool {
    progress.objection == State::Parted.name() || progress.accepted == State::Parted.name()
}

/// Notes that the source agrees with the copy. A consent that stayed would accept the next parting without a question.
pub(crate) fn clear_parted(progress: &mut StoredFeed) {
    for state in [&mut progress.objection, &mut progress.accepted] {
        if state == State::Parted.name() {
            state.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_consent_to_a_parting_ends_with_it_and_a_loss_stays() {
        let mut progress =
            StoredFeed { objection: "missed".to_owned(), accepted: "parted".to_owned(), ..StoredFeed::default() };
        assert!(has_parted(&progress));
        clear_parted(&mut progress);
        assert_eq!([progress.objection, progress.accepted], ["missed", ""]);
    }

    #[test]
    fn accepting_a_loss_that_was_passed_allows_no_later_one() {
        let mut progress = StoredFeed::default();
        pass_loss(&mut progress);
        accept(&mut progress);
        assert!(!may_pass_loss(&progress));
        stop_at_loss(&mut progress);
        accept(&mut progress);
        assert!(may_pass_loss(&progress));
    }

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
