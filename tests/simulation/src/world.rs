//! The world of the single partition: its volume, publishers, subscribers and accidents. It carries out the actions
//! and passes the results to the checkers.

mod accidents;
mod journaling;
mod reading;
mod writing;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{
    Compaction, CompactionOptions, FaultyVolume, ForwardReader, Journal, LogOptions, RecoveryReport, RetentionLimits,
    SyncPolicy,
};
use liftbridge_dice::Dice;
use liftbridge_types::{Codec, Compression, LeaderEpoch, Offset, Timestamp};

use super::action::Action;
use super::checkers::{AckedMessages, Offsets, Stop, Watermark, check_recovered};
use super::model::Model;
use super::partition::{DIRECTORY, Partition};
use super::read_back::read;
use super::trace::Trace;

/// How many openings may fail in a row. Each planned fault fails one, and a full disk gets more space after an
/// opening has failed.
const OPENINGS_MAX: usize = 32;

/// During an opening the power may fail after any of this many storage operations.
const OPENING_OPERATIONS: u64 = 40;
/// The most nanoseconds by which the clock is set back: a little, or so far that it must have been wrong before.
const CLOCK_STEP_MAX: u64 = 3_000_000_000;
const CLOCK_STEP_FAR_MAX: u64 = 200_000_000_000;
/// One of this many times the clock is set back far.
const CLOCK_STEPS_PER_FAR_ONE: u64 = 4;

/// The time at which the world begins.
const BEGINNING: Timestamp = Timestamp::from_nanos(1_000_000_000_000);

/// The result of a step: a sentence for the trace, or the broken rule.
type Step = Result<String, String>;

/// The world of one seed.
pub(super) struct World {
    dice: Dice,
    now: Timestamp,
    volume: FaultyVolume,
    options: LogOptions,
    /// `None` only while it is being opened.
    partition: Option<Partition>,
    journal: Option<Arc<Journal>>,
    subscriber: Option<ForwardReader>,
    /// A compaction that has begun.
    compaction: Option<Compaction>,
    model: Model,
    /// The highest offset at which the log may start. Set after a clean-up has failed half-way, until the log is
    /// opened again.
    unsure_start: Option<Offset>,
    acked: AckedMessages,
    offsets: Offsets,
    watermark: Watermark,
    trace: Trace,
    published: u64,
    lives: u64,
}

