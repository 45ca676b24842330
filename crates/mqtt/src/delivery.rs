//! From the streams to the sessions whose filters match.
//!
//! A server reads each wanted partition once, at its end. That reader is the partition's [`tail`]. It finds the
//! subscribers of each message in the [`router`], and puts the message into their [`mailbox`]. A session whose mailbox
//! is full, or that was away, is *behind*. Its [`subscriber`] then reads the partition by itself, which is
//! [`catch_up`], until it can join the tail again. The [`topic_index`] lets it skip the messages of other topics.
//! [`log_ends`] keeps positions right when a log loses its end, and [`routes`] keeps one session from slowing the tail.

mod catch_up;
mod log_ends;
mod mailbox;
mod router;
mod routes;
mod subscriber;
mod tail;
mod topic_index;
mod topic_partition;

pub(crate) use router::Router;
pub(crate) use subscriber::{LogChange, Subscriber, sleep_until};
pub(crate) use topic_partition::{Unreadable, delivery_of};
