//! One server's files are cut, deleted or set back while all servers are down. Then some servers start, and the others
//! stay away for a while. One of those that start may lack the newest records.
//!
//! The rule: a committed record is read again, or its loss is reported before a client can read past it. The usual
//! checkers see to that. They leave out a partition in two cases only:
//!
//! - The harmed server had the only copy. If its files show the loss, it must report it.
//! - No file shows the loss, and every complete replica stays away. When such a replica returns, it must keep its copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::partition_directory;
use liftbridge_commitlog::{JOURNAL_DIRECTORY, Journal, JournalOptions, Volume};
use liftbridge_metadata_raft::{ClusterState, Command, ElectUnclean, Partition, PartitionName, Stream};
use liftbridge_types::{Offset, PartitionId};

use super::World;
use crate::cluster::files::{Files, Harm};
use crate::cluster::medium::durable_files;
use crate::cluster::replica::{Replica, is_irreconcilable};
use crate::cluster::server::Server;
use crate::cluster::settings::LAG_MAX;
use crate::cluster::words::{PartitionKey, broker, server};
use crate::read_back::Seen;

/// How long messages are published that the older files do not have.
const PUBLISHING: Duration = Duration::from_secs(1);
/// The time within which a replica notes its high watermark on disk.
const NOTING: Duration = Duration::from_millis(600);
/// The longest time between the starts of two servers that start together, and the longest absence, in milliseconds.
const START_DISTANCE_MAX: u64 = 400;
const ABSENCE_MAX: u64 = 20_000;
/// The directories that belong to no partition.
const SERVER_DIRECTORIES: [&str; 4] = ["", "raft", "raft/snapshots", JOURNAL_DIRECTORY];

/// The server whose files were harmed, until the cluster has recovered.
#[derive(Debug, Default)]
pub(super) struct Harmed {
    pub(super) server: u64,
    /// Whether a file of its identity or its metadata was hit. Then it may refuse to start, and is replaced.
    pub(super) may_refuse_start: bool,
    /// Offsets that the only replica has lost, and must report.
    to_report: BTreeMap<PartitionKey, Offset>,
    /// Copies that replicas must keep although their leader may have lost them without a trace.
    to_keep: Vec<KeptCopy>,
    /// What was committed before the harm. A sole in-sync replica later shows a watermark beyond damaged offsets too.
    committed_ends: BTreeMap<PartitionKey, Offset>,
}

#[derive(Debug)]
struct KeptCopy {
    server: u64,
    partition: PartitionKey,
    directory: String,
    end: Offset,
}

/// A partition of the harmed server, as it was when the servers went down.
#[derive(Debug)]
struct Exposed {
    key: PartitionKey,
    directory: String,
    is_replicated: bool,
    /// Whether a leader compares its log with others after a restart. It does not if one in-sync replica is enough.
    compares: bool,
    /// The other replicas that have every committed record, each with a high watermark that is on its disk.
    complete: BTreeMap<u64, Offset>,
    /// The part of the log that the harmed server knew to be committed.
    known: Range<Offset>,
}

/// What is planned for one run.
#[derive(Debug)]
struct Plan {
    victim: u64,
    late: BTreeSet<u64>,
    /// Whether records may be lost for good. Such a run checks less afterwards, so few are.
    allows_loss: bool,
    older: BTreeMap<String, Files>,
}

