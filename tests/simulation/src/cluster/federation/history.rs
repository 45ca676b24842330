//! What each cluster has ever committed, and what its links have admitted to. It is read from the logs and from the
//! metadata, so a server's own idea of what is decided plays no part.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use liftbridge_commitlog::{Batch, BatchRole};
use liftbridge_proto::v1::PartitionSpan;
use liftbridge_types::{Offset, StreamId, Timestamp};

use super::plan::Kind;
use super::site::Site;
use super::{CONFLICTS, Federation, STREAM, application};
use crate::cluster::parcel::number_of;
use crate::cluster::replica::Replica;

/// A committed message in one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredMessage {
    pub(super) number: u64,
    pub(super) offset: Offset,
    pub(super) time: Timestamp,
}

/// One partition in one cluster.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) messages: BTreeMap<Offset, StoredMessage>,
    pub(super) numbers: BTreeSet<u64>,
    /// All before it was read.
    pub(super) end: Offset,
    /// Retention has removed these offsets before they were read.
    pub(super) unseen: Vec<Range<Offset>>,
    /// The messages of open transactions, by producer.
    open: BTreeMap<u64, Vec<StoredMessage>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LogKey {
    site: usize,
    stream: StreamId,
    partition: u32,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    logs: BTreeMap<LogKey, History>,
    /// Those of them that belong to the application. Its messages have numbers of their own.
    application_logs: BTreeSet<LogKey>,
    /// Each message as its own cluster has committed it.
    pub(super) originals: BTreeMap<u64, StoredMessage>,
    /// The messages that a link has listed as strays, or as missed.
    pub(super) strays: BTreeSet<u64>,
    pub(super) missed: BTreeSet<u64>,
    /// The end of the last gap that any cluster has made, by partition.
    pub(super) gap_ends: BTreeMap<u32, Offset>,
    copy_count: u64,
    /// Whether each cluster took publishers at the last look.
    pub(super) writers: BTreeMap<usize, bool>,
    pub(super) switch_count: u64,
}

static EMPTY_HISTORY: History = History {
    messages: BTreeMap::new(),
    numbers: BTreeSet::new(),
    end: Offset::ZERO,
    unseen: Vec::new(),
    open: BTreeMap::new(),
};

impl History {
    /// Returns the messages that have become committed.
    fn read(&mut self, leader: &Replica) -> Result<Vec<StoredMessage>, String> {
        let mut new = Vec::new();
        let end = leader.high_watermark();
        let Some(view) = leader.view().filter(|_| self.end < end) else { return Ok(new) };
        self.unseen.extend(Some(self.end..view.log_start()).filter(|unseen| !unseen.is_empty()));
        let mut reader = view.reader(self.end);
        loop {
            let batches = reader.read(end, usize::MAX).map_err(|error| format!("a log cannot be read: {error}"))?;
            if batches.is_empty() {
                break;
            }
            new.extend(batches.iter().flat_map(|batch| self.decide(batch, end)));
        }
        self.end = end;
        Ok(new)
    }

    fn decide(&mut self, batch: &Batch, end: Offset) -> Vec<StoredMessage> {
        let producer = batch.header().producer.map_or(0, |stamp| stamp.id);
        let offsets = self.end..end;
        let records = batch.records().flatten().filter(|record| offsets.contains(&record.offset));
        let messages = records
            .filter_map(|it| Some(StoredMessage { number: number_of(&it.value)?, offset: it.offset, time: it.time }));
        match batch.role() {
            BatchRole::Plain => return messages.collect(),
            BatchRole::Commit => return self.open.remove(&producer).unwrap_or_default(),
            BatchRole::Transactional => self.open.entry(producer).or_default().extend(messages),
            _ => drop(self.open.remove(&producer)),
        }
        Vec::new()
    }

    pub(super) fn in_span(&self, span: &PartitionSpan) -> impl Iterator<Item = u64> {
        self.messages.range(Offset::new(span.start)..Offset::new(span.end)).map(|(_, stored)| stored.number)
    }
}

impl Ledger {
    /// That of the stream that has the name now.
    pub(super) fn history(&self, site: &Site, name: &str, partition: u32) -> &History {
        let stream = site.state.as_ref().and_then(|state| state.streams().get(name));
        stream
            .and_then(|it| self.logs.get(&LogKey { site: site.index, stream: it.id, partition }))
            .unwrap_or(&EMPTY_HISTORY)
    }

