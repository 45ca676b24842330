//! From a publisher's message to the log, and from the log to the publisher's answer.
//!
//! Begin with `perform`: it appends and answers. A `proposal` is what it takes from the mailbox, and
//! `turn::durability` decides how the log is synced.

mod accepted;
mod admission;
mod batch_wait;
mod claims;
mod commit_times;
mod measuring;
mod pending_replies;
mod perform;
mod policy;
mod proposal;
mod publish_batch;
mod publish_reply;
mod removing;
mod reply_queue;
mod room_requests;
mod settler;
mod spans;
mod subject_claims;
mod syncers;
mod waiting_for_room;

pub use admission::{Admission, AdmissionPermit, cost_bytes};
pub(crate) use batch_wait::BatchWait;
pub(crate) use commit_times::CommitTimes;
pub(crate) use pending_replies::PendingReplies;
pub(crate) use perform::{Buffers, Cycle};
pub use policy::{
    BatchRefusal, CheckedBatch, DelayRules, IfBadDelay, KafkaRefusal, MergeTerms, RefusedMessage, StreamPolicy,
    SwitchPhase, Writer, topic_config,
};
pub(crate) use proposal::{Proposal, Terms};
pub use publish_batch::{BatchOrder, PublishBatch};
pub use publish_reply::{PublishOutcome, PublishReply, Refusals};
pub use reply_queue::{QueuedOutcome, ReplyQueue};
pub use room_requests::{RoomAnswer, RoomRequests};
pub(crate) use settler::Settler;
pub(crate) use spans::{BatchSpans, PartitionTracer};
pub(crate) use syncers::{SyncJob, SyncOutcome, Synced};
pub(crate) use waiting_for_room::WaitingForRoom;
