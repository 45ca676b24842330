//! The partition protocol as a pure state machine. It decides which broker may append, which records are committed,
//! and which publishers, subscribers and replicas to tell.
//!
//! A [`Leader`] handles one [`Event`] at a time and returns the resulting [`Effect`]s in the order in which the
//! driver has to carry them out. This crate never touches a file, a clock, a network or a thread. It never sees a
//! message either: a publish is a [`Proposal`], with an id that has a meaning only to the driver.
//!
//! A [`Follower`] does what its leader asks, as far as its log allows. They talk to each other in [`Message`]s. The
//! [`Assignment`] says which broker leads and which ones follow. `docs/internals/replication.md` describes the protocol
//! with the reason for each rule.
//!
//! # One publish, one replica
//!
//! The driver (a broker's partition) owns the log. It tells the leader what was proposed, what was written and what is
//! durable. The leader answers which messages belong in the batch, which publishers to acknowledge, and which records
//! subscribers may see.
//!
//! ```
//! use std::time::Duration;
//!
//! use liftbridge_replication::{
//!     Assignment, BrokerLife, Effect, Event, Leader, LeaderOptions, LogState, Proposal, ProposalId,
//! };
//! use liftbridge_types::{AckPolicy, BrokerId, BrokerIncarnation, LeaderEpoch, Offset, Timestamp};
//!
//! let me = BrokerLife { id: BrokerId::new("a")?, incarnation: BrokerIncarnation::new(1) };
//! let assignment = Assignment::sole(me.id.clone(), LeaderEpoch::new(1));
//! let mut leader = Leader::new(me, assignment, LogState::empty(), LeaderOptions::default(), Duration::ZERO);
//! let mut effects = Vec::new();
//! let now = Timestamp::from_nanos(1_000);
//!
//! // A publisher wants its message stored by every in-sync replica. The leader lets it into the batch being built.
//! let id = ProposalId::new(7);
//! let proposal =
//!     Proposal { id, message_count: 1, ack_policy: AckPolicy::All, expected_offset: None, is_marker: false };
//! leader.step(now, Event::Proposed(proposal), &mut effects);
//! assert_eq!(effects, [Effect::AddToBatch { id }]);
//! effects.clear();
//!
//! // The driver wrote the batch. That is enough for LEADER, not for ALL: the leader only remembers who waits.
//! let offsets = Offset::ZERO..Offset::new(1);
//! leader.step(now, Event::Appended { offsets, time: now }, &mut effects);
//! assert_eq!(effects, []);
//!
//! // The driver synced. Every in-sync replica (this one) has the record, so it is committed; the publisher is told.
//! let later = Timestamp::from_nanos(2_000);
//! leader.step(later, Event::DurableEnd { end: Offset::new(1) }, &mut effects);
//! assert_eq!(
//!     effects,
//!     [
//!         Effect::AdvanceHighWatermark { end: Offset::new(1) },
//!         Effect::Acknowledge { id, offset: Offset::ZERO, received_at: now, acknowledged_at: later },
//!     ]
//! );
//! # Ok::<(), liftbridge_types::InvalidName>(())
//! ```
//!
//! # What the driver promises
//!
//! - It reports [`Event::Appended`] or [`Event::AppendFailed`] for every batch, before it proposes to the next one.
//! - It reports a durable end only when every record before it survives the crashes that the sync policy covers.
//! - It carries effects out in order, so that records are stored before they are acknowledged.
//! - When a role begins, everything that the driver reports about the log is already on stable storage.
//! - A follower's driver verifies the checksums of a batch and its place in the log before it writes the batch.
//!
//! # Invariants
//!
//! - The high watermark never goes back and never passes the smallest durable end of the in-sync replicas, agreed or
//!   asked for.
//! - Every proposal is answered exactly once, and none under `ALL` before it is committed.
//! - A follower appends only right behind the record that stands there in its leader's log, and cuts nothing below its
//!   high watermark.
//! - A broker leads only in a leadership that was decided on in its present life.
//! - Producers and message ids follow from the log alone. A message counts once it is appended, and no longer once it
//!   is cut. A duplicate is answered only when its first copy is committed.

mod assignment;
mod divergence;
mod effect;
mod event;
mod follower;
mod follower_progress;
mod high_watermark;
mod impairment;
mod in_sync_replicas;
mod leader;
mod message;
mod pending_acks;
mod producers;

pub use assignment::{Assignment, BrokerLife, Role};
pub use divergence::{History, LogTail};
pub use effect::{Effect, InSyncChange, Refusal};
pub use event::{Event, Proposal, ProposalId};
pub use follower::{Follower, FollowerEffect, FollowerEvent, FollowerFault};
pub use impairment::{Impairment, Impairments};
pub use leader::{Explanation, FollowerStatus, Leader, LeaderOptions, LogState, Wait};
pub use message::{Body, Message};
pub use producers::{
    Claim, IdHash, Lack, Lifetimes, MessageIds, ProducerSummary, ProducerTable, Producers, Run, StoredBatch, Verdict,
};
