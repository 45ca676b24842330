//! A leader whose log may lack committed records first asks the other replicas what they have. Meanwhile it serves no
//! client, and no replica cuts its log. `docs/internals/replication.md` has the rules, R24 and R27.
//!
//! There are four reasons to ask:
//!
//! - **The log has lost records,** and its files or the archive prove that. The leader goes on only when another
//!   replica can supply them, or when all have answered that they cannot and one of them can still follow. Otherwise it
//!   resigns, and the partition waits.
//! - **The server has restarted,** and too few replicas are in sync. Its files may have been set back without a trace,
//!   for example to an old copy. Nothing speaks against its log, so it waits only for a while.
//! - **A follower knows of committed records** that the leader has never had. That follower was away while the leader
//!   began.
//! - **The log ends before offsets that were given up.** The leader waits for a while, and then skips them.
//!
//! Of two logs, the one with the later last epoch has more records. If the last epochs are equal, the longer
//! log has more, and it has all records of the shorter one.
//!
//! A later epoch does not prove that, because a leader commits old records without writing one of its own. For
//! example, A writes in epoch 5 and fails. B commits records of epoch 4 that A never got, and restarts. A has the
//! later epoch, and lacks committed records (Raft, figure 8). So a later epoch counts only for a replica that has
//! every committed record according to the metadata, or whose high watermark reaches the end of the leader's log.
//!
//! A log that retention has emptied has no epoch left. Everything it held was committed, so only its end
//! counts. If that end lies beyond the leader's, it proves a loss as the leader's own files would. After an
//! unclean election it may instead be the end of what that election gave up. Then the leader only skips those offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{BrokerId, Damage, Offset};

use super::Leader;
use super::explain::Wait;
use crate::divergence::{LogTail, Verdict};
use crate::effect::Effect;

/// How long a leader waits for answers after an unclean election. Replicas that run answer much sooner.
const UNCLEAN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a leader waits for the controller before it reports its loss again.
const REPORT_RETRY: Duration = Duration::from_secs(1);

/// The state of a leader that does not know yet whether another replica has more records.
#[derive(Debug)]
pub(super) struct Comparing {
    /// The latest answer of each follower that is connected.
    answers: BTreeMap<BrokerId, FollowerLog>,
    /// How many other replicas with every committed record have to confirm that they have no more.
    confirmations_needed: usize,
    /// The furthest end of a follower's emptied log. It still counts after that follower has left.
    emptied_end: Offset,
    /// The same for the emptied logs whose records an unclean election may have given up.
    outdated_end: Offset,
    /// When the leader stops waiting for answers.
    until: Duration,
}

/// What a follower has reported about its log.
#[derive(Clone, Debug)]
pub(super) struct FollowerLog {
    pub(super) tail: LogTail,
    pub(super) high_watermark: Offset,
    pub(super) damaged: Damage,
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

    /// Starts the comparison at the beginning of a leadership, if one is necessary.
    pub(super) fn maybe_compare(&mut self) {
        let assignment = self.replicas.assignment();
        let incarnation = self.replicas.me().incarnation;
        let wrote_since = self.history.tail().epoch.is_some_and(|epoch| epoch.get() > incarnation.get());
        let are_enough = assignment.in_sync.len() >= assignment.minimum_for_all();
        let confirmations_needed = match self.options.may_be_set_back && !wrote_since && !are_enough {
            true => self.others_with_all().count().min(assignment.minimum_for_all().saturating_sub(1)),
            false => 0,
        };
        let lacks_records = !self.lost().is_empty() || self.lacks_given_up_offsets();
        if confirmations_needed > 0 || self.is_replicated() && lacks_records {
            self.begin_comparing(confirmations_needed);
        }
    }

    fn begin_comparing(&mut self, confirmations_needed: usize) {
        self.comparing = Some(Comparing {
            answers: BTreeMap::new(),
            confirmations_needed,
            emptied_end: Offset::ZERO,
            outdated_end: Offset::ZERO,
            until: self.compared_by(),
        });
    }

