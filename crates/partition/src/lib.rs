//! One partition on this server: its log, its queue of events, its role among the replicas, and its readers.
//!
//! It knows which messages are stored, acknowledged and delivered. The broker decides which streams exist and which
//! clients may publish, and it sends the answers.
//!
//! | module | job |
//! |---|---|
//! | `turn` | events for a partition queue in its mailbox; a thread carries out all of them in one turn |
//! | `write` | from a publisher to the log, and the answer back |
//! | `producers` | which producers and message ids the log has, so that a repeated message is recognised |
//! | `transactions` | which producers may write in a transaction, and which markers come too late |
//! | `read` | from the log to a subscriber |
//! | `replica` | leading, following, or waiting for a leader; the lease that a leader needs |
//! | `move_throttle` | how fast leaders send to the replicas that moves add |
//! | `state` | open, paused, offline, released; what readers see |
//! | `housekeeping` | retention, compaction, search for damage, keys |
//! | `files` | small files besides the logs |
//!
//! The broker and the readers call a [`Partition`]. A `Turn` has the partition's state to itself and does the work.
//! `LogOpening` recovers the log, `Leading` and `Following` are the roles of an open log, and `LogMaintenance` is the
//! regular work on it. Logs and roles know a `PartitionContext`, but not the partition that they belong to.
//!
//! Half as many threads as cores are usually at work. Another joins when one syncs, or when a turn has waited for a
//! millisecond (`turn/workers`). Streams take turns at these threads (`turn/fair_queue`).
//!
//! Spans of publishes are made in the partition (`partition/write/spans`), so every listener gets them. Their context
//! is a header of the message. The leader sends the context of its `append` span beside the batch, never in it.
//!
//! # Invariants
//!
//! - One `Turn` at a time owns a partition's core. `LogOpening` opens the log, `Leading` and `Following` replicate it,
//!   and `LogMaintenance` looks after it.
//! - Logs and roles know a `PartitionContext`, but not the partition that they belong to.
//! - Effects are carried out in one order, that of `write/perform.rs`: persist before you promise.
//! - A log has at most one sync outside of its turns. A command finds the log as if that sync had ended.
//! - Partitions take time and threads from their host. The simulator is another host for the same partitions.
//! - A follower moves its start past archived records only when it has their pointer. Readers would take the gap for
//!   retention.
//! - An expired tombstone is delivered while its reader can get an older value from any tier.
//! - An idle partition has no task, no timer and no open file.
//! - A replicated log that could not sync confirmed records is not opened again before a registration has reported it.
//! - A leader whose log lacks committed records serves nothing until the other replicas have said what they have, or an
//!   unclean election decides.
//! - A failing disk takes one partition offline, not the server. A full disk refuses publishes and nothing else.
//! - Compaction and scrubbing read and write segments beside a partition's turns, never in one. Scrubbing opens no
//!   partition.
//!
//! # One repeated message
//!
//! 1. `partition/write/claims` notes the stamp and the ids of a proposal. `write/perform/judging` asks
//!    `replication/producers` for a verdict, after it has appended what came before.
//! 2. A new message is appended. A duplicate becomes `Event::Repeated`, and waits for the commit of its first copy.
//! 3. Each replica adds every appended batch to its state. `partition/state/log_producers` keeps that state in step
//!    with the log and its file `producers`, and `producers/memory` bounds all states of a server.
//!
//! A producer's id is random, so it needs no write. Names and their epochs are in the metadata, so opening a name
//! reaches all partitions. `docs/exactly-once.md` is the manual.

mod archive_reads;
mod clock;
mod context;
mod errors;
mod files;
mod handle;
mod host;
mod host_config;
mod housekeeping;
mod links;
mod metrics;
mod move_throttle;
mod pacing;
mod partition;
mod partition_spec;
mod platform;
mod producers;
mod read;
mod replica;
mod requests;
mod server_resources;
mod state;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod threads;
mod traffic;
mod transactions;
mod turn;
mod write;

pub use archive_reads::{ArchiveFuture, ArchiveReads, ArchivedBlock, ComingBlock, ReadClient, ReturningReader};
pub use clock::{Clock, SystemClock};
pub use errors::{
    AckRefusal, Classified, DamagedTier, ErrorClass, ErrorKind, GoOn, JetStreamRefusal, MetadataUnavailable,
    NoMajority, PublishError, SubscribeError, SubscriptionEnd, TransactionError,
};
pub use files::{
    DoubtedLogs, KeptCopy, KnownLogs, Line, LogKey, Missing, ServerShortage, clean_stop, one_line_file, place_of,
};
pub use handle::{Completion, Handover};
pub use host::{PartitionHost, SharedFiles, SubscriptionPermit};
pub use host_config::{HostConfig, SyncRules};
pub use housekeeping::retention_limits;
pub use housekeeping::{ChangeKeys, Pace, PartitionKeys};
pub use liftbridge_errors::classes;
pub use links::{NoLinks, PartitionLinks, PartitionMessage};
pub use metrics::{Metrics, as_gauge};
pub use move_throttle::{AgreedCopies, CopyRates, MoveTraffic, NewReplica};
pub use partition::Partition;
pub use partition_spec::PartitionSpec;
pub use producers::{AgreedProducers, ProducerLimits, ProducerMemoryUse, ProducersQuery, ProducersReport};
pub use read::{
    PlannedRead, ReadAhead, ReadBatches, ReadContent, ReadFailure, ReadOutcome, Subscription, WaitingRead,
    record_bytes, record_copy, record_memory_bytes,
};
pub use replica::{LeaseChange, MetadataChange, MetadataRequest, MetadataRequests};
pub use requests::{
    Acked, BatchDelivery, Copies, Delivery, Duplicate, EventTimes, Isolation, PartitionRoute, Publish, StartPosition,
    StopPosition,
};
pub use state::{PartitionStatus, PublishedState, RunState, StateSnapshot};
pub use threads::{forbid_threads, has_threads, settle_side_by_side, spawn_blocking};
pub use traffic::{NodeTraffic, PartitionTraffic, StreamMetrics, TrafficCounts};
pub use transactions::{JoinTicket, Joins, Marker, Outcome, Producer, Serial};
pub use turn::{PeerEvent, hand_over_together};
pub use write::{
    Admission, AdmissionPermit, BatchOrder, BatchRefusal, CheckedBatch, DelayRules, IfBadDelay, KafkaRefusal,
    MergeTerms, PublishBatch, PublishOutcome, PublishReply, QueuedOutcome, Refusals, RefusedMessage, ReplyQueue,
    RoomAnswer, RoomRequests, StreamPolicy, SwitchPhase, Writer, cost_bytes, topic_config,
};
