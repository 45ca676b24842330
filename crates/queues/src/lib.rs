//! Work queues. A queue delivers each message of its streams to one worker, retries it when it fails, and at last
//! copies it to a dead letter stream. The messages stay in their log: a queue only stores which of them are done.
//!
//! This crate makes the decisions, and has no clock, socket or randomness. The modules `queues` and `queue_state` of
//! `liftbridge-broker` read the logs, run the timers and make the calls. `docs/queues.md` is the manual.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | worker | A client that takes messages and *settles* each with a [`Verdict`], such as ack, retry or reject. |
//! | attempt | One delivery of a message. The setting `tries` limits them, and fields named `tries` count them. |
//! | [`Ticket`] | Names one delivery. A verdict counts only with the ticket of the newest delivery. |
//! | `serial` | The number of a delivery, in its ticket. 0 means that no ticket counts. |
//! | lock | The time for which a delivered message belongs to its worker. |
//! | backlog | The messages from [`Head::next_offset`] on. The queue has not reached them. |
//! | pending | Delivered or about to be, and not done yet. |
//! | deferred | Passed without a delivery: *delayed* until its time, or *blocked* by an earlier message of its key. |
//! | [`Page`] | The pending and deferred messages among [`PAGE_OFFSETS`] offsets in a row. An unlisted one is done. |
//! | suspect | A message that may have made others fail. It is delivered apart from them: see `dispatcher/failing`. |
//! | leader | The server that leads the partition of a message. It runs the [`Dispatcher`]. |
//! | store | The [`Store`] that has the queue's [`State`] for each partition. It may be on another server. |
//! | `generation` | The metadata index at which a stream joined the queue. If it joins again, it gets a new state. |
//! | `term` | Counts the loads of a state. Only the leader with the newest term may save it. |
//! | [`Report`] | A message by which an ordinary subscriber says that it has failed to process another message. |
//! | replay | An operator's request to redeliver the messages of dead letters. |
//!
//! # The states of a message
//!
//! ```text
//!  backlog ---deliver---> in flight ---ack---------------------------------------------> done
//!                          ^  |   |                                                       ^
//!      .------deliver------'  |   '--reject, or the last--> dead-lettering --its copy is--'
//!      |                      |      attempt fails                           committed
//!  available <--- waiting <---'
//!           delay        retry, the lock expires, or the worker disconnects
//! ```
//!
//! All states between backlog and done are pending. A release or a crash of the leader makes a message in flight
//! available at once, and that attempt does not count. A queue without a dead letter stream drops a message that fails
//! for good. A deferred message leaves the backlog, and becomes available when it is due and its key is free.
//!
//! # The way of one message
//!
//! The paths are those in `liftbridge-broker`.
//!
//! 1. **Load.** The leader's task for the queue (`queues/leader_task`) gets the partition's state with [`Store::load`].
//! 2. **Deliver.** A listener has a `QueueWorker` (`queues/worker`) for its client. [`Dispatcher::offer`] chooses
//!    offsets, `queue_state/read_buffers` reads them, and [`Dispatcher::deliver`] locks them. Nothing is written.
//! 3. **Settle.** [`Dispatcher::settle`] applies the verdict, and [`Dispatcher::advance_time`] expires locks. Both run
//!    under one mutex, so they cannot race. A failed message waits for its [`retry_delay`], and returns to step 2.
//! 4. **Save.** The leader's task sends the changed pages to [`Store::save`], which appends them to the stream
//!    `__queues`. The worker gets its confirmation only when they are committed: see [`Receipt`].
//! 5. **Dead-letter.** After a reject or the last attempt, the message is saved as dead-lettering. Only then does
//!    [`Dispatcher::dead_lettering`] list it, and `queues/dead_lettering` publishes the copy. When the copy is
//!    committed, [`Dispatcher::finish_dead_lettering`] makes the message done.
//!
//! Reports are a second way to a dead letter. Subscribers publish them to the [`failed_stream`]. `queues/reports`
//! copies each reported message to the [`retry_stream`], or to the dead letter stream if it has failed for good.
//!
//! A JetStream consumer is a queue with a few other rules: see `dispatcher/jetstream`.
//!
//! # Crashes and changes of leader
//!
//! The next leader goes on from the saved state. Its load makes the store refuse all further writes of the former
//! leader, which can therefore confirm no more acks and begin no more dead letters. Before a planned change, the former
//! leader also saves tickets and locks, so that running jobs go on: see [`Dispatcher::hand_over`].
//!
//! | the former leader stopped | the next leader |
//! |---|---|
//! | before the verdict was saved | redelivers the message. No ack was confirmed, and no copy was made. |
//! | after an ack was saved | finds the message done. |
//! | after dead-lettering was saved | publishes the copy, and does not redeliver the message. |
//! | after the copy was committed | publishes it again with the same message id, so the stream drops it. |
//!
//! That id is made of saved values only, among them [`FinalFailure::at`]. The dead letter stream remembers ids for its
//! duplicate window, so an outage that is longer than the window can cause a second letter.
//!
//! # Parts
//!
//! | part | job |
//! |---|---|
//! | [`Dispatcher`] | one queue in the partitions that one server leads: workers, locks, attempts, delays |
//! | [`Store`] | the machine of one partition of `__queues`: keeps the states, and fences former leaders |
//! | [`State`] | what a queue has done in one partition, as it is stored and sent |
//! | [`ReplayState`] | which dead letters wait for a replay |
//! | [`ReadBuffer`] | batches that were read for a queue, and are delivered in parts |
//! | [`DeadLetter`], [`RetryHeaders`], [`Report`] | the copies of failed messages, and the reports of subscribers |

mod calls;
mod copies;
mod deferred;
mod dispatcher;
mod encoding;
mod error;
mod key_locks;
mod log_slice;
mod offset_set;
mod pending_ranges;
mod progress;
mod read_ahead;
mod read_buffer;
mod replays;
mod report;
mod state;
mod store;
mod ticket;
mod unfinished;

pub use calls::{
    AskProgress, ChangePartition, DelayedMessages, Delivery, LeaderProgress, OriginalMessage, PartitionChange,
    PartitionChanged, RangeResult, SettleTickets, StoreAction, StoreAnswer, StoreCall, Take,
};
pub use copies::{DeadLetter, Origin, RetryHeaders, copy_for_replay};
pub use dispatcher::{
    AppliedSettlement, Assignment, DeadLetterRange, DeadLetterResult, DeliveredOffsets, Dispatcher, Exhausted,
    LeaveReason, NotHeld, Offer, OfferKind, Receipt, StateFormat, WorkerId, WorkerKind, WriteOutcome, retry_delay,
};
pub use encoding::Malformed;
pub use error::QueueError;
pub use liftbridge_coordinator::Millis;
pub use log_slice::{Detail, LogSlice, stored_due_time};
pub use progress::Progress;
pub use read_buffer::{ReadBuffer, TakeLimits};
pub use replays::ReplayState;
pub use report::{Report, failed_stream, retry_stream};
pub use state::{FinalFailure, Head, PAGE_OFFSETS, Page, Reason, State, StateId, StreamPartition, Totals};
pub use store::{IfMissing, MEMORY, Store, store_partition_of};
pub use ticket::{ERROR_BYTES_MAX, SETTLED_OFFSETS_MAX, Settlement, Ticket, Verdict};
pub use unfinished::Unfinished;
