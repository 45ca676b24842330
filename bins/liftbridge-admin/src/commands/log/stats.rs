//! `log stats`: counts what partitions contain, over every batch.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use indicatif::ProgressBar;
use liftbridge_client::Timestamp;
use liftbridge_commitlog::scan::ScanItem;
use liftbridge_commitlog::{Batch, HEADER_BYTES, master_keys_in_use};
use serde::Serialize;

use crate::commands::log::directory::{DirectoryArgument, FoundLog, PartitionArgument, rehearse, storage};
use crate::commands::log::keys::KeyArguments;
use crate::commands::log::unread::Unread;
use crate::commands::log::walk::Walk;
use crate::failure::{self, Failure};
use crate::output::{Format, Output, table};
use crate::progress;
use crate::values;

/// The most different keys that are counted in a partition; each takes 8 bytes of memory. With more keys, their
/// number is not shown.
const KEYS_TOLD_APART_MAX: usize = 8 * 1024 * 1024;

#[derive(Debug, clap::Args)]
pub(crate) struct StatsArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    #[command(flatten)]
    partition: PartitionArgument,
    #[command(flatten)]
    keys: KeyArguments,
}

/// What a partition contains.
#[derive(Debug, Default, Serialize)]
struct PartitionStats {
    directory: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    /// First offset of the log, and the offset that the next record gets.
    start: u64,
    end: u64,
    segments: usize,
    batches: u64,
    messages: u64,
    /// Number of messages with a key. `None` if a master key is needed to count them.
    keyed_messages: Option<u64>,
    /// Number of different keys. `None` if there are too many to count.
    keys: Option<usize>,
    stored_bytes: u64,
    /// Size of the same batches without compression and encryption. `None` if a master key is needed to find out.
    plain_bytes: Option<u64>,
    /// Number of batches by codec.
    codecs: BTreeMap<String, u64>,
    /// Number of files by the master key that decrypts them.
    master_keys: BTreeMap<String, usize>,
    first_time: Option<String>,
    newest_time: Option<String>,
    damaged_bytes: u64,
}

pub(super) fn run(arguments: &StatsArguments, output: &mut Output) -> Result<(), Failure> {
    let (mut rows, mut total) = (Vec::new(), Total::default());
    let logs = arguments.directory.partitions(Some(&arguments.partition))?;
    let mut unread = Unread::new(arguments.directory.is_one_log()?);
    for log in logs {
        let Some((stats, ranges)) = unread.found(Count::of(&log, &arguments.keys))? else { continue };
        if ranges > 0 {
            failure::tell(&Failure::Damaged { path: log.directory.clone(), ranges });
            unread.damaged += ranges as u64;
        }
        total.add(&stats);
        match output.format() {
            Format::Json => output.json(&stats)?,
            Format::Table => rows.push(log.name.cells().into_iter().chain(stats.cells()).collect()),
        }
    }
    if output.format() == Format::Table {
        output.line(&table(&COLUMNS, rows))?;
        if total.partitions > 1 {
            output.line(&total.text())?;
        }
    }
    output.flush()?;
    unread.result()
}

/// The sum over all partitions.
#[derive(Debug, Default)]
struct Total {
    partitions: usize,
    messages: u64,
    stored_bytes: u64,
    damaged_bytes: u64,
}

impl Total {
    fn add(&mut self, stats: &PartitionStats) {
        self.partitions += 1;
        self.messages += stats.messages;
        self.stored_bytes += stats.stored_bytes;
        self.damaged_bytes += stats.damaged_bytes;
    }

    fn text(&self) -> String {
        let Self { partitions, messages, stored_bytes, damaged_bytes } = self;
        format!("\n{partitions} partitions, {messages} messages, {stored_bytes} bytes stored, {damaged_bytes} damaged")
    }
}

/// A partition whose contents are being counted.
struct Count {
    stats: PartitionStats,
    /// The hashes of the keys seen so far. Two keys with the same hash count as one. That happens so rarely that it
    /// does not matter.
    keys: Option<HashSet<u64>>,
    hasher: RandomState,
    times: Option<(Timestamp, Timestamp)>,
    bar: ProgressBar,
}

