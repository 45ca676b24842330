//! The time of day, for tokens and records.

use std::time::SystemTime;

use liftbridge_types::Timestamp;

pub(crate) fn now() -> Timestamp {
    SystemTime::now().into()
}