    /// Those of one partition in all clusters, also of deleted streams.
    pub(super) fn all(&self, partition: u32) -> impl Iterator<Item = (usize, &History)> {
        let linked = self.logs.iter().filter(|(log, _)| !self.application_logs.contains(log));
        linked.filter(move |(log, _)| log.partition == partition).map(|(log, history)| (log.site, history))
    }

    pub(super) fn forget_logs(&mut self) {
        self.logs = Default::default();
        self.copy_count = Default::default();
    }

    pub(super) fn counts(&self) -> [(&'static str, u64); 5] {
        [
            ("messages committed", self.originals.len() as u64),
            ("messages copied", self.copy_count),
            ("strays", self.strays.len() as u64),
            ("messages missed", self.missed.len() as u64),
            ("switches", self.switch_count),
        ]
    }
}

impl Federation {
    /// Reads what the leaders of a cluster have committed since the last look.
    pub(super) fn observe(&mut self, site: usize) -> Result<(), String> {
        let leaders = self.sites[site].leaders().map(|leader| (leader.target(), leader));
        let mut found = Vec::new();
        let is_judged = |name: &str| [STREAM, CONFLICTS].contains(&name) || application::STREAMS.contains(&name);
        for (target, leader) in leaders.filter(|(it, _)| is_judged(it.name.as_str())) {
            let log = LogKey { site, stream: target.key.stream, partition: target.key.partition.get() };
            if application::STREAMS.contains(&target.name.as_str()) {
                self.ledger.application_logs.insert(log);
            }
            let new = self.ledger.logs.entry(log).or_default().read(leader)?;
            found.extend(new.into_iter().map(|stored| (log, stored, target.name.as_str() == STREAM)));
        }
        for (log, stored, is_linked) in found {
            if is_linked {
                self.on_committed(log, stored)
                    .map_err(|broken| format!("site {site}, partition {}: {stored:?}: {broken}", log.partition))?;
            }
            let history = self.ledger.logs.entry(log).or_default();
            history.messages.insert(stored.offset, stored);
            history.numbers.insert(stored.number);
        }
        self.observe_partition_states(site);
        Ok(())
    }

    fn on_committed(&mut self, log: LogKey, stored: StoredMessage) -> Result<(), String> {
        let published = self.message(stored.number);
        if published.will_abort {
            return Err("2: its transaction was never committed".to_owned());
        }
        if self.plan.loses_commits {
            self.ledger.copy_count += u64::from(published.site != log.site);
            self.ledger.originals.entry(stored.number).or_insert(stored);
            return Ok(());
        }
        let Some(original) = self.ledger.originals.get(&stored.number).copied() else {
            if published.site != log.site {
                return Err("2: its own cluster has not committed it".to_owned());
            }
            self.ledger.originals.insert(stored.number, stored);
            return self.check_offset(log.partition, stored);
        };
        self.ledger.copy_count += 1;
        match self.plan.kind {
            Kind::Mirror(_) if original == stored => Ok(()),
            Kind::Mirror(_) => Err(format!("1: its own cluster has it as {original:?}")),
            Kind::Merge(_) => self.check_merged(&self.ledger.logs[&log], stored),
        }
    }

    fn observe_partition_states(&mut self, site: usize) {
        let mut strays = Vec::new();
        let mut missed = Vec::new();
        for notes in self.sites[site].partition_states() {
            let gap_end = self.ledger.gap_ends.entry(notes.partition).or_default();
            *gap_end = notes.gaps.iter().map(|gap| gap.end).fold(*gap_end, Offset::max);
            let own = self.ledger.history(&self.sites[site], STREAM, notes.partition);
            strays.extend(notes.stored.strays.iter().flat_map(|span| own.in_span(span)));
            for feed in &notes.stored.feeds {
                let sources = self
                    .sites
                    .iter()
                    .filter(|it| it.stream().is_some_and(|it| it.created_at.as_nanos() == feed.identity));
                let logs = sources.map(|source| self.ledger.history(source, STREAM, feed.partition));
                missed.extend(logs.flat_map(|log| feed.missed.iter().flat_map(|span| log.in_span(span))));
            }
        }
        self.ledger.strays.extend(strays);
        self.ledger.missed.extend(missed);
    }
}