impl Count {
    /// The contents of a partition, and the number of its damaged ranges.
    fn of(log: &FoundLog, keys: &KeyArguments) -> Result<(PartitionStats, usize), Failure> {
        let directory: &Path = &log.directory;
        let rehearsal = rehearse(directory)?;
        let (files, offsets) = (rehearsal.files(), rehearsal.offsets());
        let stats = PartitionStats {
            directory: directory.display().to_string(),
            stream: log.name.stream().map(str::to_owned),
            partition: log.name.partition(),
            start: offsets.start.get(),
            end: offsets.end.get(),
            segments: files.len(),
            stored_bytes: files.iter().map(|file| file.bytes).sum(),
            plain_bytes: Some(0),
            keyed_messages: Some(0),
            master_keys: master_keys_in_use(&*storage(directory)?)?,
            ..PartitionStats::default()
        };
        let bar = progress::bytes(stats.stored_bytes);
        let mut count = Self { stats, keys: Some(HashSet::new()), hasher: RandomState::new(), times: None, bar };
        let damaged = Walk::new(directory, Some(keys), offsets.start).run(|_, item| {
            count.add(item);
            Ok(())
        })?;
        Ok((count.finish(), damaged))
    }

    fn add(&mut self, item: &ScanItem) {
        match item {
            ScanItem::Damaged { bytes, .. } => {
                self.stats.damaged_bytes += bytes;
                self.bar.inc(*bytes);
            }
            ScanItem::Batch { batch, .. } => self.add_batch(batch),
        }
    }

    fn add_batch(&mut self, batch: &Batch) {
        let (header, stats) = (batch.header(), &mut self.stats);
        stats.batches += 1;
        stats.messages += u64::from(header.record_count);
        *stats.codecs.entry(batch.codec().to_string()).or_default() += 1;
        let first = self.times.map_or(header.append_time, |(first, _)| first);
        self.times = Some((first, header.latest_time()));
        self.bar.inc(u64::from(header.bytes));
        if header.is_encrypted {
            (stats.plain_bytes, stats.keyed_messages, self.keys) = (None, None, None);
            return;
        }
        let plain_bytes = match batch.unpacked_bytes() {
            0 => batch.bytes().len(),
            bytes => HEADER_BYTES + bytes,
        };
        stats.plain_bytes = stats.plain_bytes.map(|sum| sum + u64::try_from(plain_bytes).unwrap_or(u64::MAX));
        let (keys, hasher) = (&mut self.keys, &self.hasher);
        // The batch's checksum is correct, so its records are the ones that were checked when they were appended.
        let _ = batch.visit_keys(|_, key| {
            let Some(key) = key else { return };
            stats.keyed_messages = stats.keyed_messages.map(|count| count + 1);
            if let Some(known) = keys {
                known.insert(hasher.hash_one(key));
            }
        });
        if self.keys.as_ref().is_some_and(|keys| keys.len() > KEYS_TOLD_APART_MAX) {
            self.keys = None;
        }
    }

    fn finish(self) -> PartitionStats {
        self.bar.finish_and_clear();
        PartitionStats {
            keys: self.keys.map(|keys| keys.len()),
            first_time: self.times.map(|(first, _)| values::time_text(first)),
            newest_time: self.times.map(|(_, newest)| values::time_text(newest)),
            ..self.stats
        }
    }
}

const COLUMNS: [&str; 14] = [
    "STREAM",
    "PARTITION",
    "OFFSETS",
    "FILES",
    "BATCHES",
    "MESSAGES",
    "KEYED",
    "KEYS",
    "STORED",
    "PLAIN",
    "CODECS",
    "MASTER KEYS",
    "TIMES",
    "DAMAGED",
];

impl PartitionStats {
    fn cells(&self) -> Vec<String> {
        let known = |value: Option<String>| value.unwrap_or_else(|| "?".to_owned());
        let counts = |counts: Vec<String>| if counts.is_empty() { "-".to_owned() } else { counts.join(",") };
        let times = self.first_time.as_ref().zip(self.newest_time.as_ref());
        vec![
            format!("{}..{}", self.start, self.end),
            self.segments.to_string(),
            self.batches.to_string(),
            self.messages.to_string(),
            known(self.keyed_messages.map(|count| count.to_string())),
            known(self.keys.map(|count| count.to_string())),
            self.stored_bytes.to_string(),
            known(self.plain_bytes.map(|bytes| bytes.to_string())),
            counts(self.codecs.iter().map(|(codec, count)| format!("{codec}:{count}")).collect()),
            counts(self.master_keys.iter().map(|(key, count)| format!("{key}:{count}")).collect()),
            times.map_or_else(|| "-".to_owned(), |(first, newest)| format!("{first}..{newest}")),
            self.damaged_bytes.to_string(),
        ]
    }
}
