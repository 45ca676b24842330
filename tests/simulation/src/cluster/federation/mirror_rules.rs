//! The rules of mirrors. Each message about a broken one begins with its number in `docs/internals/simulation.md`.

use std::ops::Range;

use liftbridge_broker::{PositionKind, Positions};
use liftbridge_types::Offset;

use super::clients::{DIVERGING_GROUP, FOLLOWING_GROUP, key_of_message};
use super::history::{History, StoredMessage};
use super::plan::{Cleaning, Failover, Kind};
use super::site::Site;
use super::{Federation, STREAM};

impl Federation {
    /// For a message that its own cluster has just committed.
    pub(super) fn check_offset(&self, partition: u32, new: StoredMessage) -> Result<(), String> {
        let mut logs = self
            .ledger
            .all(partition)
            .filter(|_| matches!(self.plan.kind, Kind::Mirror(it) if it < Failover::CompetingSources));
        match logs.find_map(|(site, history)| Some((site, history.messages.get(&new.offset)?))) {
            Some((site, other)) => Err(format!("3: site {site} has {other:?} at this offset")),
            None => Ok(()),
        }
    }

    pub(super) fn check_writers(&mut self) -> Result<(), String> {
        if self.plan.failover() != Failover::Switches {
            return Ok(());
        }
        if self.sites.iter().filter(|site| site.is_writer()).count() > 1 {
            return Err(format!("4: two clusters are writable\n{}", self.shown()));
        }
        for site in &self.sites {
            if self.ledger.writers.insert(site.index, site.is_writer()) == Some(false)
                && site.is_writer()
                && site.stored().generation > 0
            {
                self.ledger.switch_count += 1;
                self.check_has_acked(site).map_err(|broken| format!("4: after a switch, {broken}"))?;
            }
        }
        Ok(())
    }

    fn check_has_acked(&self, writer: &Site) -> Result<(), String> {
        for number in self.reports.lock().acked.iter().filter(|it| !self.ledger.strays.contains(it)) {
            let own = self.ledger.history(writer, STREAM, self.message(*number).partition);
            if self.ledger.originals.get(number).is_some_and(|original| self.lacks(own, *original)) {
                return Err(format!(
                    "site {} lacks {:?}, which was acknowledged",
                    writer.index, self.ledger.originals[number]
                ));
            }
        }
        Ok(())
    }

    /// Whether a mirror's log has no excuse for not having a message.
    fn lacks(&self, own: &History, message: StoredMessage) -> bool {
        let StoredMessage { number, offset, .. } = message;
        let replaces = |later: &StoredMessage| key_of_message(later.number) == key_of_message(number);
        let mut later =
            self.ledger.all(self.message(number).partition).flat_map(|(_, log)| log.messages.range(offset.next()..));
        let is_replaced = self.plan.cleaning == Cleaning::Compaction && later.any(|(_, it)| replaces(it));
        let is_unseen = own.unseen.iter().any(|unseen| unseen.contains(&offset));
        !own.numbers.contains(&number) && !is_replaced && !is_unseen && !self.ledger.missed.contains(&number)
    }

    fn source_of(&self, mirror: &Site) -> Option<&Site> {
        let id = mirror.stored().mirrored?.cluster_id;
        self.sites.iter().find(|site| site.state.as_ref().is_some_and(|state| state.cluster_id() == id))
    }

    pub(super) fn check_mirrors(&self) -> Result<(), String> {
        let [writer] = Vec::from_iter(self.sites.iter().filter(|site| site.is_writer()))[..] else {
            return Err("there is not exactly one writer".to_owned());
        };
        if !self.plan.loses_commits {
            self.check_has_acked(writer).map_err(|broken| format!("5: {broken}, and is no listed stray"))?;
        }
        for (mirror, source) in self.sites.iter().filter_map(|site| Some((site, self.source_of(site)?))) {
            for partition in 0..self.plan.partitions {
                let [own, theirs] = [mirror, source].map(|site| self.ledger.history(site, STREAM, partition));
                let is_other =
                    |it: &&StoredMessage| self.plan.loses_commits && theirs.messages.get(&it.offset) != Some(it);
                let is_missing =
                    |log, it: &&StoredMessage| !self.ledger.strays.contains(&it.number) && self.lacks(log, **it);
                if let Some(found) = theirs.messages.values().find(|it| is_missing(own, it)) {
                    return Err(format!("1: site {} lacks {found:?} of partition {partition}", mirror.index));
                }
                if let Some(found) = own.messages.values().find(|it| is_other(it) || is_missing(theirs, it)) {
                    return Err(format!(
                        "1: site {} has {found:?} in partition {partition}, and its source not",
                        mirror.index
                    ));
                }
            }
            if self.plan.removes_tombstones() {
                Self::check_deleted_keys(mirror, source)?;
            }
            self.check_last_positions(mirror, source)?;
        }
        Ok(())
    }

