//! A round of uploads on one server: leaders add their committed messages to the archive, and the cluster agrees on the
//! new pointers.
//!
//! Uploads go by offsets, because replicas cut their files differently. A round that ends at any step leaves only
//! objects that nothing refers to.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use liftbridge_commitlog::{Batch, BatchRole, RetentionLimits, SegmentSummary};
use liftbridge_metadata_raft::{
    ARCHIVE_ITEMS_MAX, ArchivedPartition, BrokerLife, CommitArchive, CreateStream, PartitionName, RoundAnswer,
};
use liftbridge_types::{ArchivePointer, LeaderEpoch, ObjectId, Offset, Timestamp};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::extension::Extension;
use crate::packer::Packer;
use crate::retention::Size;

/// A round commits after about so many bytes. A failure wastes no more, and no partition delays the others for long.
const COMMIT_BYTES: u64 = 128 * 1024 * 1024;
/// How often the upload of a compacted log tries to get ahead of compaction.
const CATCH_UPS_MAX: usize = 8;

/// The log of a leader.
pub trait LeaderLog: Send + Sync {
    /// From the start of its files to its high watermark, now.
    fn committed(&self) -> Range<Offset>;
    /// Its segments, now.
    fn segments(&self) -> Vec<SegmentSummary>;
    /// Reads some batches from the start of `offsets` on.
    fn read(&self, offsets: Range<Offset>) -> BoxFuture<'_, LogRead>;
    /// Its files were uploaded in place of what the archive had of their offsets. The pointer is not committed yet.
    fn on_replaced(&self, _pointer: &ArchivePointer) {}
}

/// The result of [`LeaderLog::read`].
#[derive(Debug)]
pub enum LogRead {
    /// They begin later than asked for if retention has removed some. Aborted ones have no records.
    Batches(Vec<Batch>),
    /// No replica can read the offsets before this one.
    DamagedUntil(Offset),
    /// The log cannot be read at the moment.
    Failed(String),
}

/// Commits to the cluster's metadata.
pub trait Committer: Send + Sync {
    /// Returns when the command is applied here. After an error it may still be applied.
    fn commit(&self, command: CommitArchive) -> BoxFuture<'_, Result<(), String>>;
}

/// The work of a round for one partition.
pub struct Job<'a> {
    /// The partition.
    pub partition: PartitionName,
    /// Its stream, for the table of contents.
    pub definition: CreateStream,
    /// The epoch of this server's leadership.
    pub leader_epoch: LeaderEpoch,
    /// The version of its pointer.
    pub version: u64,
    /// That pointer.
    pub pointer: Option<Arc<ArchivePointer>>,
    /// A request has removed the messages before this offset.
    pub trimmed_to: Offset,
    /// `None` if it is closed, and has nothing to upload.
    pub log: Option<&'a dyn LeaderLog>,
    /// The messages before this offset are to be uploaded.
    pub goal: Offset,
    /// The limits of the whole log.
    pub retention: RetentionLimits,
    /// Whether the log is compacted.
    pub is_compacted: bool,
    /// Whether the log has removal records. Compaction drops one as soon as a later one names the same messages.
    pub has_removal_records: bool,
    /// Whether the archive has to lose the values that compaction has removed here, even if nothing is new.
    pub needs_compacting: bool,
    /// Whether new blocks are encrypted.
    pub is_encrypted: bool,
    /// Whether the archived data keys are to be wrapped with the current master key.
    pub rewraps: bool,
    /// Objects whose manifests are written again, and whose messages too, as far as the log has them.
    pub damaged: &'a BTreeSet<ObjectId>,
    /// The time of day.
    pub now: Timestamp,
}

/// The uploads of one process.
#[derive(Debug)]
pub struct Uploads {
    archives: Archives,
    broker: BrokerLife,
    packer: Packer,
}

/// One round. Dropping it gives up what is not committed yet.
pub struct Round<'a> {
    uploads: &'a mut Uploads,
    committer: &'a dyn Committer,
    first_object: u64,
    partitions: Vec<ArchivedPartition>,
    /// The bytes that were read since the last commit.
    bytes: u64,
    is_checked: bool,
    /// The first reason why messages of a partition were left out.
    pub trouble: Option<String>,
}

/// How an upload of some offsets went.
#[derive(PartialEq, Eq)]
enum Copied {
    /// No message was missing.
    Dense,
    /// Compaction or damage has removed some.
    Sparse,
    /// Retention has removed the next messages. The next job begins after the gap.
    Overtaken,
    /// It ended early, and cannot go on in this round.
    Interrupted,
}

impl Uploads {
    /// The uploads of the process that has announced itself with the packer's writer.
    pub fn new(archives: Archives, broker: BrokerLife, packer: Packer) -> Self {
        Self { archives, broker, packer }
    }