    /// Takes in a follower's report. Returns whether the leader must not answer it yet.
    pub(super) fn compare(&mut self, from: &BrokerId, log: FollowerLog, effects: &mut Vec<Effect>) -> bool {
        if !self.is_comparing() && self.has_committed_more(&log) {
            self.begin_comparing(0);
        }
        let may_be_outdated = self.may_predate_unclean_election(from);
        let Some(comparing) = &mut self.comparing else { return false };
        if self.history.judge(log.tail) == Verdict::Inside {
            self.history.learn_from(log.tail);
        }
        if log.tail.begins_anew() {
            let furthest = if may_be_outdated { &mut comparing.outdated_end } else { &mut comparing.emptied_end };
            *furthest = log.tail.end.min(log.high_watermark).max(*furthest);
        }
        comparing.answers.insert(from.clone(), log);
        self.note_confirmations();
        match self.better_replica().cloned() {
            Some(better) => {
                if better == *from {
                    self.compare_until(self.compared_by());
                }
                effects.push(Effect::GiveWay { to: self.replicas.life_of(&better) });
            }
            None if self.has_heard_enough() => self.go_on(effects),
            None => {}
        }
        self.is_comparing()
    }

    /// Whether a follower's log may still be the one that it had before the latest unclean election. It is not if the
    /// follower has every committed record, or has got the partition since.
    fn may_predate_unclean_election(&self, id: &BrokerId) -> bool {
        let assignment = self.replicas.assignment();
        let Some(election) = assignment.unclean_epoch else { return false };
        let is_newer = assignment.joined.iter().any(|life| life.id == *id && life.incarnation.get() > election.get());
        !is_newer && !assignment.has_all(id)
    }

    /// The connection to a follower has closed. Its answer no longer counts, because it can neither lead nor send
    /// records.
    pub(super) fn forget_answer(&mut self, of: &BrokerId) {
        if let Some(comparing) = &mut self.comparing {
            comparing.answers.remove(of);
        }
    }

    /// The time for answers is over.
    pub(super) fn on_comparing_timeout(&mut self, effects: &mut Vec<Effect>) {
        if let Some(silent) = self.better_replica().cloned() {
            self.forget_answer(&silent);
        }
        if self.needs_confirmations() {
            // From now on, the answers of incomplete replicas count too.
            self.need_no_confirmations();
            if let Some(better) = self.better_replica().cloned() {
                self.compare_until(self.compared_by());
                return effects.push(Effect::GiveWay { to: self.replicas.life_of(&better) });
            }
        }
        let awaited = self.awaited_records();
        let span = awaited.summary(1).first().cloned();
        match span.filter(|_| !self.replicas.assignment().is_led_uncleanly()) {
            Some(offsets) => {
                self.compare_until(self.elapsed.saturating_add(REPORT_RETRY));
                effects.push(Effect::ReportLoss { offsets });
            }
            None => self.go_on(effects),
        }
    }

    /// What the comparison waits for, if there is one.
    pub(super) fn comparing_wait(&self) -> Option<Wait> {
        let comparing = self.comparing.as_ref()?;
        let silent = self.follower_ids().filter(|id| !comparing.answers.contains_key(*id));
        Some(match self.awaited_records().summary(1).first() {
            Some(offsets) => Wait::LostRecords { offsets: offsets.clone(), silent: silent.cloned().collect() },
            None => Wait::Comparing,
        })
    }

    /// Ends the comparison and continues with the leader's own log. Asks the followers that got no answer again
    /// where their logs end.
    pub(super) fn go_on(&mut self, effects: &mut Vec<Effect>) {
        self.skip_archived(effects);
        if self.replicas.assignment().is_led_uncleanly() {
            self.give_up(self.unsupplied(), effects);
        }
        self.give_up_beyond_end(effects);
        self.comparing = None;
        let now = self.elapsed;
        let followers = self.replicas.followers_mut().iter_mut();
        followers.filter(|follower| !follower.is_inside()).for_each(|follower| follower.seek(now));
    }