    /// A takeover moves a position across offsets without messages.
    pub(super) fn check_copied_positions(&self) -> Result<(), String> {
        let reports = self.reports.lock();
        for ((site, _), kept) in reports.positions.iter().filter(|_| !self.plan.loses_commits) {
            let logs = || self.ledger.all(0).filter(|(of, _)| of == site).map(|(_, log)| log);
            for (copy, position) in kept.iter().filter(|it| !it.is_own).filter_map(|it| Some((it, position_of(it)?))) {
                let passed = reports.position_max.min(position)..position;
                if logs().all(|log| position > log.end)
                    || logs().any(|log| log.messages.range(passed.clone()).next().is_some())
                {
                    return Err(format!(
                        "6: site {site} has {copy:?}, beyond its end or beyond {}",
                        reports.position_max
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_last_positions(&self, mirror: &Site, source: &Site) -> Result<(), String> {
        let reports = self.reports.lock();
        let stored = mirror.stored();
        for kind in [PositionKind::Cursor, PositionKind::Kafka].into_iter().filter(|_| !self.plan.loses_commits) {
            let find = |site: &Site, name: &str| {
                let kept = reports.positions.iter().filter(|((of, _), _)| *of == site.index).flat_map(|(_, kept)| kept);
                kept.into_iter().find(|it| it.kind == kind && it.name == name)
            };
            let committed =
                reports.mirror_commits.get(&(mirror.index, mirror.stream().map(|it| it.id), kind)).copied().flatten();
            if committed.is_some()
                && !stored.was_source
                && find(mirror, DIVERGING_GROUP).and_then(position_of) != committed
            {
                return Err(format!(
                    "6: site {} has {:?}, but committed {committed:?}",
                    mirror.index,
                    find(mirror, DIVERGING_GROUP)
                ));
            }
            let own = find(mirror, FOLLOWING_GROUP);
            let theirs = find(source, FOLLOWING_GROUP);
            let follows = self.plan.failover() == Failover::Switches
                && !stored.own_groups.iter().any(|it| it.ends_with(FOLLOWING_GROUP));
            let has_followed = match [own, theirs].map(|it| it.and_then(position_of)) {
                [Some(copy), Some(original)] if kind == PositionKind::Cursor && copy != original => {
                    let missed = Vec::from_iter(missed_by(mirror));
                    stops_before_missed(self.ledger.history(mirror, STREAM, 0), &missed, copy..original)
                }
                [copy, original] => copy == original,
            };
            if follows && own.is_none_or(|it| !it.is_own) && !has_followed {
                return Err(format!("6: site {} has {own:?}, and its source {theirs:?}", mirror.index));
            }
        }
        Ok(())
    }
}

/// The offsets of partition 0 that the mirror lists as missed.
fn missed_by(mirror: &Site) -> impl Iterator<Item = Range<Offset>> {
    let feeds = mirror.partition_states().into_iter().filter(|it| it.partition == 0).flat_map(|it| it.stored.feeds);
    feeds.flat_map(|feed| feed.missed).map(|span| Offset::new(span.start)..Offset::new(span.end))
}

/// A copied cursor never passes the mirror's last message. So it stays behind the source's if the mirror has missed the
/// message at that one, and has got no message since. `lag` reaches from the copy to the source's cursor.
fn stops_before_missed(log: &History, missed: &[Range<Offset>], lag: Range<Offset>) -> bool {
    !lag.is_empty()
        && missed.iter().any(|offsets| offsets.contains(&lag.end))
        && log.messages.range(lag.start.next()..).next().is_none()
}

fn position_of(positions: &Positions) -> Option<Offset> {
    positions.offsets.get(&0).map(|offset| Offset::new(offset.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Timestamp;

    use super::*;

    #[test]
    fn a_cursor_may_lag_only_at_the_last_message_before_a_missed_one() {
        let mut log = History::default();
        let offset = Offset::new(909);
        log.messages.insert(offset, StoredMessage { number: 1, offset, time: Timestamp::EPOCH });
        let missed = [Offset::new(899)..Offset::new(900), Offset::new(910)..Offset::new(922)];
        let may_lag = |copy, original| stops_before_missed(&log, &missed, Offset::new(copy)..Offset::new(original));
        assert!(may_lag(909, 918));
        assert!(!may_lag(908, 918), "the mirror has a later message");
        assert!(!may_lag(909, 922), "that message was not missed");
        assert!(!may_lag(919, 918), "the copy is ahead");
    }
}
