//! The actions that change the partition: publish, sync, clean, compact, depose and park. Each also updates the
//! model.

use std::ops::ControlFlow;

use liftbridge_commitlog::AppendError;
use liftbridge_types::{AckPolicy, LeaderEpoch, Offset};

use super::{Step, World};
use crate::checkers::check_forward;
use crate::partition::{Batched, Publish, Told};
use crate::read_back::read;

/// The keys of the messages; `-` = no key.
const KEYS: &[&str] = &["-", "a", "b", "c", "d", "e"];
/// The most messages that arrive together.
const BURST_MAX: u64 = 6;
/// The longest value, in bytes.
const VALUE_BYTES_MAX: u64 = 300;
/// The percentage of values that are too large to be kept in memory, and their longest length.
const LARGE_PERCENT: u64 = 3;
const LARGE_BYTES_MAX: u64 = 6000;

impl World {
    /// Publishes several messages, which become one batch.
    pub(super) fn publish(&mut self) -> Step {
        let count = 1 + self.dice.below(BURST_MAX);
        let publishes = (0..count).map(|_| self.next_publish()).collect();
        let mut told = Vec::new();
        let now = self.now;
        let batched = self.partition().publish(now, publishes, &mut told);
        let outcome = match batched {
            Batched::Nothing => "the leader accepted no message".to_owned(),
            Batched::Written { values, appended } => {
                self.offsets.on_append(self.model.end, &appended.offsets, values.len())?;
                self.model.append(values, appended.time);
                self.note_durable_end();
                format!("{}..{}", appended.offsets.start, appended.offsets.end)
            }
            Batched::Failed { values, error } => {
                self.model.fail(&values);
                self.after_failure(&error)?
            }
        };
        self.judge(told)?;
        Ok(outcome)
    }

    fn next_publish(&mut self) -> Publish {
        self.published += 1;
        let key = KEYS[self.dice.index(KEYS.len())];
        let mut value = format!("{key} message {} ", self.published).into_bytes();
        let bytes_max = if self.dice.percent(LARGE_PERCENT) { LARGE_BYTES_MAX } else { VALUE_BYTES_MAX };
        value.resize(value.len() + self.dice.index(usize::try_from(bytes_max).expect("it is small")), b'.');
        let ack_policy = match self.dice.below(10) {
            0..6 => AckPolicy::All,
            6..9 => AckPolicy::Leader,
            _ => AckPolicy::None,
        };
        let expected_offset = self.dice.percent(10).then(|| self.model.end.plus(self.dice.below(3)));
        Publish { value, ack_policy, expected_offset }
    }

    /// Syncs the log.
    pub(super) fn sync(&mut self) -> Step {
        let result = self.sync_log();
        self.after_sync(result)
    }

    fn sync_log(&mut self) -> Result<Offset, AppendError> {
        let Some(pending) = self.partition().log.prepare_sync()? else { return Ok(self.partition().log.durable_end()) };
        let outcome = self.run_sync(&pending);
        self.partition().log.finish_sync(&pending, outcome)
    }

    /// Begins a sync, writes more, and ends the sync.
    pub(super) fn sync_across_append(&mut self) -> Step {
        let pending = match self.partition().log.prepare_sync() {
            Ok(Some(pending)) => pending,
            Ok(None) => return Ok("nothing to sync".to_owned()),
            Err(error) => return self.after_failure(&error),
        };
        let outcome = self.run_sync(&pending);
        let published = self.publish()?;
        if self.partition.is_none() {
            return Ok(format!("{published}, and no partition is left to take the sync back"));
        }
        let result = self.partition().log.finish_sync(&pending, outcome);
        Ok(format!("{published}, {}", self.after_sync(result)?))
    }

    fn after_sync(&mut self, result: Result<Offset, AppendError>) -> Step {
        let end = match result {
            Ok(end) => end,
            Err(error) => return self.after_failure(&error),
        };
        self.note_durable_end();
        let (now, mut told) = (self.now, Vec::new());
        self.partition().report_durable(now, end, &mut told);
        self.judge(told)?;
        Ok(format!("durable to {end}"))
    }

    /// Writes a checkpoint.
    pub(super) fn checkpoint(&mut self) -> Step {
        let high_watermark = self.partition().high_watermark();
        let when_due = self.dice.percent(30);
        let log = &mut self.partition().log;
        match if when_due { log.maybe_checkpoint(high_watermark) } else { log.checkpoint(high_watermark) } {
            Ok(()) => {
                let end = self.partition().log.durable_end();
                self.after_sync(Ok(end))
            }
            Err(error) => self.after_failure(&error),
        }
    }

    /// Removes old segments.
    pub(super) fn clean(&mut self) -> Step {
        let (now, high_watermark) = (self.now, self.partition().high_watermark());
        let log = &mut self.partition().log;
        let cleaned = log.clean(now, high_watermark);
        let start = log.log_start();
        if start > high_watermark {
            return Err(format!("retention let go of {start}, committed is what lies before {high_watermark}"));
        }
        match cleaned {
            Ok(count) => {
                self.model.retain_from(start);
                self.note_durable_end();
                // The files may stay: the next clean-up or the next opening removes them.
                if self.dice.percent(70) {
                    let _ = self.partition().log.remove_released();
                }
                Ok(format!("{count} segments went, the log starts at {start}"))
            }
            // The log may have moved its start before it failed. That is known only when it is opened again.
            Err(error) => {
                self.unsure_start = Some(high_watermark);
                self.reopen_after(&error)
            }
        }
    }

