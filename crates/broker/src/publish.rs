//! The way of a message from a publish request, or from a subject, to the partitions that store it.
//!
//! A request begins in `publish_one`, a pipelined one in `publisher`, a client's batch in `batch_publisher`. Single
//! messages travel in a `burst`; `bursts` has one for each partition of a subject. All of them pass the `admission` of
//! their partition, or go to its leader by `forwarding`. The partition stores them in its `write/perform.rs`.
//!
//! A batch that a client has encoded, in our format or in Kafka's, is checked once and appended unchanged, except for
//! the leader's 44 bytes. It is not forwarded, and once a batch of a call is not stored, the partition refuses the
//! later ones. A copy from the bridge or from a restore names its `Writer` and its offset. The Rust client sends a
//! `Producer`'s messages as batches, too. At the first trouble it leaves them to a `PublishAsync` stream, so failover
//! and the errors of single messages exist only once. `docs/batches.md` is the manual.

mod admission;
mod batch_publisher;
mod burst;
mod bursts;
mod delays;
mod forwarding;
mod joining;
mod late_relay;
mod parking;
mod producer_ids;
mod producers;
mod publish_one;
mod publisher;
mod relay;
mod sent_stamp;
mod stamp_check;
mod subject_publisher;
mod subject_reply;
mod subject_subscribers;

pub use batch_publisher::{BatchPublisher, PublishedBatch};
pub(crate) use burst::Burst;
pub(crate) use joining::producer_of;
pub(crate) use producer_ids::new_unnamed_id;
pub use producers::DescribedProducers;
pub(crate) use producers::PRODUCER_NAMES;
pub use publisher::{Publisher, Waiting};
pub use subject_publisher::{JetStreamTarget, SubjectPublisher};
pub use subject_reply::{SubjectOutcome, SubjectRefusal, SubjectReply};
pub use subject_subscribers::{DirectPublisher, SubjectSubscriber, SubjectSubscribers};