    /// Continues after the archived records if this log ends before them, so that no new record gets their offsets.
    pub(super) fn skip_archived(&mut self, effects: &mut Vec<Effect>) {
        let end = self.options.archived_end;
        if self.log_end() < end {
            self.history.reset(end);
            self.damaged = Damage::default();
            self.began_at = end;
            self.high_watermark.advance(end);
            effects.push(Effect::SkipArchived { end });
        }
    }

    /// Skips the lost offsets that lie beyond this log, so that no new record gets one of them.
    pub(super) fn give_up_beyond_end(&mut self, effects: &mut Vec<Effect>) {
        let end = self.known_committed_end().max(self.given_up_end());
        self.give_up(Damage::from_iter([self.log_end()..end]), effects);
    }

    fn give_up(&mut self, mut offsets: Damage, effects: &mut Vec<Effect>) {
        for last_kept in offsets.ranges().iter().filter_map(|range| range.start.previous()) {
            let is_damaged = self.damaged.at(last_kept).is_some();
            let epoch = self.history.epoch_before(last_kept.next()).filter(|_| is_damaged);
            effects.extend(epoch.map(|epoch| Effect::NoteEpoch { offset: last_kept, epoch }));
        }
        let log_end = self.log_end();
        if let Some(last) = offsets.ranges().last().filter(|last| last.end >= log_end).cloned() {
            offsets.truncate(last.start);
            self.damaged.truncate(last.start);
            self.history.truncate(last.start);
            self.history.append(self.leader_epoch(), last.start);
            self.history.extend(last.end);
            // The gap is final. If this leader gave way later, its gap would still win the next comparison.
            self.began_at = self.began_at.max(last.end);
            effects.push(Effect::GiveUpEnd { offsets: last });
        }
        if !offsets.is_empty() {
            effects.push(Effect::GiveUp { offsets });
        }
    }

    /// Stops suspecting that this log was set back, once enough complete replicas say that they have no more.
    fn note_confirmations(&mut self) {
        let Some(comparing) = &self.comparing else { return };
        let has_no_more = |id: &&BrokerId| comparing.answers.get(*id).is_some_and(|log| !self.is_longer(id, log));
        if self.others_with_all().filter(has_no_more).count() >= comparing.confirmations_needed {
            self.need_no_confirmations();
        }
    }

    fn need_no_confirmations(&mut self) {
        if let Some(comparing) = &mut self.comparing {
            comparing.confirmations_needed = 0;
        }
    }

    fn needs_confirmations(&self) -> bool {
        self.comparing.as_ref().is_some_and(|comparing| comparing.confirmations_needed > 0)
    }

    fn has_heard_enough(&self) -> bool {
        let may_get_more = self.lacks_given_up_offsets() && !self.have_all_answered();
        !self.needs_confirmations() && !may_get_more && self.awaited_records().is_empty()
    }

    /// The records that this log is known to lack.
    fn lost(&self) -> Damage {
        let mut lost = self.damaged.clone();
        lost.add(self.log_end()..self.known_committed_end().max(self.log_end()));
        lost
    }

    /// Whether this leader has to skip offsets that were given up. A running replica may still have some of them.
    fn lacks_given_up_offsets(&self) -> bool {
        self.log_end() < self.given_up_end()
    }

    /// How far offsets were given up, according to the metadata or to an emptied follower.
    fn given_up_end(&self) -> Offset {
        let outdated_end = self.comparing.as_ref().map_or(Offset::ZERO, |comparing| comparing.outdated_end);
        self.replicas.assignment().given_up_end.max(outdated_end)
    }

    /// How far the partition was committed according to a loss in the metadata, an emptied follower or the archive.
    fn known_committed_end(&self) -> Offset {
        let emptied_end = self.comparing.as_ref().map_or(Offset::ZERO, |comparing| comparing.emptied_end);
        self.replicas.assignment().lost_end.max(emptied_end).max(self.options.archived_end)
    }