    /// Begins a compaction or goes on with one. The work is done beside the log, which takes over the result now or
    /// later.
    pub(super) fn compact(&mut self) -> Step {
        let (now, high_watermark) = (self.now, self.partition().high_watermark());
        let begun = self.compaction.take().or_else(|| {
            let log = &mut self.partition.as_mut()?.log;
            let replacing_end = high_watermark.min(log.durable_end());
            let begun = log.begin_compaction(now, high_watermark)?;
            self.model.let_go_before(replacing_end);
            Some(begun)
        });
        let Some(mut compaction) = begun else { return Ok("nothing to do".to_owned()) };
        if self.dice.percent(20) {
            self.compaction = Some(compaction);
            return Ok("put off".to_owned());
        }
        let mut batches_left = self.dice.below(300);
        let worked = compaction.run(|_| {
            batches_left = batches_left.saturating_sub(1);
            if batches_left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if let Err(error) = worked {
            return Ok(format!("given up: {error}"));
        }
        if self.dice.percent(20) {
            self.compaction = Some(compaction);
            return Ok("not taken yet".to_owned());
        }
        match self.partition().log.take_compacted(&mut compaction) {
            Ok(is_going_on) => {
                let totals = compaction.totals();
                self.compaction = is_going_on.then_some(compaction);
                // If the power fails here, nothing can be read. The next opening finds out what the compaction did.
                let Ok(found) = read(&self.partition().log.view(), Offset::ZERO, Offset::MAX) else {
                    return Ok(format!("{totals:?}, and nothing can be read"));
                };
                self.model.settle_compaction(&found);
                check_forward(&self.model, self.model.start..self.model.end, &found)?;
                Ok(format!("{totals:?}"))
            }
            Err(error) => self.after_failure(&error),
        }
    }

    /// Ends the leadership, cuts off some of the uncommitted records, and begins a new leadership.
    pub(super) fn depose(&mut self) -> Step {
        let (now, mut told) = (self.now, Vec::new());
        self.partition().resign(now, &mut told);
        self.judge(told)?;
        let high_watermark = self.partition().high_watermark();
        let uncommitted = self.model.end.since(high_watermark);
        let end = high_watermark.plus(self.dice.below(uncommitted + 1));
        if let Err(error) = self.partition().log.truncate(end) {
            // The cut is between the old end and the new one. The log tells where when it is opened again.
            self.model.durable_end = self.model.durable_end.min(end);
            return self.reopen_after(&error);
        }
        self.model.truncate(end);
        self.note_durable_end();
        self.lives += 1;
        let epoch = LeaderEpoch::new(self.lives);
        self.partition().lead(epoch);
        self.subscriber = None;
        let high_watermark = self.partition().high_watermark();
        self.watermark.on_told(high_watermark, self.trusted_end())?;
        Ok(format!("cut to {end}"))
    }

    /// Syncs batches without telling the leader, so that the following cut takes records that the journal has.
    pub(super) fn diverge(&mut self) -> Step {
        for _ in 0..=self.dice.below(4) {
            let published = self.publish()?;
            if self.partition.is_none() {
                return Ok(published);
            }
            if let Err(error) = self.sync_log() {
                return self.after_failure(&error);
            }
            self.note_durable_end();
        }
        self.depose()
    }

    /// Parks the partition: it closes its files and caches, and goes on.
    pub(super) fn park(&mut self) -> Step {
        let high_watermark = self.partition().high_watermark();
        match self.partition().log.park(high_watermark) {
            Ok(()) => {
                let end = self.partition().log.durable_end();
                self.after_sync(Ok(end))
            }
            Err(error) => self.after_failure(&error),
        }
    }

    /// Passes the partition's answers to the checkers.
    pub(super) fn judge(&mut self, told: Vec<Told>) -> Result<(), String> {
        for told in told {
            match told {
                Told::Acked { publish, offset } => {
                    self.offsets.on_ack(&publish, offset)?;
                    let trusted_end = self.trusted_end();
                    self.acked.on_ack(publish.ack_policy, offset, &publish.value, trusted_end)?;
                }
                Told::Refused { publish, refusal } => self.offsets.on_refusal(&publish, refusal)?,
                Told::Committed { end } => {
                    let trusted_end = self.trusted_end();
                    self.watermark.on_told(end, trusted_end)?;
                }
            }
        }
        Ok(())
    }

    /// The end of the records that may be acknowledged: the durable ones, or all written ones if the log does not
    /// sync.
    fn trusted_end(&self) -> Offset {
        if self.survives_crashes() { self.model.durable_end } else { self.model.end }
    }

    fn note_durable_end(&mut self) {
        let end = self.partition().log.durable_end();
        self.model.sync(end);
    }

    /// Handles a failed write. If the disk is full the partition goes on. After any other failure it is opened
    /// again.
    fn after_failure(&mut self, error: &AppendError) -> Step {
        match error {
            AppendError::Storage(cause) if cause.is_disk_full() => {
                self.note_durable_end();
                Ok(format!("goes on after: {error}"))
            }
            other => self.reopen_after(other),
        }
    }

    fn reopen_after(&mut self, error: &AppendError) -> Step {
        self.note_durable_end();
        let (now, mut told) = (self.now, Vec::new());
        self.partition().resign(now, &mut told);
        self.judge(told)?;
        if self.partition().waiting_count() > 0 {
            return Err("a resigned leader owes answers".to_owned());
        }
        self.drop_partition();
        self.forget_what_was_not_promised();
        Ok(format!("closes after: {error}"))
    }
}
