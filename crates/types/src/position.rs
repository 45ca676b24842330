//! Offsets in a log, and the counters that order the decisions about it.

use std::fmt;

/// The position of a record in a partition's log. Appended records are counted from 0 without gaps.
///
/// Ranges of offsets are half-open. A *log end* is the offset that the next record will get, and a *high watermark*
/// is the end of the committed records. The public API uses inclusive numbers, with -1 for none; the server converts
/// them where it handles API calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(u64);

impl Offset {
    /// The first offset of every partition.
    pub const ZERO: Self = Self(0);
    /// The largest offset, which no record ever gets. As the end of a range it means "without end".
    pub const MAX: Self = Self(u64::MAX);

    /// The offset with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The offset `count` records later, or [`Offset::MAX`] if that would overflow.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// The offset right after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        self.plus(1)
    }

    /// The offset right before this one. `None` for the first offset.
    pub const fn previous(self) -> Option<Self> {
        match self.0.checked_sub(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// The number of offsets in `earlier..self`. 0 if `earlier` is not before this offset.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// The value with this number.
            pub const fn new(number: u64) -> Self {
                Self(number)
            }

            /// The number itself.
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

counter! {
    /// The leadership that wrote a batch. It is the index in the metadata log of the decision that began the
    /// leadership, so it grows with every new leader of a partition.
    LeaderEpoch
}
counter! {
    /// The version of a partition's agreed state, such as its leader and in-sync replicas. Changes are
    /// compare-and-set on this version.
    PartitionEpoch
}
counter! {
    /// The version of a consumer group's members, coordinator and assignment. It is the index of the last change in
    /// the metadata log, so it grows with every change, and also when a deleted group is created again.
    GroupEpoch
}
counter! {
    /// An incarnation of a broker. It grows with every start of the broker, so that messages of the earlier process
    /// can be refused.
    BrokerIncarnation
}
