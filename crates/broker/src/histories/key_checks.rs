//! The latest results of checking the keys of streams, so that a busy publisher does not cause a read for each request.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{KeyHash, StreamId};

use crate::requests::StreamOutline;

/// No caller takes an older result.
const KEPT_FOR: Duration = Duration::from_mins(1);

/// What a caller has to do.
pub(crate) enum KeyCheck {
    /// It can use this warning.
    Known(Option<String>),
    /// It has to check. Others use the earlier result meanwhile.
    Due,
}

#[derive(Debug, Default)]
pub(crate) struct KeyChecks(BTreeMap<StreamId, LatestCheck>);

#[derive(Debug)]
struct LatestCheck {
    began_at: Duration,
    key_hash: KeyHash,
    warning: Option<String>,
}

impl KeyChecks {
    pub(crate) fn begin(&mut self, stream: &StreamOutline, now: Duration, age_max: Duration) -> KeyCheck {
        match self.0.get_mut(&stream.id).filter(|latest| latest.key_hash == stream.key_hash) {
            Some(latest) if now.saturating_sub(latest.began_at) < age_max => {
                return KeyCheck::Known(latest.warning.clone());
            }
            Some(latest) => latest.began_at = now,
            None => {
                _ = self.0.insert(stream.id, LatestCheck { began_at: now, key_hash: stream.key_hash, warning: None })
            }
        }
        KeyCheck::Due
    }

    pub(crate) fn finish(&mut self, stream: &StreamOutline, warning: Option<String>) {
        if let Some(latest) = self.0.get_mut(&stream.id).filter(|latest| latest.key_hash == stream.key_hash) {
            latest.warning = warning;
        }
    }

    pub(crate) fn forget_old(&mut self, now: Duration) {
        self.0.retain(|_, latest| now.saturating_sub(latest.began_at) < KEPT_FOR);
    }
}
