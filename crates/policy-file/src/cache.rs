//! Recent decisions. Casbin reads every rule for every request, which is too slow for each message.

use std::collections::HashMap;

use liftbridge_auth::Action;
use parking_lot::RwLock;

const ENTRIES_MAX: usize = 65_536;
/// Requests with longer names are decided each time. So the keys take 32 MiB at most.
const KEY_BYTES_MAX: usize = 512;

/// A key is the whole request. With a hash alone, two requests could share a decision.
#[derive(Default)]
pub(crate) struct Cache(RwLock<HashMap<Box<[u8]>, bool>>);

impl Cache {
    /// The earlier decision, or that of `decide`. A hit allocates nothing.
    pub(crate) fn decision(&self, subject: &str, object: &str, action: Action, decide: impl FnOnce() -> bool) -> bool {
        let mut buffer = [0; KEY_BYTES_MAX];
        let mut size = 0;
        // No text contains the byte 0xff, so it separates the names.
        for part in [&[action as u8], subject.as_bytes(), &[0xff], object.as_bytes()] {
            let Some(place) = buffer.get_mut(size..size + part.len()) else { return decide() };
            place.copy_from_slice(part);
            size += part.len();
        }
        let key = &buffer[..size];
        if let Some(decision) = self.0.read().get(key) {
            return *decision;
        }
        let decision = decide();
        let mut entries = self.0.write();
        let forgotten = (entries.len() >= ENTRIES_MAX).then(|| std::mem::take(&mut *entries));
        entries.insert(key.into(), decision);
        // Readers do not wait while the old keys are freed.
        drop(entries);
        drop(forgotten);
        decision
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_request_shares_a_decision() {
        let cache = Cache::default();
        assert!(cache.decision("ab", "c", Action::Publish, || true));
        assert!(cache.decision("ab", "c", Action::Publish, || false));
        assert!(!cache.decision("a", "bc", Action::Publish, || false));
        assert!(!cache.decision("ab", "c", Action::Subscribe, || false));
    }

    #[test]
    fn entries_and_keys_are_bounded() {
        let cache = Cache::default();
        assert!(cache.decision("a", &"x".repeat(KEY_BYTES_MAX), Action::Publish, || true));
        assert!(cache.0.read().is_empty());
        for number in 0..=ENTRIES_MAX {
            cache.decision("a", &number.to_string(), Action::Publish, || true);
        }
        assert_eq!(cache.0.read().len(), 1);
    }
}