    /// The lost records that this leader must not go on without.
    fn awaited_records(&self) -> Damage {
        let unsupplied = self.unsupplied();
        if self.have_all_answered() && !self.would_stop_followers(&unsupplied) { Damage::default() } else { unsupplied }
    }

    /// Whether no follower could ever catch up or take over, because all logs end before the lost records do. For
    /// example, the leader has lost offsets 300 to 305, and the best follower ends at 303. If the leader went on, not
    /// even 300 to 302 would come back. Damage that lies within the log and that no follower has any part of is no
    /// reason to stop: this log has been the only copy before.
    fn would_stop_followers(&self, unsupplied: &Damage) -> bool {
        let Some(last) = unsupplied.ranges().last() else { return false };
        let is_partly_supplied = *unsupplied != self.lost();
        (last.end >= self.log_end() || is_partly_supplied)
            && !self.has_archive_the_most()
            && self.others_with_all().next().is_none()
            && self.answers_that_count().all(|(_, log)| self.shared_end(log) < last.end)
    }

    /// Whether the archive has the lost records, and reaches as far as any follower that has answered. Then every
    /// replica can continue after the archive, and none gives up a record for that.
    fn has_archive_the_most(&self) -> bool {
        let archived_end = self.options.archived_end;
        self.log_end() < archived_end
            && self.known_committed_end() == archived_end
            && self.answers_that_count().all(|(_, log)| log.tail.end <= archived_end)
    }

    /// Up to where a follower's log is known to have the same records as this one.
    fn shared_end(&self, log: &FollowerLog) -> Offset {
        match self.history.judge(log.tail) {
            Verdict::Inside => log.tail.end,
            Verdict::Parted(known) if known.epoch == log.tail.epoch => known.end.min(log.tail.end),
            Verdict::Parted(_) | Verdict::Gone => Offset::ZERO,
        }
    }

    /// The lost records that none of the answering followers can read.
    fn unsupplied(&self) -> Damage {
        let mut unsupplied = self.lost();
        for (_, log) in self.answers_that_count() {
            let mut supplied = unsupplied.without(&log.damaged);
            supplied.truncate(self.shared_end(log));
            unsupplied = unsupplied.without(&supplied);
        }
        unsupplied
    }

    /// A log that has lost its end, or that may be set back, may lack more than any answer shows. Then a follower that
    /// has more is not enough, while one that is known to have every committed record has not answered.
    fn answers_that_count(&self) -> impl Iterator<Item = (&BrokerId, &FollowerLog)> {
        let assignment = self.replicas.assignment();
        let has_lost_end = self.lost().ranges().last().is_some_and(|last| last.end >= self.log_end());
        let may_lack_more = has_lost_end || self.needs_confirmations();
        let needs_complete = may_lack_more && self.others_with_all().any(|id| !self.has_answered(id));
        let answers = self.comparing.iter().flat_map(|comparing| &comparing.answers);
        answers.filter(move |(id, _)| !needs_complete || assignment.has_all(id))
    }

    /// The follower that should lead instead: it has all that this log has, and more.
    fn better_replica(&self) -> Option<&BrokerId> {
        // An unclean election has chosen this log knowingly. Only a whole log with more committed records overrules it.
        let is_chosen = self.replicas.assignment().is_led_uncleanly();
        let is_better = |(id, log): &(&BrokerId, &FollowerLog)| {
            let has_no_other_damage = log.damaged.without(&self.damaged).is_empty();
            let can_read_more = log.tail == self.history.tail() && !self.damaged.without(&log.damaged).is_empty();
            self.has_committed_more(log)
                || !is_chosen && has_no_other_damage && (can_read_more || self.is_longer(id, log))
        };
        let lost_end = if is_chosen || self.have_all_answered() { Offset::ZERO } else { self.known_committed_end() };
        let better = self.answers_that_count().filter(|(_, log)| log.tail.end >= lost_end).filter(is_better);
        let has_all = |id: &BrokerId| self.replicas.assignment().has_all(id);
        better.max_by_key(|(id, log)| (log.high_watermark, log.tail.epoch, log.tail.end, has_all(id))).map(|(id, _)| id)
    }

