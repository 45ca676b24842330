//! The limits of streams, and the rule for what leaves the beginning of a log: a user has trimmed it, the archive has
//! it, or the stream's agreed limits let it go at the true time.

use std::ops::Range;
use std::time::Duration;

use liftbridge_commitlog::Volume as _;
use liftbridge_commitlog::scan::log_files;
use liftbridge_metadata_raft::Stream;
use liftbridge_types::{Offset, SettingOverrides, TopicConfigs};

use super::World;
use crate::cluster::checkers::{Limit, Promise, Remainder, Verdict};
use crate::cluster::defaults::LONGER_THAN_RUN;
use crate::cluster::excuse::Excuse;
use crate::cluster::words::PartitionKey;

/// The tightest limits that a server may go by for one stream.
#[derive(Debug)]
struct Limits {
    bytes: Option<Limit>,
    messages: Option<Limit>,
    age: Option<Duration>,
}

/// The settings of a stream that keeps everything, whatever the servers' defaults are.
pub(super) fn without_limits() -> SettingOverrides {
    SettingOverrides {
        retention_max_age: Some(Duration::ZERO),
        retention_max_bytes: Some(0),
        retention_max_messages: Some(0),
        ..SettingOverrides::default()
    }
}

impl World {
    /// The limits of a new stream. Those that it leaves out follow the servers' defaults.
    pub(super) fn some_limits(&mut self) -> SettingOverrides {
        if let Some(age) = self.clocks.age_of_messages() {
            // Messages are then removed for their age only.
            return SettingOverrides { retention_max_age: Some(age), ..without_limits() };
        }
        let retention_max_age = self.dice.percent(30).then_some(LONGER_THAN_RUN);
        let mut limits = SettingOverrides { retention_max_age, ..SettingOverrides::default() };
        let marker = match self.dice.below(4) {
            0 => {
                limits.retention_max_bytes = Some(1000 + self.dice.below(5000));
                TopicConfigs::BYTES_RULE
            }
            1 => {
                limits.retention_max_messages = Some(10 + self.dice.below(50));
                TopicConfigs::MESSAGES_RULE
            }
            _ => return limits,
        };
        // A limit without a marker is one that release 0.1.3 has stored.
        if self.upgrade.is_none() && self.dice.percent(85) {
            let rule = if self.dice.percent(60) { TopicConfigs::AT_MOST } else { TopicConfigs::AT_LEAST };
            limits.topic_configs.set(marker, rule);
        }
        limits
    }

    /// Checks the messages that a server has removed from the beginning of a log.
    pub(super) fn on_let_go(
        &mut self,
        number: u64,
        partition: PartitionKey,
        offsets: Range<Offset>,
        remainder: Remainder,
    ) -> Verdict {
        self.trace.tell(format!("{:?} server {number} removes {offsets:?} of {partition}", self.now));
        if self.begins_inside_sealed_file(number, partition, offsets.end) {
            self.count("logs that begin inside a sealed file");
        }
        let Some(state) = self.servers[&number].state() else { return Ok(()) };
        let Some(stream) = state.streams().iter().find(|stream| stream.id == partition.stream) else { return Ok(()) };
        let Some(agreed) = stream.partition(partition.partition) else { return Ok(()) };
        let archived_end = agreed.archive.pointer.as_ref().filter(|it| !it.is_compacted).map(|it| it.end);
        // What another replica has removed was judged then.
        let judged_end = self.log_starts.get(&partition).copied();
        let free_end = archived_end.into_iter().chain(judged_end).fold(agreed.trimmed_to, Offset::max);
        // A file that compaction has emptied goes with any cleaning.
        let is_compacted = self.compacted.contains(&stream.id);
        let needed_end = match is_compacted && !self.reserved.contains(&stream.id) {
            true => self.rules.replicas.end_of_unreplaced(partition, offsets.end),
            false => offsets.end,
        };
        if needed_end <= free_end.max(offsets.start) {
            return Ok(());
        }
        self.count("removals judged by their limits");
        let limits = self.limits_of(number, stream);
        let segment_bytes_max =
            stream.overrides.segment_max_bytes.unwrap_or(self.servers[&1].settings.segment_bytes_max);
        if limits.messages.is_some_and(|limit| limit.allows_messages(remainder, offsets.end.since(offsets.start)))
            || limits.bytes.is_some_and(|limit| limit.allows_bytes(remainder, segment_bytes_max))
        {
            return Ok(());
        }
        let Err(broken) = self.check_age(partition, offsets.start.max(free_end)..needed_end, limits.age) else {
            return Ok(());
        };
        let is_excused = self.excuses(Excuse::CompactedBytes, is_compacted && limits.bytes.is_some())
            || self.excuses(Excuse::WrongClock, limits.age.is_some() && self.may_trust_wrong_clock())
            || self.may_be_damaged(number, partition);
        if is_excused { Ok(()) } else { Err(format!("server {number}: {broken}: {limits:?}, {remainder:?}")) }
    }

    /// Such a file gets a hole.
    fn begins_inside_sealed_file(&self, number: u64, partition: PartitionKey, start: Offset) -> bool {
        let Some(replica) = self.replica(number, partition) else { return false };
        let directory = replica.probe.directory();
        let storage = self.servers[&number].power.volume.synced(&directory).directory(&directory);
        let files = log_files(&*storage).unwrap_or_default();
        files.windows(2).any(|pair| pair[0].base < start && start < pair[1].base)
    }

    fn limits_of(&self, number: u64, stream: &Stream) -> Limits {
        let defaults = self.tightest_defaults(number);
        let overrides = &stream.overrides;
        // A stream from before an upgrade keeps the old rule of a default.
        let of_default = if self.upgrade.is_some() { Promise::WholeSegments } else { Promise::ThreeQuarters };
        let limit = |own: Option<u64>, default: Option<u64>, marker| match own {
            Some(0) => None,
            Some(size) => {
                Some(Limit { size, promise: Promise::of(overrides.topic_configs.get::<String>(marker).as_deref()) })
            }
            None => default.map(|size| Limit { size, promise: of_default }),
        };
        Limits {
            bytes: limit(overrides.retention_max_bytes, defaults.bytes, TopicConfigs::BYTES_RULE),
            messages: limit(overrides.retention_max_messages, defaults.messages, TopicConfigs::MESSAGES_RULE),
            age: overrides.retention_max_age.or(defaults.age).filter(|age| !age.is_zero()),
        }
    }

    fn check_age(&self, partition: PartitionKey, offsets: Range<Offset>, age: Option<Duration>) -> Verdict {
        let Some(age) = age else { return Err(format!("{partition}: no limit lets {offsets:?} go")) };
        let newest = (self.now + self.clocks.skew_max()).saturating_sub(age);
        let dated_end = self.rules.ages.end_of_dated_behind(partition, offsets.start).min(offsets.end);
        let checked = self.rules.ages.on_removed(partition, offsets.clone(), newest);
        if self.excuses(Excuse::DatedBehind, checked.is_err() && dated_end > offsets.start) {
            return self.rules.ages.on_removed(partition, dated_end..offsets.end, newest);
        }
        checked
    }
}
