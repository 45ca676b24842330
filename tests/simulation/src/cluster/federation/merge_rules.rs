//! The rules of merges. Each message about a broken one begins with its number in `docs/internals/simulation.md`.

use std::collections::BTreeMap;

use super::clients::key_of_message;
use super::history::{History, StoredMessage};
use super::plan::Cleaning;
use super::site::Site;
use super::{CONFLICTS, Federation, STREAM};

impl Federation {
    /// For a message that a merge has just added to `log`.
    pub(super) fn check_merged(&self, log: &History, new: StoredMessage) -> Result<(), String> {
        if log.numbers.contains(&new.number) {
            return Err("7: it is stored twice".to_owned());
        }
        let origin = self.message(new.number).site;
        let originals = &self.ledger.originals;
        match log.messages.values().rfind(|it| self.message(it.number).site == origin) {
            Some(last) if originals[&last.number].offset > originals[&new.number].offset => {
                Err(format!("7: its own cluster has it before {last:?}"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_merges(&self, rule: &str) -> Result<(), String> {
        for (site, partition) in self.sites.iter().flat_map(|site| (0..self.plan.partitions).map(move |id| (site, id)))
        {
            let log = self.ledger.history(site, STREAM, partition);
            let place = format!("site {}, partition {partition}", site.index);
            if log.numbers.len() < log.messages.len() {
                return Err(format!("7: {place} has a message twice"));
            }
            if self.plan.loses_commits {
                continue;
            }
            let originals = self.ledger.originals.values().filter(|it| self.message(it.number).partition == partition);
            let mut missing = originals.filter_map(|it| Some((self.check_arrived(site, *it, rule).err()?, it)));
            let unseen = log.unseen.iter().map(|it| it.end.since(it.start)).sum::<u64>();
            if let Some((broken, message)) = missing.nth(usize::try_from(unseen).expect("there are few")) {
                return Err(format!("{broken}: {place}, {message:?}"));
            }
            if rule != "all" {
                self.check_table(log, partition).map_err(|broken| format!("8: {place}: {broken}"))?;
            }
        }
        Ok(())
    }

    fn check_arrived(&self, site: &Site, original: StoredMessage, rule: &str) -> Result<(), &'static str> {
        let StoredMessage { number, time, .. } = original;
        let ledger = &self.ledger;
        let published = self.message(number);
        let [log, at_origin] =
            [site, &self.sites[published.site]].map(|it| ledger.history(it, STREAM, published.partition));
        let has_key = |it: &&StoredMessage| it.number != number && key_of_message(it.number) == key_of_message(number);
        let is_replaced =
            |log: &History| log.messages.values().filter(has_key).any(|it| ledger.originals[&it.number].time >= time);
        let is_compacted = self.plan.cleaning == Cleaning::Compaction && is_replaced(at_origin);
        if log.numbers.contains(&number) || ledger.missed.contains(&number) || is_compacted {
            Ok(())
        } else if rule == "all" || !is_replaced(log) {
            Err("7: a message has not arrived")
        } else if rule == "report" && !ledger.history(site, CONFLICTS, 0).numbers.contains(&number) {
            Err("9: a loser is not reported")
        } else {
            Ok(())
        }
    }

    fn check_table(&self, log: &History, partition: u32) -> Result<(), String> {
        let table =
            |log: &History| BTreeMap::from_iter(log.messages.values().map(|it| (key_of_message(it.number), it.number)));
        let own = table(log);
        let first = table(self.ledger.history(&self.sites[0], STREAM, partition));
        if own != first {
            return Err(format!("its table is {own:?}, and that of site 0 is {first:?}"));
        }
        let has_lost =
            |number: &&u64| self.message(**number).has_read.is_some_and(|read| own.values().any(|it| *it == read));
        match self.ledger.originals.keys().find(has_lost) {
            Some(number) => Err(format!("message {number} has lost against one that its writer had read")),
            None => Ok(()),
        }
    }
}
