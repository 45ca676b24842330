//! Memory and permits that all clients of a server share, and each user's part of them.
//!
//! Every [`Pool`] has a common part and a reserve. Any user can fill the common part, so a single client on an idle
//! server is not held back. A user gets room in the reserve only while it holds less than stays free. So a user that
//! fills the pool makes only itself wait.
//!
//! | module | job |
//! |---|---|
//! | `ledger` | who holds how much, who waits, and who is served next |
//! | `pool`, `claim` | a pool, and what one request holds of it |
//! | `connection_limiter` | the connections of one listener, before and after their login |
//! | `read_deadline` | the deadline of a request that has not arrived completely |
//! | `scheduler` | the processors: one user's ready tasks do not queue in front of all others |
//! | `compute` | the threads for work whose cost a client chooses |
//!
//! # Invariants
//!
//! - Memory that a client can make the server hold is a `Claim` of that client's `Owner`, taken as the bytes arrive.
//! - An owner that fills a pool makes only itself wait. Every connection can always send and receive a little.
//! - Every task that works for a client takes turns in its owner's task group, so a crowd of calls delays no other user
//!   and no heartbeat.
//! - Work whose cost a client chooses is a job of the `ComputePool`. A job is bounded, and no further one begins after
//!   its client has left.
//! - A future that a client can leave unpolled never waits for a permit that other users need.

mod claim;
mod compute;
mod connection_limiter;
mod ledger;
mod pool;
mod read_deadline;
mod scheduler;

pub use claim::{ALLOWANCE_BYTES, Allowance, Claim};
pub use compute::{ComputePool, TimeSlice};
pub use connection_limiter::{ACCEPT_RETRY, ConnectionLimiter, ConnectionLimits, ConnectionPermit};
pub use pool::{Full, Pool, Purpose, describe_metrics};
pub use read_deadline::{ReadDeadline, TooSlow};
pub use scheduler::{FairScheduler, Scheduled, SchedulerHandle};
