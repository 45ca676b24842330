//! Rules about wills. None of them has a delay.

use std::time::Duration;

use super::{Ending, History, StoredCopy, Verdict};

/// The will of an accepted connection that breaks is committed before the client's next CONNACK. If its stream is
/// read-only meanwhile, the server may give the will up. An earlier attempt can still be committed then, but only ahead
/// of the next connection's messages.
pub(super) fn check_published(history: &History) -> Verdict {
    for (&number, will) in &history.wills {
        let Some(accepted_at) = will.accepted_at.filter(|_| will.ending == Some(Ending::Broken)) else { continue };
        let mut later =
            history.wills.range(number + 1..).filter(|(it, _)| history.topic(**it) == history.topic(number));
        let Some(returned_at) = later.find_map(|(_, next)| next.accepted_at) else { continue };
        let may_be_dropped = history.read_only_at.range(accepted_at..=returned_at).next().is_some();
        let is_in_time = |copy: &StoredCopy| {
            copy.committed_at <= returned_at
                || may_be_dropped && is_ahead(history, copy, history.topic(number), returned_at)
        };
        if !history.copies_of(number).first().map_or(may_be_dropped, is_in_time) {
            return Err(format!(
                "{} is not stored before the next CONNACK at {returned_at:?}",
                history.describe(number)
            ));
        }
    }
    Ok(())
}

/// Whether a record comes before all messages that were published to its topic since some time.
fn is_ahead(history: &History, copy: &StoredCopy, topic: &str, since: Duration) -> bool {
    let later = history.sent.iter().filter(|(_, sent)| sent.at >= since && sent.message.topic == topic);
    later.flat_map(|(&number, _)| history.copies_of(number)).all(|other| copy.offset < other.offset)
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
