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
//! | [`Replays`] | which dead letters wait for a replay |
//! | [`Shelf`] | batches that were read for a queue, and are given in parts |
//! | [`DeadLetter`], [`RetryMark`], [`Report`] | the copies of failed messages, and the reports of subscribers |

mod calls;
mod copies;
mod dispatcher;
mod encoding;
mod error;
mod open_ranges;
mod replays;
mod report;
mod shelf;
mod state;
mod store;
mod ticket;

pub use calls::{
    AskProgress, ChangePartition, Changed, Handout, HandoutOutcome, LedProgress, Original, PartitionChange,
    SettleTickets, StoreAction, StoreAnswer, StoreCall, Take,
};
pub use copies::{DeadLetter, Origin, RetryMark, revived};
pub use dispatcher::{
    Dispatcher, Fate, Given, Interest, Leaving, MemberId, NotHeld, Offer, Parting, Receipt, Settled, retry_delay,
};
pub use encoding::Malformed;
pub use error::QueueError;
pub use liftbridge_coordinator::Millis;
pub use replays::Replays;
pub use report::{Report, failed_stream, retry_stream};
pub use shelf::{Piece, Shelf, Want};
pub use state::{Death, Head, PAGE_OFFSETS, Page, Progress, Reason, State, StateId, StreamPartition, Totals};
pub use store::{MEMORY, Store, home_of};
pub use ticket::{ERROR_BYTES_MAX, SETTLED_OFFSETS_MAX, Settlement, Ticket, Verdict};
