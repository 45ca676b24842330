//! Rule: a limit on bytes or messages removes no more than its rule allows.

use liftbridge_types::TopicConfigs;

/// The most bytes of a batch in the streams that have a limit on bytes.
const BATCH_BYTES_MAX: u64 = 2500;

/// What a log has right after it has removed its beginning.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Remainder {
    /// Compaction may have left fewer records than these.
    pub(in crate::cluster) offsets: u64,
    pub(in crate::cluster) bytes: u64,
}

/// What a limit promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Promise {
    /// Only that a log within the limit loses nothing. That is the rule of release 0.1.3.
    WholeSegments,
    ThreeQuarters,
    Everything,
}

impl Promise {
    /// The promise that a stream's marker stands for.
    pub(in crate::cluster) fn of(marker: Option<&str>) -> Self {
        match marker {
            Some(TopicConfigs::AT_MOST) => Self::ThreeQuarters,
            Some(TopicConfigs::AT_LEAST) => Self::Everything,
            _ => Self::WholeSegments,
        }
    }
}

/// A limit on bytes or on messages.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Limit {
    pub(in crate::cluster) size: u64,
    pub(in crate::cluster) promise: Promise,
}

impl Limit {
    /// Whether this limit on messages lets a log remove `removed` offsets.
    pub(in crate::cluster) fn allows_messages(self, remainder: Remainder, removed: u64) -> bool {
        self.allows(remainder.offsets, removed)
    }

    /// Whether this limit on bytes lets a log with such segments shrink to `remainder`.
    pub(in crate::cluster) fn allows_bytes(self, remainder: Remainder, segment_bytes_max: u64) -> bool {
        self.allows(remainder.bytes, segment_bytes_max + BATCH_BYTES_MAX)
    }

    /// `segment` is at least the size of the last segment that was removed.
    fn allows(self, kept: u64, segment: u64) -> bool {
        match self.promise {
            Promise::WholeSegments => kept + segment > self.size,
            Promise::ThreeQuarters => 4 * kept >= 3 * self.size,
            Promise::Everything => kept >= self.size,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_has_its_own_least_remainder() {
        let least = |promise| {
            let allows = |offsets: &u64| {
                Limit { size: 40, promise }.allows_messages(Remainder { offsets: *offsets, bytes: 0 }, 25)
            };
            (0..100).find(allows).unwrap()
        };
        assert_eq!([Promise::WholeSegments, Promise::ThreeQuarters, Promise::Everything].map(least), [16, 30, 40]);
    }
}
