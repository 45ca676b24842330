//! A durable, ordered, append-only log in a directory. A record that was acknowledged survives a power cut.
//!
//! ```
//! use std::time::SystemTime;
//!
//! use liftbridge_commitlog::{GroupCommitLog, LogOptions, Offset};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let directory = std::env::temp_dir().join("orders");
//! # let parent = tempfile::tempdir()?;
//! # let directory = parent.path().join("orders");
//! let (log, _recovered) = GroupCommitLog::open(&directory, LogOptions::default())?;
//! // From here on it survives a power cut.
//! let offset = log.append_record(Some(b"customer-7"), "two apples", SystemTime::now())?;
//! assert_eq!(log.get(offset)?.expect("it was appended").value, "two apples");
//! for record in log.records(Offset::ZERO) {
//!     let record = record?;
//!     println!("{}: {:?}", record.offset, record.value);
//! }
//! log.close()?;
//! # Ok(())
//! # }
//! ```
//!
//! Two types give access to a log:
//!
//! - [`GroupCommitLog`] is shared by threads. Each append returns when its records are durable, and concurrent
//!   appends share syncs. A reader can wait for new records. Retention, compaction and checkpoints take one call
//!   each.
//! - [`CommitLog`] has one owner, which decides when to sync. Some of its functions take a [`LeaderEpoch`] and a high
//!   watermark. They are for programs that replicate the log. A program without replicas always passes
//!   `LeaderEpoch::new(1)` as the epoch. As the high watermark it passes the log end or [`CommitLog::durable_end`],
//!   because without replicas a durable record is committed.
//!
//! Any number of readers use a [`LogView`]. Many logs with small appends can share their syncs through a [`Journal`].
//!
//! A directory holds one log, and a log can be open only once: a second opening fails with [`OpenError::InUse`]. On a
//! network file system, this only works between programs on the same machine. To read a log that another process has
//! open, use a [`Rehearsal`]. It shows the log as it is at that moment and changes nothing.
//!
//! The crate handles batches, segments, indexes, leader epochs, recovery, retention, compaction, compression and
//! encryption of one log. It does no replication and no networking, and it reads no clock. It starts no threads and
//! needs no async runtime. `docs/log-format.md` describes the file formats. The table in [`recovery`] lists every
//! kind of damage and what opening a log does about it.
//!
//! # Invariants
//!
//! - Offsets are given densely and never twice, whatever was cut, damaged or deleted; times of records strictly
//!   increase within a segment.
//! - An index, the table of epochs and the checkpoint are derived; missing or wrong they are rebuilt, and nothing
//!   refuses to open because of them.
//! - Bytes that were durable are never cut; damage among them is reported with its offsets and served around.
//! - Only the newest log file can have zeros after its last batch. They make small syncs faster.
//! - A reset never takes the end of the log below its high watermark, wherever it fails.
//! - After a failed sync nothing is appended until the log is opened again.
//! - A reader never waits for the appender's I/O.
//! - Every offset stays spanned by a batch of its epoch, whatever compaction removes, and the newest committed record
//!   of a key is never removed before it expires.
//! - An encrypted batch exists only in a log's files; what leaves the crate is as it was published, compressed or not.
//! - Recovery needs no key.
//! - A log knows its open and aborted transactions before any reader, compaction or upload sees it. A batch whose
//!   marker may be damaged is never committed.
//! - Offline tools judge nothing by themselves, they rehearse an opening; and they change nothing, but for the one that
//!   says so, which opens the log.
//! - What a scrub suspects counts as damage only when a reader cannot read it either.
//! - A file that has entries in the journal is never cut or replaced. After a crash the entries are written back before
//!   any log is opened, so recovery knows nothing of the journal.
//! - The directory of a log has one appender; a second opening is refused, in the same process and in another one.

mod bad_sectors;
mod batch;
mod batch_scanner;
pub mod buffers;
mod checkpoint;
mod checksum;
mod client_times;
mod codec;
mod commit_log;
mod committed_note;
mod compaction;
mod compression;
mod directory_lock;
mod encryption;
mod epoch_lookup;
mod error;
mod file_copy;
mod file_names;
mod foreign_files;
mod group_commit;
mod journal;
pub mod kafka;
mod known_damage;
mod leader_epochs;
mod log_lock;
mod log_records;
mod offset_note;
mod open_segment;
mod options;
mod parked_log;
mod paths_to;
mod platform;
mod reader;
mod record;
pub mod recovery;
mod rehearsal;
mod release;
mod retention;
mod reverse_reader;
pub mod scan;
mod scrub;
mod segment;
mod segment_index;
mod segment_walk;
mod shared;
mod small_file;
mod storage;
mod stored_times;
mod tail;
mod tear;
#[cfg(test)]
mod testing;
mod time_lookup;
mod transactions;

pub use batch::{
    BATCH_BYTES_MAX, Batch, BatchBuilder, BatchError, BatchHeader, BatchRole, Content, EncodedBatch, EncodedBatchError,
    EncodedBatchRules, FORMAT_VERSION, HEADER_BYTES, KAFKA_NULL_HEADER, KAFKA_NULL_MARK, KAFKA_TIME_HEADER, KafkaRules,
    LEADER_PART_BYTES, LeaderPart, MergeWriter, OpenBatch, ProducerStamp, RecordView, RecordViews, Records,
    empty_means_null, kafka_epoch, kafka_offset, kafka_producer_time, kafka_time, merged_offset,
};
pub use client_times::{ClientTimes, TimeGoal, TimeSearch, TimedOffset};
pub use commit_log::{AppendRecordError, Appended, Cleaning, CommitLog, PendingSync, Repair, SetAside};
pub use compaction::{Compaction, CompactionError, CompactionTotals};
pub use directory_lock::{DirectoryLock, DirectoryLockError};
pub use encryption::{
    InvalidKeyLine, InvalidMasterKey, KeyError, KeyNameTaken, KeyRing, LogKeys, MasterKey, master_keys_in_use,
};
pub use error::{AppendError, KeyFileError, LogError, OpenError, ReadError, Shortage, TimeLookupError};
pub use foreign_files::{has_go_metadata, is_foreign_log};
pub use group_commit::GroupCommitLog;
pub use journal::{
    JOURNAL_DIRECTORY, Journal, JournalContent, JournalOptions, JournaledSync, Pacing, SideBySide, StepSize,
};
pub use known_damage::{DamageNote, KNOWN_DAMAGE};
pub use liftbridge_types::{
    Codec, Compression, Damage, Header, InvalidCompression, LeaderEpoch, Offset, StreamCompression, SyncPolicy,
    Timestamp,
};
pub use log_lock::LogLock;
pub use log_records::LogRecords;
pub use open_segment::OpenSegment;
pub use options::{CompactionOptions, LimitRule, LogOptions, RemovalRules, RetentionLimits};
pub use parked_log::LogEnds;
pub use paths_to::paths_to;
pub use reader::{ForwardReader, LogView, SegmentSummary};
pub use record::{RECORD_HEADERS_MAX, Record, RecordFault, RecordTooLarge};
pub use recovery::RecoveryReport;
pub use rehearsal::Rehearsal;
pub use reverse_reader::ReverseReader;
pub use scrub::Scrubbed;
pub use small_file::replace_file;
pub use storage::{DiskVolume, FaultyVolume, FileEntry, MemoryVolume, Storage, StorageFile, Volume};
pub use transactions::{BatchOutcome, DecidedEnds, OpenTransaction};

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
