//! The reasons for which a check is left out, or a client avoids a request. A run counts each use.

/// Why a rule cannot be held against the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Excuse {
    /// The only complete copy of the partition is lost, and an operator has given it up.
    GivenUp,
    /// A bit has flipped on the server's disk, so some of its records cannot be read.
    Rot,
    /// A file of the server was cut, deleted or set back, and is not repaired yet.
    HarmedFiles,
    /// The outcome of a request to move the group is not known.
    GroupMoving,
    /// The stream is deleted, or has the name of an earlier one. Clients name streams, so a request may reach either.
    Namesake,
    /// A clock is or was far off. A server that cannot compare it yet may take a repetition for too old to be one.
    /// Before an upgrade, it may also remove messages too early.
    WrongClock,
    /// A log begins with messages from a leader whose clock was behind, and which too few servers could tell so.
    DatedBehind,
    /// Compaction may shrink a log right after a cleaning, before the checkers see its size.
    CompactedBytes,
    /// The memory for producers is so small that a table may lack any of them.
    ShortMemory,
    /// Producers expire within seconds here. A client must not repeat a first message for longer than that.
    ExpiredProducer,
    /// A replica has removed batches whose stamps its table lacks. It still must not store a repetition of them.
    UnreadStamps,
    /// A reader of a compacted stream passes some offsets.
    CompactedGap,
    /// A reader passes offsets that some replica has removed, or was asked to remove. It may have read another one.
    RemovedGap,
    /// A log lacks offsets that were lost before they were committed, and that an operator has given up.
    UncommittedGap,
    /// The checkers could not read some records when they were committed, because their log was closed at once.
    Unseen,
}

impl Excuse {
    pub(super) const ALL: [Self; 15] = [
        Self::GivenUp,
        Self::Rot,
        Self::HarmedFiles,
        Self::GroupMoving,
        Self::Namesake,
        Self::WrongClock,
        Self::DatedBehind,
        Self::CompactedBytes,
        Self::ShortMemory,
        Self::ExpiredProducer,
        Self::UnreadStamps,
        Self::CompactedGap,
        Self::RemovedGap,
        Self::UncommittedGap,
        Self::Unseen,
    ];

    /// Its name in the summary.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::GivenUp => "excuse: partition given up",
            Self::Rot => "excuse: rotted disk",
            Self::HarmedFiles => "excuse: harmed files",
            Self::GroupMoving => "excuse: group being moved",
            Self::Namesake => "excuse: stream deleted or created again",
            Self::WrongClock => "excuse: wrong clock",
            Self::DatedBehind => "excuse: messages dated by an unconfirmed clock",
            Self::CompactedBytes => "excuse: size of a compacted log",
            Self::ShortMemory => "excuse: short memory for producers",
            Self::ExpiredProducer => "excuse: first message of an expired producer",
            Self::UnreadStamps => "excuse: table without the stamps of removed batches",
            Self::CompactedGap => "excuse: gap in a compacted stream",
            Self::RemovedGap => "excuse: gap of removed messages",
            Self::UncommittedGap => "excuse: gap of uncommitted messages",
            Self::Unseen => "excuse: commit that the checkers could not read",
        }
    }
}
