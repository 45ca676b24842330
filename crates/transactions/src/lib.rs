//! The coordinator of transactions: a pure machine on one partition of `__transactions`.
//!
//! ```text
//!  open the name     join       end, time-out           all markers committed
//!  ------> Empty ------> Open -----------------> Ending ----------------------> Ended --> Open, or Empty
//! ```
//!
//! The record of `Ending` is the decision. The coordinator holds back every answer and every marker until the record
//! that it depends on is committed. `docs/internals/transactions.md` has the protocol and the reasons.

mod access;
mod coordinator;
mod name;
mod record;
mod requests;
mod table;

pub use access::{Grants, NamePattern};
pub use coordinator::{Coordinator, Woken};
pub use liftbridge_partition::{Marker, Outcome, Producer, Serial, TransactionError};
pub use name::{AbortCause, NAME_BYTES_MAX, Name, Participant, Phase, partition_of_id, partition_of_name};
pub use requests::{
    AskOutcome, Change, ChangeName, Dialect, EndTransaction, Ended, Ending, JoinTransaction, LIST_NAMES_MAX,
    LastMessage, ListNames, OpenName, Rules,
};
