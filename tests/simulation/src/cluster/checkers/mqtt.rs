//! The rules about MQTT. They judge the history of a run when the faults are over and the clients are at rest.

mod deliveries;
mod history;
mod isolation;
mod publishes;
mod retained;
mod tables;
mod wills;

pub(in crate::cluster) use history::{Delivery, Ending, History, StoredCopy, Subscription, TableRecord, Will};
pub(in crate::cluster) use isolation::{check_memory, check_not_delayed};
pub(in crate::cluster) use tables::LATE_SAVE_MARK;

use super::{Rule, Verdict};
use crate::cluster::excuse::Excuse::{RemovedGap, Rot, Unseen, WrongClock};

/// All rules except those about a stalled subscriber. A rotted log can make clients wait for ever, and a wrong clock
/// ends the duplicate window early.
pub(in crate::cluster) const RULES: &[Rule<History>] = &[
    Rule { check: publishes::check_committed, excuses: &[Unseen] },
    Rule { check: publishes::check_stored_once, excuses: &[WrongClock] },
    Rule { check: deliveries::check_complete, excuses: &[Rot, Unseen] },
    Rule { check: deliveries::check_none_older, excuses: &[Unseen] },
    Rule { check: deliveries::check_delivered_once, excuses: &[Unseen] },
    Rule { check: deliveries::check_order, excuses: &[Rot, RemovedGap] },
    Rule { check: wills::check_published, excuses: &[Rot, Unseen] },
    Rule { check: wills::check_discarded, excuses: &[] },
    Rule { check: retained::check_first_values, excuses: &[] },
    Rule { check: retained::check_last_values, excuses: &[Rot, RemovedGap] },
    Rule { check: retained::check_no_way_back, excuses: &[Unseen] },
    Rule { check: retained::check_table_follows_log, excuses: &[Rot, Unseen] },
    Rule { check: tables::check_fenced, excuses: &[] },
    Rule { check: tables::check_keys, excuses: &[Unseen] },
    Rule { check: tables::check_sessions_ended, excuses: &[Rot, Unseen] },
];
