//! Why a group, a cursor or a queue is not copied, or not all of it.

use liftbridge_proto::v1::LinkFact;

use super::{FactKind, fact};
use crate::group_names::HIDDEN_OUTPUT;

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum GroupProblem {
    HasMembers,
    /// It has members here, and is further in the source.
    MembersBehind,
    NotStored {
        cause: String,
    },
    /// `stored_answer` numbers the source's answer whose positions are here. It is 0 if that is not known.
    OutputBehind {
        output: String,
        stored_answer: u64,
    },
    OutputNotCopied {
        output: String,
    },
    NeedsUpgrade,
    MemoryFull,
    NameTaken,
    LacksJobs,
    /// The mirror begins later than its source, and after the position of the group.
    LacksMessages,
    ReplaysBehind,
}

impl GroupProblem {
    /// A round that leaves a queue as it is cannot tell whether such a problem is over.
    pub(crate) fn is_found_by_storing(&self) -> bool {
        matches!(self, Self::NotStored { .. } | Self::MemoryFull | Self::LacksJobs | Self::ReplaysBehind)
    }

    fn kind(&self) -> FactKind {
        match self {
            Self::HasMembers | Self::MembersBehind => FactKind::GroupHasMembers,
            Self::NotStored { .. } => FactKind::PositionNotStored,
            Self::OutputBehind { .. } => FactKind::PositionAwaitsOutput,
            Self::OutputNotCopied { .. } => FactKind::OutputNotMirrored,
            Self::NeedsUpgrade => FactKind::QueueNeedsUpgrade,
            Self::MemoryFull => FactKind::QueueMemoryFull,
            Self::NameTaken => FactKind::QueueNameTaken,
            Self::LacksJobs => FactKind::QueueLacksJobs,
            Self::LacksMessages => FactKind::GroupLacksMessages,
            Self::ReplaysBehind => FactKind::QueueReplaysBehind,
        }
    }

    pub(crate) fn to_fact(&self, group: &str) -> LinkFact {
        let text = match self {
            Self::HasMembers | Self::MembersBehind => "has members here, so its position is not copied",
            Self::NotStored { cause } => &format!("cannot get its position here: {cause}"),
            Self::OutputBehind { output, .. } => {
                &format!("has an older position here, until its results in `{output}` are copied")
            }
            Self::OutputNotCopied { output } if output == HIDDEN_OUTPUT => {
                "writes its results to a stream that the link may not read: allow it `Subscribe`, and mirror that stream"
            }
            Self::OutputNotCopied { output } => {
                &format!("writes its results to `{output}`, which has no mirror here: add one with `links mirror`")
            }
            Self::NeedsUpgrade => "is ordered or paused, so it is not copied: finalize the upgrade here",
            Self::MemoryFull => "is copied without its state: raise `limits.queues.bytes`",
            Self::NameTaken => "is another queue here, so it is left alone: delete it to get the copy",
            Self::LacksJobs => "has unfinished jobs before the start of this mirror: let them finish in the source",
            Self::LacksMessages => {
                "has unread messages before the start of this mirror: let it read them in the source"
            }
            Self::ReplaysBehind => "may still list dead letters that the source has replayed or discarded",
        };
        LinkFact { group: group.to_owned(), ..fact(self.kind(), format_args!("`{group}` {text}")) }
    }
}