impl World {
    /// The world before the first step.
    pub(super) fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let options = options(&mut dice);
        Self {
            now: BEGINNING,
            volume: FaultyVolume::new(dice.number()),
            options,
            partition: None,
            journal: None,
            subscriber: None,
            compaction: None,
            model: Model::default(),
            unsure_start: None,
            acked: AckedMessages::default(),
            offsets: Offsets,
            watermark: Watermark::default(),
            trace: Trace::default(),
            published: 0,
            lives: 0,
            dice,
        }
    }

    /// Carries out one step.
    pub(super) fn step(&mut self, step: u64) -> Result<(), String> {
        if self.partition.is_none() {
            let opened = self.open(Stop::Failed)?;
            self.trace.tell(format!("{step} {opened}"));
        }
        self.now = self.now.plus(Duration::from_micros(1 + self.dice.below(1000)));
        let action = self.action_towards_reuse(step).unwrap_or_else(|| Action::roll(&mut self.dice));
        let told = self.act(action)?;
        self.trace.tell(format!("{step} {action:?}: {told}"));
        Ok(())
    }

    /// The history so far.
    pub(super) fn trace(&self) -> &Trace {
        &self.trace
    }

    /// The number of messages acknowledged under `ALL` so far.
    pub(super) fn acked_count(&self) -> usize {
        self.acked.len()
    }

    /// How often the partition was opened so far.
    pub(super) fn lives(&self) -> u64 {
        self.lives
    }

    /// How often the journal has reused a file.
    pub(super) fn reused_file_count(&self) -> u64 {
        self.volume.rename_count("spare")
    }

    /// The virtual time since the beginning.
    pub(super) fn virtual_time(&self) -> Duration {
        self.now.since(BEGINNING)
    }

    fn act(&mut self, action: Action) -> Step {
        match action {
            Action::Publish => self.publish(),
            Action::Sync => self.sync(),
            Action::SyncAcrossAppend => self.sync_across_append(),
            Action::MaintainJournal => Ok(self.maintain_journal()),
            Action::Checkpoint => self.checkpoint(),
            Action::Clean => self.clean(),
            Action::Compact => self.compact(),
            Action::Depose => self.depose(),
            Action::Diverge => self.diverge(),
            Action::Park => self.park(),
            Action::Read => self.read(),
            Action::ReadReverse => self.read_reverse(),
            Action::Follow => self.follow(),
            Action::LookUpTime => self.look_up_time(),
            Action::Restart => self.restart(),
            Action::Kill => self.kill(),
            Action::Crash => self.crash(),
            Action::FailOperation => Ok(self.fail_operation()),
            Action::FailSyncs => Ok(self.fail_syncs()),
            Action::FillDisk => Ok(self.fill_disk()),
            Action::FreeDisk => Ok(self.free_disk()),
            Action::FlipBitInLog => Ok(self.flip_bit_in_log()),
            Action::FlipBitInDerivedFile => Ok(self.flip_bit_in_derived_file()),
            Action::LoseDerivedFile => Ok(self.lose_derived_file()),
            Action::StepClockBack => {
                let is_far = self.dice.below(CLOCK_STEPS_PER_FAR_ONE) == 0;
                let step = self.dice.below(if is_far { CLOCK_STEP_FAR_MAX } else { CLOCK_STEP_MAX });
                let nanos = self.now.as_nanos() - i64::try_from(step).expect("it is small");
                self.now = Timestamp::from_nanos(nanos.max(1));
                Ok(format!("to {}", self.now))
            }
            Action::Wait => {
                self.now = self.now.plus(Duration::from_millis(self.dice.below(2000)));
                Ok(format!("until {}", self.now))
            }
        }
    }

    fn partition(&mut self) -> &mut Partition {
        self.partition.as_mut().expect("a step begins with an open partition")
    }

    /// Opens the partition. Tries again after planned faults, and checks the log's contents.
    fn open(&mut self, mut stop: Stop) -> Step {
        let mut last = String::new();
        for _ in 0..OPENINGS_MAX {
            self.lives += 1;
            let epoch = LeaderEpoch::new(self.lives);
            let cut_power_after = self.dice.percent(10).then(|| self.dice.below(OPENING_OPERATIONS));
            self.volume.cut_power(cut_power_after);
            match self.open_files(epoch, &mut stop) {
                Ok((partition, report)) => {
                    self.volume.cut_power(None);
                    let start = partition.log.log_start();
                    if self.unsure_start.take().is_some_and(|latest| (self.model.start..=latest).contains(&start)) {
                        self.model.retain_from(start);
                    }
                    let found = read(&partition.log.view(), Offset::ZERO, Offset::MAX)?;
                    self.model.concede(&found.damaged);
                    self.model.settle_compaction(&found);
                    check_recovered(&self.model, &partition.log, &report, &found, stop)?;
                    self.model.adopt(&found.seen, partition.log.log_end());
                    self.acked.check(&self.model)?;
                    self.watermark.on_told(partition.high_watermark(), self.model.durable_end)?;
                    let told = format!("opened at {} with {report:?}", self.model.end);
                    self.partition = Some(partition);
                    return Ok(told);
                }
                // Whatever the error was: when the volume works again, the log must open again.
                Err(error) => {
                    last = error.to_string();
                    if cut_power_after.is_some() {
                        self.volume.crash();
                    }
                    // Parked records survive a disk that fails. But records that were cut off earlier may come
                    // back.
                    if stop == Stop::Killed || cut_power_after.is_some() {
                        stop = Stop::Failed;
                        self.forget_what_was_not_promised();
                    }
                    self.mend_volume();
                }
            }
        }
        Err(format!("a log on a volume that works again does not open: {last}"))
    }

    fn open_files(
        &mut self,
        epoch: LeaderEpoch,
        stop: &mut Stop,
    ) -> Result<(Partition, RecoveryReport), Box<dyn Error>> {
        let journal = self.open_journal()?;
        // Entries stay only if the disk has failed. The log tries again, but a failed sync may take unsynced records.
        if *stop == Stop::Killed && journal.covers(DIRECTORY) {
            *stop = Stop::Failed;
            self.forget_what_was_not_promised();
        }
        Ok(Partition::open(journal.directory(DIRECTORY), self.options, epoch)?)
    }

    fn mend_volume(&mut self) {
        self.volume.fail_syncs(None);
        self.volume.limit_free_bytes(None);
    }

    /// Drops the partition, like a process that is killed.
    fn drop_partition(&mut self) {
        self.partition = None;
        self.subscriber = None;
        self.compaction = None;
    }

    /// Whether the sync policy promises that acknowledged messages survive a crash of the machine.
    fn survives_crashes(&self) -> bool {
        self.options.sync == SyncPolicy::Commit
    }
}

/// Sizes and limits that are so small that runs often meet every edge case.
fn options(dice: &mut Dice) -> LogOptions {
    let some = |dice: &mut Dice, value: u64| dice.percent(40).then_some(value);
    LogOptions {
        segment_bytes_max: 500 + dice.below(4000),
        segment_age_max: some(dice, 5).map(Duration::from_secs),
        index_interval_bytes: 100 + u32::try_from(dice.below(400)).expect("it is small"),
        checkpoint_interval_bytes: 200 + dice.below(8000),
        tail_bytes_max: dice.index(3000),
        refuse_damaged_end: false,
        sync: if dice.percent(85) { SyncPolicy::Commit } else { SyncPolicy::Never },
        retention: RetentionLimits {
            bytes: some(dice, 20_000),
            messages: some(dice, 100),
            age: some(dice, 30).map(Duration::from_secs),
        },
        compaction: dice.percent(70).then(|| CompactionOptions {
            lag_min: Duration::from_secs(if dice.percent(20) { 1 } else { 0 }),
            lag_max: some(dice, 5).map(Duration::from_secs),
            dirty_percent_min: if dice.percent(50) { 0 } else { 50 },
            keys_bytes_max: if dice.percent(70) { 1 << 20 } else { 150 },
            ..CompactionOptions::default()
        }),
        compression: Compression::of([Codec::None, Codec::Lz4, Codec::Zstd][dice.index(3)]).into(),
        encryption: dice.percent(30),
    }
}
