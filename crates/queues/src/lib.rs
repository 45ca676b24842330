//! Queues: each message of a stream goes to one member, who settles it alone. Nothing here has a clock, a socket or
//! randomness.
//!
//! ```text
//!  free --give--> given --ack--> done
//!   ^              |  \--reject, or last try--> leaving --copy is committed--> done
//!   '-- waiting <--'  retry, lock over, member gone
//! ```
//!
//! | part | job |
//! |---|---|
//! | [`Dispatcher`] | one queue in the partitions that one server leads: members, locks, tries, delays |
//! | [`Store`] | the machine of one partition of `__queues`: keeps the states, and fences former leaders |
//! | [`State`] | what a queue has done in one partition, as it is stored and sent |
//! | [`ReplayState`] | which dead letters wait for a replay |
//! | [`ReadBuffer`] | batches that were read for a queue, and are given in parts |
//! | [`DeadLetter`], [`RetryHeaders`], [`Report`] | the copies of failed messages, and the reports of subscribers |

mod calls;
mod copies;
mod dispatcher;
mod encoding;
mod error;
mod pending_ranges;
mod read_buffer;
mod replays;
mod report;
mod state;
mod store;
mod ticket;

pub use calls::{
    AskProgress, ChangePartition, Delivery, LeaderProgress, OriginalMessage, PartitionChange, PartitionChanged,
    RangeResult, SettleTickets, StoreAction, StoreAnswer, StoreCall, Take,
};
pub use copies::{DeadLetter, Origin, RetryHeaders, copy_for_replay};
pub use dispatcher::{
    AppliedSettlement, Assignment, DeadLetterRange, DeadLetterResult, DeliveredOffsets, Dispatcher, LeaveReason,
    NotHeld, Offer, Receipt, WorkerId, retry_delay,
};
pub use encoding::Malformed;
pub use error::QueueError;
pub use liftbridge_coordinator::Millis;
pub use read_buffer::{BatchSlice, ReadBuffer, TakeLimits};
pub use replays::ReplayState;
pub use report::{Report, failed_stream, retry_stream};
pub use state::{FinalFailure, Head, PAGE_OFFSETS, Page, Progress, Reason, State, StateId, StreamPartition, Totals};
pub use store::{MEMORY, Store, store_partition_of};
pub use ticket::{ERROR_BYTES_MAX, SETTLED_OFFSETS_MAX, Settlement, Ticket, Verdict};
