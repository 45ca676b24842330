//! After a restart, a leader may have to check whether another replica has more records than itself. This
//! module decides when it checks before it accepts publishes, and which replica it asks the controller to elect
//! instead.
//!
//! A server cannot tell that its files were set back, for example because an old copy was restored or a disk
//! lost writes that it had confirmed. That does no harm while enough replicas are in sync, because a restarted
//! broker leaves the in-sync replicas. With fewer, the other replicas would cut their logs to match the
//! leader's, and records that only they have would be lost. So a leader that has restarted, and has written
//! nothing to this log since, first asks the other replicas how their logs end.
//!
//! Of two logs, the one with the later last epoch has more records. If the last epochs are equal, the longer
//! log has more, and it has all records of the shorter one.
//!
//! A later epoch does not prove that, because a leader commits old records without writing one of its own. For
//! example, A writes in epoch 5 and fails. B commits records of epoch 4 that A never got, and restarts. A has the
//! later epoch, and lacks committed records (Raft, figure 8). So a later epoch counts only for a replica that has
//! every committed record according to the metadata.
//!
//! A log that retention has emptied has no epoch left. Everything it held was committed, so only its end
//! counts.

use std::time::Duration;

use liftbridge_types::{BrokerId, Offset};

use super::Leader;
use crate::divergence::LogTail;
use crate::effect::Effect;

/// The state of a leader that does not know yet whether another replica has more records.
#[derive(Debug)]
pub(super) struct Comparing {
    /// The replicas that have every committed record, according to the agreed state, and no more records than
    /// the leader.
    heard: Vec<BrokerId>,
    /// When the leader stops waiting and continues with its own log.
    until: Duration,
}

impl Leader {
    /// Whether the leader is still comparing its log with those of other replicas. Until it has finished, it
    /// accepts no publishes, and no caller should rely on its log.
    pub fn is_comparing(&self) -> bool {
        self.comparing.is_some()
    }

    /// When the leader stops waiting for replicas to compare with.
    pub(super) fn compares_until(&self) -> Option<Duration> {
        self.comparing.as_ref().map(|comparing| comparing.until)
    }

    /// Starts the comparison, if one is necessary.
    pub(super) fn maybe_compare(&mut self) {
        let assignment = self.replicas.assignment();
        let wrote_since =
            self.history.tail().epoch.is_some_and(|epoch| epoch.get() > self.replicas.me().incarnation.get());
        let are_enough = assignment.in_sync.len() >= assignment.minimum_for_all();
        let is_due = self.options.may_be_set_back && !wrote_since && !are_enough && self.others_with_all() > 0;
        self.comparing = is_due.then(|| Comparing { heard: Vec::new(), until: self.compared_by() });
    }

    /// A follower's log ends with `tail`; `intact` says whether the follower can read all of it. Returns
    /// whether the leader has to hear from more replicas before it answers this one.
    pub(super) fn compare(&mut self, from: &BrokerId, tail: LogTail, intact: bool, effects: &mut Vec<Effect>) -> bool {
        let (until, mut own) = (self.compared_by(), self.history.tail());
        if self.history.start() < own.end {
            // Damage may have taken the epochs of all records. The others would cut theirs, so any epoch is later.
            own.epoch.get_or_insert_default();
        }
        let has_all = self.replicas.assignment().has_all(from);
        let to = self.replicas.life_of(from);
        let enough = self.replicas.assignment().minimum_for_all().min(self.others_with_all() + 1);
        let Some(comparing) = &mut self.comparing else { return false };
        if has_more(tail, own) && (has_all || continues(tail, own)) {
            if intact {
                comparing.until = until;
                effects.push(Effect::GiveWay { to });
            }
            return true;
        }
        if has_all && !comparing.heard.contains(from) {
            comparing.heard.push(from.clone());
        }
        if comparing.heard.len() + 1 >= enough {
            self.stop_comparing();
        }
        self.is_comparing()
    }

    /// Ends the comparison and continues with the leader's own log. Asks the followers that got no answer again
    /// where their logs end.
    pub(super) fn stop_comparing(&mut self) {
        if self.comparing.take().is_none() {
            return;
        }
        let now = self.elapsed;
        let followers = self.replicas.followers_mut().iter_mut();
        followers.filter(|follower| !follower.is_inside()).for_each(|follower| follower.seek(now));
    }

    fn compared_by(&self) -> Duration {
        self.elapsed.saturating_add(self.options.lag_max)
    }

    /// The number of followers that have every committed record, according to the agreed state.
    fn others_with_all(&self) -> usize {
        let assignment = self.replicas.assignment();
        self.replicas.followers().iter().filter(|follower| assignment.has_all(&follower.id)).count()
    }
}

/// Whether a log that has more than `shorter` certainly has no other records at its offsets. An emptied log held only
/// committed records, but the longer log may differ from them.
fn continues(longer: LogTail, shorter: LogTail) -> bool {
    shorter.end == Offset::ZERO || shorter.epoch.is_some() && (longer.epoch.is_none() || longer.epoch == shorter.epoch)
}

/// Whether a log that ends with `one` has more records than a log that ends with `other`.
fn has_more(one: LogTail, other: LogTail) -> bool {
    let is_either_empty = one.epoch.is_none() || other.epoch.is_none();
    if is_either_empty { one.end > other.end } else { (one.epoch, one.end) > (other.epoch, other.end) }
}