    /// Whether a follower's log has more records than this one, and lacks none that may be committed.
    fn is_longer(&self, id: &BrokerId, log: &FollowerLog) -> bool {
        let assignment = self.replicas.assignment();
        let own = self.tail_at(self.log_end());
        // Whatever is committed in this log then lies in the committed part of the follower's, whatever its last epoch.
        let is_recent = log.tail.epoch.is_some() && log.tail.epoch >= assignment.unclean_epoch;
        let has_committed_as_far = is_recent && log.high_watermark >= own.end;
        let lacks_none = assignment.has_all(id) || has_committed_as_far || continues(log.tail, own);
        has_more(log.tail, own) && lacks_none
    }

    /// Whether an undamaged follower has committed records that this log lacks, while this log has committed nothing
    /// that the follower lacks. Everything that may be committed here lies before the high watermark or the beginning
    /// of this leadership. Records from after the loss would have a later epoch than any of the follower's. An emptied
    /// log has no epoch to show that, and no record to save.
    fn has_committed_more(&self, log: &FollowerLog) -> bool {
        let own = self.tail_at(self.high_watermark().max(self.began_at));
        let is_whole = log.tail.epoch.is_some() && log.damaged.is_empty();
        // If this log is emptied, it may have had other records since an unclean election. Readers have seen those.
        let may_differ = own.begins_anew() && self.replicas.assignment().unclean_epoch > log.tail.epoch;
        is_whole && !may_differ && log.high_watermark > own.end && has_more(log.tail, own)
    }

    /// The tail of the part of this log that lies before `end`.
    fn tail_at(&self, end: Offset) -> LogTail {
        // Damage may have taken the epochs of all records. The others would cut theirs, so any epoch is later.
        let epoch = self.history.epoch_before(end).or_else(|| (self.history.start() < end).then(Default::default));
        LogTail { epoch, end }
    }

    fn have_all_answered(&self) -> bool {
        self.follower_ids().all(|id| self.has_answered(id))
    }

    fn has_answered(&self, id: &BrokerId) -> bool {
        self.comparing.as_ref().is_some_and(|comparing| comparing.answers.contains_key(id))
    }

    fn compare_until(&mut self, until: Duration) {
        if let Some(comparing) = &mut self.comparing {
            comparing.until = until;
        }
    }

    fn compared_by(&self) -> Duration {
        let timeout = match self.replicas.assignment().is_led_uncleanly() {
            true => UNCLEAN_TIMEOUT,
            false => self.options.lag_max,
        };
        self.elapsed.saturating_add(timeout)
    }

    fn follower_ids(&self) -> impl Iterator<Item = &BrokerId> {
        self.replicas.followers().iter().map(|follower| &follower.id)
    }

    /// The followers that have every committed record, according to the agreed state.
    fn others_with_all(&self) -> impl Iterator<Item = &BrokerId> {
        self.follower_ids().filter(|id| self.replicas.assignment().has_all(id))
    }
}

/// Whether a log that has more than `shorter` certainly has the same records at its offsets. That is unknown if one of
/// them is emptied.
fn continues(longer: LogTail, shorter: LogTail) -> bool {
    shorter.end == Offset::ZERO || shorter.epoch.is_some() && longer.epoch == shorter.epoch
}

/// Whether a log that ends with `one` has more records than a log that ends with `other`.
fn has_more(one: LogTail, other: LogTail) -> bool {
    let is_either_empty = one.epoch.is_none() || other.epoch.is_none();
    if is_either_empty { one.end > other.end } else { (one.epoch, one.end) > (other.epoch, other.end) }
}