impl World {
    /// Returns `false` if this world does not allow the test.
    pub(super) fn try_harming_files(&mut self) -> Result<bool, String> {
        // Another replica that lacks records may become the one that the others follow.
        let is_whole = self.rotten.is_none() && !self.is_lossy() && self.given_up.is_empty();
        let Some(state) = self.furthest_state().filter(|_| is_whole) else { return Ok(false) };
        let victim = self.one_of(|_| true).expect("a world has servers");
        let older = self.durable_directories(&state, victim)?;
        let behind = self.dice.percent(60).then(|| self.another_server(victim));
        if let Some(behind) = behind {
            self.end(behind);
            self.keep_busy_for(LAG_MAX + PUBLISHING)?;
        }
        self.keep_busy_for(PUBLISHING)?;
        let Some(exposed) = self.end_all_servers(victim)? else { return Ok(true) };
        let late = self.choose_late(victim, behind);
        let mut plan = Plan { victim, late, allows_loss: self.dice.percent(25), older };
        let committed_ends = exposed.iter().map(|it| (it.key, self.rules.watermarks.highest(it.key))).collect();
        self.harmed = Some(Harmed { server: victim, committed_ends, ..Harmed::default() });
        match self.dice.percent(20) && exposed.iter().all(|it| it.compares && !it.complete.is_empty()) {
            true => self.harm_server_file(&mut plan)?,
            false => self.harm_partitions(&plan, &exposed)?,
        }
        self.start_together(self.numbers(|server| !plan.late.contains(&server.number)))?;
        let absence = Duration::from_millis(if plan.late.is_empty() { 0 } else { self.dice.below(ABSENCE_MAX) });
        self.keep_busy_for(absence)?;
        self.notice_waiting_partitions()?;
        self.start_together(Vec::from_iter(plan.late))?;
        Ok(true)
    }

    /// The servers that stay away. In the worst case the victim and the server that is behind have a majority without
    /// the complete replicas. Chance alone would rarely find that case.
    fn choose_late(&mut self, victim: u64, behind: Option<u64>) -> BTreeSet<u64> {
        let mut late = self.numbers(|server| server.number != victim);
        match behind.filter(|_| self.dice.percent(70)) {
            Some(behind) => {
                late.retain(|number| *number != behind);
                while late.len() > (self.servers.len() - 1) / 2 {
                    late.swap_remove(self.dice.index(late.len()));
                }
            }
            None => late.retain(|_| self.dice.percent(40)),
        }
        BTreeSet::from_iter(late)
    }

    /// Ends the waits that no replica can end, as an operator would when all servers are back. With a minimum of one,
    /// the cluster does not know which follower has every committed record. The usual rules go on checking that none
    /// of them is given up. An index also shows the loss of uncommitted records, whose offsets become a gap.
    pub(super) fn end_hopeless_waits(&mut self) -> Result<(), String> {
        let are_all_back = self.servers.values().all(Server::serves);
        let Some(state) = self.furthest_state().filter(|_| are_all_back) else { return Ok(()) };
        for stream in state.streams().iter().filter(|stream| stream.overrides.min_isr == Some(1)) {
            for (partition, agreed) in stream.numbered_partitions() {
                let key = PartitionKey { stream: stream.id, partition };
                if let Some(loss) = agreed.loss.as_ref().filter(|_| self.waits_in_vain(key, agreed)) {
                    let before_harm = self.harmed.as_ref().and_then(|harmed| harmed.committed_ends.get(&key));
                    let committed_end = before_harm.copied().unwrap_or_else(|| self.rules.watermarks.highest(key));
                    self.rules.replicas.on_wait_ended(key, &loss.offsets, committed_end);
                    self.count("waits that an operator ended");
                    self.elect_uncleanly(stream, partition)?;
                }
            }
        }
        Ok(())
    }

    /// Whether a partition without a leader waits for records that no other replica has completely.
    fn waits_in_vain(&self, key: PartitionKey, agreed: &Partition) -> bool {
        let Some(loss) = agreed.loss.as_ref().filter(|_| agreed.leader.is_none()) else { return false };
        let mut others = agreed.replicas.iter().filter(|id| **id != loss.replica);
        others.all(|id| self.lacks(server(id), key, &loss.offsets))
    }

    /// Whether a running replica ends before these committed offsets do, or has damage or other records there.
    fn lacks(&self, number: u64, key: PartitionKey, offsets: &Range<Offset>) -> bool {
        let is_short = self.replica(number, key).is_some_and(|replica| replica.log_end() < offsets.end);
        let Ok(Some(found)) = self.stored(number, key, offsets.clone()) else { return is_short };
        let is_other = |record: &Seen| self.rules.replicas.check_read(key, record.offset, &record.value).is_err();
        is_short || !found.damaged.is_empty() || found.seen.iter().any(is_other)
    }