    /// Begins a round.
    pub fn begin<'a>(&'a mut self, committer: &'a dyn Committer) -> Round<'a> {
        let first_object = self.packer.begin_anew();
        Round {
            uploads: self,
            committer,
            first_object,
            partitions: Vec::new(),
            bytes: 0,
            is_checked: false,
            trouble: None,
        }
    }
}

impl Round<'_> {
    /// Uploads messages of one partition, and applies retention. Returns whether the next round has to go on towards
    /// the goal. A partition has one job in each round.
    ///
    /// # Errors
    /// When the store or the cluster fails. The round must be dropped then.
    pub async fn add(&mut self, job: &Job<'_>) -> Result<bool, ArchiveError> {
        let mut next = self.retained(job).await?;
        let rewrites = self.uploads.archives.has_manifest_in(&next, job.damaged).await?;
        let mut has_more = false;
        if let Some(log) = job.log {
            (next, has_more) = self.extended(job, log, next, rewrites).await?;
        }
        let agreed_manifest = job.pointer.as_ref().and_then(|pointer| pointer.manifest);
        if (rewrites || job.rewraps) && next.manifest == agreed_manifest {
            self.check_open().await?;
            let extension = Extension::new(&self.uploads.archives, next, false).rewriting(true);
            next = extension.finish(&mut self.uploads.packer, job.rewraps).await?;
        }
        if next.manifest.is_some() && next.manifest != agreed_manifest {
            self.uploads.packer.table.add_pointer(job, &next);
        }
        if next != job.pointer.as_deref().cloned().unwrap_or_default() {
            let Job { leader_epoch, version, .. } = *job;
            self.partitions.push(ArchivedPartition {
                partition: job.partition.clone(),
                leader_epoch,
                version,
                pointer: next,
            });
        }
        if self.bytes >= COMMIT_BYTES {
            self.commit(None).await?;
        }
        Ok(has_more)
    }

    /// Commits the pointers so far, with the answer to a request.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub async fn commit(&mut self, answer: Option<RoundAnswer>) -> Result<(), ArchiveError> {
        let Uploads { broker, packer, .. } = &mut *self.uploads;
        packer.flush().await?;
        if packer.number() > self.first_object {
            // A drive that was unmounted meanwhile has put the objects in the wrong place.
            packer.folder().check_open().await?;
        }
        let (first_object, mut answer) = (self.first_object, answer);
        while !self.partitions.is_empty() || answer.is_some() {
            let partitions = self.partitions.drain(..self.partitions.len().min(ARCHIVE_ITEMS_MAX)).collect();
            let is_last = self.partitions.is_empty();
            let settled = if is_last { packer.number() - 1 } else { 0 };
            let answer = answer.take_if(|_| is_last);
            let command = CommitArchive { broker: broker.clone(), first_object, settled, partitions, answer };
            self.committer.commit(command).await.map_err(ArchiveError::Other)?;
        }
        (self.first_object, self.bytes) = (packer.number(), 0);
        Ok(())
    }

    /// Nothing is written into a folder that is missing or adopted.
    async fn check_open(&mut self) -> Result<(), ArchiveError> {
        if !self.is_checked {
            self.uploads.packer.folder().check_open().await?;
            self.is_checked = true;
        }
        Ok(())
    }

    /// The job's pointer without the messages that the log has removed, or has to remove.
    async fn retained(&self, job: &Job<'_>) -> Result<ArchivePointer, ArchiveError> {
        let (archives, mut pointer) = (&self.uploads.archives, job.pointer.as_deref().cloned().unwrap_or_default());
        let local_start = job.log.map_or(Offset::ZERO, |log| log.committed().start).max(job.trimmed_to);
        if pointer.end < local_start {
            let is_used = job.pointer.is_some() || job.goal > Offset::ZERO;
            return Ok(if is_used { ArchivePointer::empty_at(local_start) } else { pointer });
        }
        if pointer.start < job.trimmed_to {
            pointer = archives.narrowed(&pointer, job.trimmed_to..pointer.end).await?;
        }
        let local = job.log.map(|log| Size::after(&log.segments(), pointer.end)).unwrap_or_default();
        archives.retained(&pointer, local, &job.retention, job.now).await
    }

    /// The pointer with the log's newer messages, and whether some are left for the next round.
    async fn extended(
        &mut self,
        job: &Job<'_>,
        log: &dyn LeaderLog,
        before: ArchivePointer,
        rewrites: bool,
    ) -> Result<(ArchivePointer, bool), ArchiveError> {
        let (archives, committed) = (self.uploads.archives.clone(), log.committed());
        let goal = job.goal.min(committed.end);
        let damaged_from = archives.first_offset_in(&before, committed.start, job.damaged).await?;
        if goal <= before.end && damaged_from.is_none() && !job.needs_compacting {
            return Ok((before, false));
        }
        self.check_open().await?;
        let is_bloated = before.bytes / 2 > Size::after(&log.segments(), Offset::ZERO).bytes + 1024 * 1024;
        if damaged_from.is_none() && !(job.is_compacted && (is_bloated || job.needs_compacting)) {
            let mut extension = Extension::new(&archives, before.clone(), job.is_encrypted).rewriting(rewrites);
            let bytes_max = if job.is_compacted { u64::MAX } else { COMMIT_BYTES };
            let copied = self.copy(job, log, &mut extension, goal, bytes_max).await?;
            if copied == Copied::Dense || !job.is_compacted {
                let has_more = extension.end() < goal && copied != Copied::Interrupted;
                if job.has_removal_records && !job.is_compacted && extension.end() >= goal {
                    self.catch_up(job, log, &mut extension).await?;
                }
                let next = extension.finish(&mut self.uploads.packer, job.rewraps).await?;
                return Ok((ArchivePointer { is_compacted: job.is_compacted, ..next }, has_more));
            }
        }
        // A compacted log is replaced as a whole. A mix of old and new files could have a deleted key, or lack one.
        let start = damaged_from.filter(|_| !job.is_compacted).unwrap_or(committed.start);
        let kept = archives.narrowed(&before, before.start.min(start)..start).await?;
        let mut extension = Extension::new(&archives, kept, job.is_encrypted).rewriting(rewrites);
        for _ in 0..CATCH_UPS_MAX {
            let end = if job.is_compacted { log.committed().end } else { before.end };
            match self.copy(job, log, &mut extension, end, u64::MAX).await? {
                Copied::Overtaken => return Ok((before, true)),
                Copied::Interrupted => break,
                // A message after `end` may have replaced one that was missing here.
                Copied::Sparse if job.is_compacted => {}
                _ if extension.end() < before.end => break,
                Copied::Dense | Copied::Sparse => {
                    let next = extension.finish(&mut self.uploads.packer, job.rewraps).await?;
                    if job.is_compacted {
                        log.on_replaced(&next);
                    }
                    return Ok((ArchivePointer { is_compacted: job.is_compacted, ..next }, false));
                }
            }
        }
        self.note(job, "the log changed too fast for its upload");
        Ok((before, false))
    }

    /// Goes on to the end of the log. A removal record that was missing before the goal has its successor there.
    async fn catch_up(
        &mut self,
        job: &Job<'_>,
        log: &dyn LeaderLog,
        extension: &mut Extension,
    ) -> Result<(), ArchiveError> {
        for _ in 0..CATCH_UPS_MAX {
            if self.copy(job, log, extension, log.committed().end, u64::MAX).await? != Copied::Sparse {
                break;
            }
        }
        Ok(())
    }

    /// Adds the log's batches up to `end`, or up to about `bytes_max` bytes.
    async fn copy(
        &mut self,
        job: &Job<'_>,
        log: &dyn LeaderLog,
        extension: &mut Extension,
        end: Offset,
        bytes_max: u64,
    ) -> Result<Copied, ArchiveError> {
        let (mut next, mut bytes, mut copied) = (extension.end(), 0, Copied::Dense);
        while next < end && bytes < bytes_max {
            let batches = match log.read(next..end).await {
                LogRead::Batches(batches) if batches.first().is_some_and(|it| it.header().base_offset <= next) => {
                    batches
                }
                LogRead::DamagedUntil(until) if until > next => {
                    (next, copied) = (until, Copied::Sparse);
                    continue;
                }
                LogRead::Failed(reason) => {
                    self.note(job, &reason);
                    return Ok(Copied::Interrupted);
                }
                // A backup must not end here: it would lack all the messages that retention has left.
                _ if log.committed().start > next => return Ok(Copied::Overtaken),
                // The stream was deleted.
                LogRead::Batches(_) | LogRead::DamagedUntil(_) => return Ok(Copied::Interrupted),
            };
            for batch in batches {
                let part = batch.part(&(next..end)).map_err(|error| ArchiveError::Other(error.to_string()))?;
                let Some(part) = part else { continue };
                let header = *part.header();
                // Markers and aborted batches are empty in the archive already, so they are no sign of compaction.
                let is_hidden = part.role() != BatchRole::Plain && header.record_count == 0;
                if header.record_count <= header.last_offset_delta && !is_hidden {
                    copied = Copied::Sparse;
                }
                let part = part.into_plain().map_err(|error| ArchiveError::Other(error.to_string()))?;
                (next, bytes) = (header.end_offset(), bytes + u64::from(header.bytes));
                extension.push(&mut self.uploads.packer, &part).await?;
            }
        }
        self.bytes += bytes;
        Ok(copied)
    }

    fn note(&mut self, job: &Job<'_>, reason: &str) {
        let PartitionName { stream, partition, .. } = &job.partition;
        tracing::warn!(%stream, %partition, reason, "messages were not uploaded");
        self.trouble.get_or_insert_with(|| format!("a partition was not uploaded: {reason}"));
    }
}
