//! The types of the records in `__mqtt` and `__mqtt_retained`. Calls between servers carry some of them too.
//!
//! They are apart from the types in memory, because their bytes must never change: `postcard` writes the fields in
//! their order, without names. An enum may get further variants at its end, with a new feature level.
//!
//! | version | `__mqtt` | `__mqtt_retained` |
//! |---|---|---|
//! | 1 | one [`WholeSession`] | a [`RetainedValue`] that knows no offset |
//! | 2 | one [`Head`], and a record for each [`Part`] | a [`RetainedRecord`] |

#![expect(missing_docs, reason = "the fields mirror the types in memory, which explain them")]

mod parts;
mod retained;
mod whole;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::parts::{Head, Part, PartKey, PartRecord, SessionRecord};
pub(crate) use self::parts::{checksum_of, parts_besides_subscriptions, parts_of, state_of, subscription_part};
pub use self::retained::{RetainedRecord, RetainedValue};
pub use self::whole::{WholeSession, WholeState};
use crate::filter::Filter;
use crate::message::Qos;
pub use crate::position::stored::{OffsetInEpoch, Partition, Place};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    pub filter: Filter,
    qos: Qos,
    no_local: bool,
    retain_as_published: bool,
    id: Option<u32>,
    starts: BTreeMap<Partition, u64>,
    retained_after: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InFlight {
    packet_id: u16,
    source: Option<Source>,
    qos: Qos,
    retain: bool,
    subscription_ids: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Source {
    Log(Place),
    Retained(String),
    Shared,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreleased {
    checksum: u32,
    attempt: Option<Attempt>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Attempt {
    message_id: String,
    partition: Option<Partition>,
}
