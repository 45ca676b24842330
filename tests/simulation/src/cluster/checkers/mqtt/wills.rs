//! Rules about wills. None of them has a delay.

use super::{Ending, History, Verdict};

/// The will of an accepted connection that breaks is committed before the client's next CONNACK. If its stream is
/// read-only meanwhile, the will may be dropped instead.
pub(super) fn check_published(history: &History) -> Verdict {
    for (&number, will) in &history.wills {
        let Some(accepted_at) = will.accepted_at.filter(|_| will.ending == Some(Ending::Broken)) else { continue };
        let mut later =
            history.wills.range(number + 1..).filter(|(it, _)| history.topic(**it) == history.topic(number));
        let Some(returned_at) = later.find_map(|(_, next)| next.accepted_at) else { continue };
        let may_be_dropped = history.read_only_at.range(accepted_at..=returned_at).next().is_some();
        if !history.copies_of(number).first().map_or(may_be_dropped, |copy| copy.committed_at <= returned_at) {
            return Err(format!(
                "{} is not stored before the next CONNACK at {returned_at:?}",
                history.describe(number)
            ));
        }
    }
    Ok(())
}

/// A normal DISCONNECT discards the will. It has no ack, and is lost if its server fails. So this holds only for a
/// connection whose whole life was calm.
pub(super) fn check_discarded(history: &History) -> Verdict {
    for (&number, will) in &history.wills {
        let Some(Ending::Disconnected { at }) = will.ending else { continue };
        let is_calm = will.accepted_at.is_some_and(|it| history.calm.contains(&it));
        if is_calm && history.copies_of(number).iter().any(|copy| history.calm.contains(&copy.committed_at)) {
            return Err(format!("{} is stored despite a DISCONNECT at {at:?}", history.describe(number)));
        }
    }
    Ok(())
}