    pub(super) fn elect_uncleanly(&mut self, stream: &Stream, partition: PartitionId) -> Result<(), String> {
        let partition = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition };
        self.ask(Command::ElectUnclean(ElectUnclean { partition, to: None }), None).map(drop)
    }

    /// Reads the logs of the harmed server, as its scrubbing would after some minutes. A start does not read sealed
    /// files whose index seems to fit.
    pub(super) fn scrub_harmed_files(&mut self) -> Result<(), String> {
        let Some(number) = self.harmed.as_ref().map(|harmed| harmed.server) else { return Ok(()) };
        let Some(process) = &self.servers[&number].process else { return Ok(()) };
        for key in Vec::from_iter(process.replicas().keys().copied()) {
            let damaged = self.contents(number, key)?.map(|contents| contents.damaged).unwrap_or_default();
            damaged.into_iter().try_for_each(|offsets| self.with(number, |it| it.note_damage(key, offsets)))?;
        }
        Ok(())
    }

    /// Checks the partitions that the usual rules leave out. From now on no other partition may be damaged.
    pub(super) fn check_harmed_files(&mut self) -> Result<(), String> {
        let Some(harmed) = self.harmed.take() else { return Ok(()) };
        for (key, offset) in harmed.to_report {
            let Some(contents) = self.contents(harmed.server, key)? else { continue };
            if offset >= contents.offsets.start && !contents.damaged.iter().any(|damaged| damaged.contains(&offset)) {
                return Err(format!("the only replica of {key} has lost offset {offset}, and does not report that"));
            }
            self.count("losses reported by an only replica");
        }
        harmed.to_keep.iter().try_for_each(|copy| self.check_copy(copy))
    }

    fn check_copy(&self, KeptCopy { server, partition, directory, end }: &KeptCopy) -> Result<(), String> {
        if self.has_former_replica(*server, directory, *end) {
            self.count("copies kept after healing");
            return Ok(());
        }
        // If its files were deleted, that was judged then.
        let Some(replica) = self.replica(*server, *partition) else { return Ok(()) };
        let lost = || format!("server {server} has not kept its copy of {partition} up to {end}: {}", replica.shown());
        if replica.sight.offline.as_deref().is_some_and(is_irreconcilable) {
            self.count("losses reported by a returning replica");
            let last_offsets = self.durable(*server, directory)?.last_offsets();
            let is_kept = last_offsets.last().is_none_or(|last| last.next() >= *end);
            return is_kept.then_some(()).ok_or_else(lost);
        }
        let Some(contents) = self.contents(*server, *partition)? else { return Ok(()) };
        for (offset, value) in contents.records.iter().filter(|(offset, _)| offset < end) {
            self.rules.replicas.check_read(*partition, *offset, value).map_err(|_| lost())?;
        }
        (contents.offsets.end >= *end).then_some(()).ok_or_else(lost)
    }

    /// Kills the other servers, and then the victim, which has had the time to note what it knows.
    fn end_all_servers(&mut self, victim: u64) -> Result<Option<Vec<Exposed>>, String> {
        let mut noted = BTreeMap::new();
        for (number, process) in self.servers.iter().filter_map(|(id, server)| Some((*id, server.process.as_ref()?))) {
            noted.extend(process.replicas().iter().map(|(key, replica)| ((number, *key), replica.high_watermark())));
        }
        self.keep_busy_for(NOTING)?;
        let Some(state) = self.furthest_state() else { return Ok(None) };
        let mut exposed = self.exposed_partitions(&state, victim, &noted);
        self.numbers(|server| server.number != victim).into_iter().for_each(|number| self.end(number));
        self.keep_busy_for(NOTING)?;
        for partition in &mut exposed {
            let replica = self.replica(victim, partition.key);
            let start = replica.and_then(|replica| replica.log_start).unwrap_or_default();
            partition.known = start..partition.known.end.min(replica.map_or(start, Replica::high_watermark));
        }
        self.end(victim);
        Ok(Some(exposed))
    }

    fn exposed_partitions(
        &self,
        state: &ClusterState,
        victim: u64,
        noted: &BTreeMap<(u64, PartitionKey), Offset>,
    ) -> Vec<Exposed> {
        let mut exposed = Vec::new();
        for stream in state.streams().iter() {
            for (partition, agreed) in stream.numbered_partitions() {
                let key = PartitionKey { stream: stream.id, partition };
                let Some(own) = self.replica(victim, key).filter(|_| agreed.replicas.contains(&broker(victim))) else {
                    continue;
                };
                let committed_end = self.rules.watermarks.highest(key);
                let has_all = |number: &u64| self.replica(*number, key).is_some_and(|it| it.log_end() >= committed_end);
                let electable = agreed.isr.iter().chain(agreed.eligible.iter()).map(server);
                let complete = electable.filter(|number| *number != victim).filter(has_all);
                exposed.push(Exposed {
                    key,
                    directory: partition_directory(stream, partition),
                    is_replicated: agreed.replicas.len() > 1,
                    compares: stream.overrides.min_isr != Some(1),
                    complete: complete.map(|it| (it, noted.get(&(it, key)).copied().unwrap_or_default())).collect(),
                    known: Offset::ZERO..own.high_watermark(),
                });
            }
        }
        exposed
    }

    fn harm_partitions(&mut self, plan: &Plan, exposed: &[Exposed]) -> Result<(), String> {
        // The journal would put the newest bytes back.
        let volume = self.servers[&plan.victim].power.volume.clone();
        Journal::open(Arc::new(volume.clone()), JournalOptions::default()).map_err(|error| error.to_string())?;
        for partition in exposed {
            let storage = volume.directory(&partition.directory);
            let files = Files::read(&*storage).map_err(|error| error.to_string())?;
            let harm = match self.dice.below(10) {
                0 => Some(Harm::DeleteAll),
                1 | 2 => Some(Harm::SetBackAll),
                _ => Harm::to_one_of(&files, &mut self.dice),
            };
            let Some((harm, older)) = harm.zip(plan.older.get(&partition.directory)) else { continue };
            let harmed = files.after(&harm, older);
            let readable = harmed.without_logs_that_lost_their_keys(&files);
            let first_lost_of = |offsets_of: fn(&Files) -> Vec<Offset>| {
                let left = offsets_of(&readable);
                offsets_of(&files).into_iter().find(|offset| *offset >= partition.known.start && !left.contains(offset))
            };
            // A server cannot know that a batch which it has lost had no records left. So it reports damage there,
            // which only a complete replica can repair.
            let first_lost_batch = || first_lost_of(Files::last_offsets_of_all_batches);
            let first_lost = first_lost_of(Files::last_offsets)
                .or_else(|| partition.complete.is_empty().then(first_lost_batch).flatten());
            // A server that has lost a whole log stops counting as a replica, even if the log had no record left.
            let first_lost = first_lost.or((harm == Harm::DeleteAll).then_some(partition.known.start));
            if first_lost.is_none_or(|offset| self.accepts_loss(plan, partition, &harm, offset)) {
                self.trace.tell(format!("{:?} {} on server {}: {harm:?}", self.now, partition.key, plan.victim));
                self.count(harm.name());
                // Only that file knows the stamps of removed batches.
                if harm.file() == Some("producers") {
                    self.producers.gapped.insert(partition.key);
                }
                harmed.write(&*storage).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    /// Whether the victim may lose the records from `first_lost` on. Notes what is expected of the cluster then.
    fn accepts_loss(&mut self, plan: &Plan, partition: &Exposed, harm: &Harm, first_lost: Offset) -> bool {
        let key = partition.key;
        let has_trace = match harm {
            // The server knows that it had a log. With a minimum of one, only an operator can elect another replica.
            Harm::DeleteAll => partition.compares,
            Harm::SetBackAll => false,
            _ => first_lost < partition.known.end,
        };
        let is_helped = partition.compares && partition.complete.keys().any(|number| !plan.late.contains(number));
        if !partition.complete.is_empty() && (has_trace || is_helped) {
            return true;
        }
        if !plan.allows_loss || self.reserved.contains(&key.stream) {
            return false;
        }
        self.given_up.insert(key);
        let Some(harmed) = &mut self.harmed else { return false };
        if !partition.is_replicated && has_trace && *harm != Harm::DeleteAll {
            harmed.to_report.insert(key, first_lost);
        }
        let copy = |(server, end): (&u64, &Offset)| KeptCopy {
            server: *server,
            partition: key,
            directory: partition.directory.clone(),
            end: *end,
        };
        harmed.to_keep.extend(partition.complete.iter().map(copy));
        true
    }

    /// Harms a file that belongs to no partition. The power fails first, so that the journal has the only copy of the
    /// newest records.
    fn harm_server_file(&mut self, plan: &mut Plan) -> Result<(), String> {
        let power = self.servers[&plan.victim].power.clone();
        power.crash();
        let directory = SERVER_DIRECTORIES[self.dice.index(SERVER_DIRECTORIES.len())];
        let storage = power.volume.directory(directory);
        let files = Files::read(&*storage).map_err(|error| error.to_string())?;
        let Some(harm) = Harm::to_one_of(&files, &mut self.dice) else { return Ok(()) };
        self.trace.tell(format!("{:?} `{directory}` on server {}: {harm:?}", self.now, plan.victim));
        self.count("files of a whole server harmed");
        // The power cut may have taken the notes that would show what the journal has lost.
        if directory == JOURNAL_DIRECTORY {
            plan.late.clear();
        }
        if let Some(harmed) = &mut self.harmed {
            harmed.may_refuse_start = true;
        }
        files.after(&harm, &plan.older[directory]).write(&*storage).map_err(|error| error.to_string())
    }

    /// Counts the partitions that wait for lost records. An operator ends the wait of those that are given up anyway.
    fn notice_waiting_partitions(&mut self) -> Result<(), String> {
        let Some(state) = self.furthest_state() else { return Ok(()) };
        for stream in state.streams().iter() {
            for (partition, _) in stream.numbered_partitions().filter(|(_, agreed)| agreed.loss.is_some()) {
                self.count("partitions that waited for lost records");
                if self.given_up.contains(&PartitionKey { stream: stream.id, partition }) {
                    self.elect_uncleanly(stream, partition)?;
                }
            }
        }
        Ok(())
    }

    fn start_together(&mut self, mut numbers: Vec<u64>) -> Result<(), String> {
        while !numbers.is_empty() {
            let next = numbers.swap_remove(self.dice.index(numbers.len()));
            self.start(next)?;
            let end = self.now + Duration::from_millis(self.dice.below(START_DISTANCE_MAX));
            while self.now < end {
                self.beat(Duration::from_millis(10))?;
                self.publish()?;
                self.keep_clients_busy()?;
            }
        }
        Ok(())
    }

    fn keep_busy_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now + time;
        while self.now < end {
            self.short_beat()?;
            self.keep_clients_busy()?;
        }
        Ok(())
    }

    /// The files of a server that would survive a power cut now, by directory.
    fn durable_directories(&self, state: &ClusterState, number: u64) -> Result<BTreeMap<String, Files>, String> {
        let mut directories = Vec::from(SERVER_DIRECTORIES.map(String::from));
        for stream in state.streams().iter() {
            directories.extend(stream.numbered_partitions().map(|(id, _)| partition_directory(stream, id)));
        }
        directories.into_iter().map(|path| Ok((path.clone(), self.durable(number, &path)?))).collect()
    }

    fn durable(&self, number: u64, directory: &str) -> Result<Files, String> {
        Files::read(&*durable_files(&self.servers[&number].power.volume, directory)).map_err(|error| error.to_string())
    }
}
