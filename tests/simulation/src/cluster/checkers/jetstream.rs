//! The rules about JetStream. They judge the history of a run when the faults are over and the clients are at rest.

mod counts;
mod durable_consumers;
mod history;
mod messages;
mod ordered_consumers;
mod removals;

pub(in crate::cluster) use counts::{bytes_in_nats_server, check_rebuilt};
pub(in crate::cluster) use history::{Content, Delivery, Description, Get, History, Message, Reading, StreamState};
pub(in crate::cluster) use removals::Removed;

use super::Rule;
use crate::cluster::excuse::Excuse::{Rot, WrongClock};

/// The rules that depend only on the stream. A rotted log can make consumers wait for ever, and its damaged messages
/// are not counted. A wrong clock ends the duplicate window early.
pub(in crate::cluster) const STREAM_RULES: &[Rule<History>] = &[
    Rule { check: messages::check_acked, excuses: &[] },
    Rule { check: messages::check_refused, excuses: &[] },
    Rule { check: messages::check_stored_once, excuses: &[WrongClock] },
    Rule { check: messages::check_unchanged, excuses: &[] },
    Rule { check: messages::check_kept, excuses: &[] },
    Rule { check: counts::check_ends, excuses: &[] },
    Rule { check: counts::check_states, excuses: &[Rot] },
    Rule { check: counts::check_pending, excuses: &[Rot] },
    Rule { check: ordered_consumers::check_each_once, excuses: &[] },
    Rule { check: ordered_consumers::check_complete, excuses: &[Rot] },
];

/// The rules that also depend on the stored states of queues.
pub(in crate::cluster) const QUEUE_RULES: &[Rule<History>] = &[
    Rule { check: durable_consumers::check_complete, excuses: &[Rot] },
    Rule { check: durable_consumers::check_order, excuses: &[] },
    Rule { check: durable_consumers::check_none_returns, excuses: &[] },
];
