//! The errors of the client: one enum per operation, built from a few shared types. `convert` knows how errors look
//! on the wire.

mod admin;
mod call;
mod connect;
mod consumer;
mod cursors;
mod partition_name;
mod publish;
mod queue;
mod reason;
mod schema;
mod streams;
mod subscribe;
mod transaction;
mod trim;

pub use admin::{ElectLeaderError, ExplainError, MoveReplicasError, PreferLeaderError, RemoveMemberError};
pub use call::CallError;
pub(crate) use call::is_broken_off;
pub use connect::ConnectError;
pub use consumer::ConsumerError;
pub use cursors::CursorError;
pub use partition_name::PartitionName;
pub use publish::PublishError;
pub use queue::QueueError;
pub use reason::Reason;
pub(crate) use reason::{completed, is_in_doubt, may_be_stored, names_archived_offsets};
pub use schema::SchemaError;
pub use streams::{ChangeStreamError, CreateStreamError, PartitionInfoError, RouteError};
pub use subscribe::SubscribeError;
pub(crate) use transaction::final_if_over;
pub use transaction::{AbortCause, TransactionError};
pub use trim::TrimError;
