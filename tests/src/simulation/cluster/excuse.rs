//! The reasons for which a check is left out, or a client avoids a request. A run counts each use.

/// Why a rule cannot be held against the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Excuse {
    /// The only complete copy of the partition is lost, and an operator has given it up.
    GivenUp,
    /// A bit has flipped on the server's disk, so some of its records cannot be read.
    Rot,
    /// The server has got older files. It may begin to lead, and then has to find out that others have more.
    OlderFiles,
    /// The outcome of a request to move the group is not known.
    GroupMoving,
    /// The stream is deleted, or has the name of an earlier one. Clients name streams, so a request may reach either.
    Namesake,
    /// The server's clock is wrong, so it may remove messages too early.
    WrongClock,
    /// The remaining messages of a compacted file may all be older than the removed ones.
    CompactedAges,
    /// The memory for producers is so small that a table may lack any of them.
    ShortMemory,
    /// A partition that has forgotten a producer cannot recognise its first message. So clients do not repeat it.
    ForgottenProducer,
    /// A replica has removed a rotted batch before its repair, and so lacks its stamps.
    StampsOfRottedBatch,
    /// A replica has removed messages on a full disk without storing its table, and has then lost its memory.
    StampsOnFullDisk,
}

impl Excuse {
    pub(super) const ALL: [Self; 11] = [
        Self::GivenUp,
        Self::Rot,
        Self::OlderFiles,
        Self::GroupMoving,
        Self::Namesake,
        Self::WrongClock,
        Self::CompactedAges,
        Self::ShortMemory,
        Self::ForgottenProducer,
        Self::StampsOfRottedBatch,
        Self::StampsOnFullDisk,
    ];

    /// Its name in the summary.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::GivenUp => "excuse: partition given up",
            Self::Rot => "excuse: rotted disk",
            Self::OlderFiles => "excuse: leader with older files",
            Self::GroupMoving => "excuse: group being moved",
            Self::Namesake => "excuse: stream deleted or created again",
            Self::WrongClock => "excuse: wrong clock",
            Self::CompactedAges => "excuse: ages in a compacted file",
            Self::ShortMemory => "excuse: short memory for producers",
            Self::ForgottenProducer => "excuse: first message of a forgotten producer",
            Self::StampsOfRottedBatch => "excuse: stamps of a rotted batch",
            Self::StampsOnFullDisk => "excuse: stamps removed on a full disk",
        }
    }
}
