//! Why a change of links has failed.

use liftbridge_metadata_raft::{ProposeError, Rejection};
use liftbridge_partition::classes;
use thiserror::Error;

use crate::errors::LevelNotReached;

/// Why a link or a linked stream was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LinkError {
    /// Another change came first.
    #[error("the link or its stream has changed meanwhile: try again")]
    Stale,
    /// The request cannot be carried out as it is.
    #[error("{1}")]
    Refused(LinkRefusal, String),
    /// This cluster or the other one does not answer. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

classes!(LinkError {
    Self::Stale => Unavailable.because("stale"),
    Self::Refused(refusal, _) => WrongState.because(refusal.reason()),
    Self::Unavailable(_) => Unavailable.because("link-unavailable"),
});

impl LinkError {
    /// Puts the name of the stream that a refusal is about before its text.
    #[must_use]
    pub fn about_stream(self, stream: &str) -> Self {
        match self {
            Self::Refused(refusal, text) => refusal.because(format_args!("`{stream}`: {text}")),
            other => other,
        }
    }

    /// The same error with a further sentence.
    #[must_use]
    pub fn followed_by(self, sentence: impl std::fmt::Display) -> Self {
        let text = format!("{self}. {sentence}");
        match self {
            Self::Refused(refusal, _) => Self::Refused(refusal, text),
            Self::Stale | Self::Unavailable(_) => Self::Unavailable(text),
        }
    }

    /// See [`Self::Unavailable`].
    pub fn unavailable(reason: impl std::fmt::Display) -> Self {
        Self::Unavailable(reason.to_string())
    }
}

impl From<ProposeError> for LinkError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(Rejection::Stale) => Self::Stale,
            ProposeError::Rejected(_) => LinkRefusal::Rejected.because(error),
            ProposeError::Unavailable(_) => Self::unavailable(error),
        }
    }
}

impl From<LevelNotReached> for LinkError {
    fn from(error: LevelNotReached) -> Self {
        LinkRefusal::FeatureLevel.because(error)
    }
}

macro_rules! refusals {
    ($($(#[$doc:meta])* $refusal:ident = $reason:literal,)*) => {
        /// The kinds of [`LinkError::Refused`]. `docs/reference/links.md` lists them for users.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum LinkRefusal {
            $($(#[$doc])* $refusal,)*
        }

        impl LinkRefusal {
            /// The name by which clients and other clusters know it. Never change one.
            pub const fn reason(self) -> &'static str {
                match self {
                    $(Self::$refusal => $reason,)*
                }
            }

            /// `None` for a reason that links do not give, or only those of a later release.
            pub fn from_reason(reason: &str) -> Option<Self> {
                match reason {
                    $($reason => Some(Self::$refusal),)*
                    _ => None,
                }
            }
        }
    };
}

refusals! {
    /// An option, an address or a batch is malformed or out of range.
    Invalid = "invalid",
    /// The name of a link or a stream is illegal.
    BadName = "bad-name",
    /// The stream belongs to the servers.
    Reserved = "reserved",
    /// There are too many links, patterns or merges, or a pattern is too long.
    TooMany = "too-many",
    /// This server does not know the change, or cannot read the source's settings.
    Unsupported = "unsupported",
    /// A server of one of the clusters is too old for links.
    FeatureLevel = "feature-level",
    /// There is no such link, or none to the other cluster.
    NoLink = "no-link",
    /// The link has no such pattern.
    NoPattern = "no-pattern",
    /// There is no such stream.
    NoStream = "no-stream",
    /// The cluster, the pattern or the stream is linked already in another way.
    Exists = "exists",
    /// Another stream has the mirror's name here.
    NameTaken = "name-taken",
    /// The address leads to this cluster, or to another one than before.
    WrongCluster = "wrong-cluster",
    /// The link's certificates or its login cannot be read or used.
    BadLinkFiles = "bad-link-files",
    /// The source does not answer at the address that is being added, or cannot list its rules now.
    SourceUnreachable = "source-unreachable",
    /// The source refuses the link's login, or the link lacks a right there.
    SourceRefused = "source-refused",
    /// The source no longer has the stream.
    SourceGone = "source-gone",
    /// A switch needs a source that is writable.
    SourceIsMirror = "source-is-mirror",
    /// The stream that should be demoted was deleted and created again.
    Recreated = "recreated",
    /// The command needs a mirror.
    NotAMirror = "not-a-mirror",
    /// No linked cluster has taken the stream over.
    NotTakenOver = "not-taken-over",
    /// No stream waits for `links accept`.
    NothingToAccept = "nothing-to-accept",
    /// A switch or a takeover of the stream is under way.
    ChangingWriter = "changing-writer",
    /// The stream that should be demoted has had another switch or takeover.
    OldGeneration = "old-generation",
    /// A stream with a merge cannot be demoted.
    HasMerge = "has-merge",
    /// A restore, a bridge, a merge or a change of its writer keeps the stream from becoming a mirror.
    InUse = "in-use",
    /// The stream takes no publishers or strays.
    NotWritable = "not-writable",
    /// The kind of the stream, or its settings, rule this merge out.
    NotMergeable = "not-mergeable",
    /// The source is encrypted, and the copy would not be.
    NeedsEncryption = "needs-encryption",
    /// The clusters do not share a schema registry, or this one cannot become a mirror.
    OtherRegistry = "other-registry",
    /// The stream has not compared its log with its new source yet.
    StraysUnknown = "strays-unknown",
    /// The source has too much work waiting to match the patterns.
    Overloaded = "overloaded",
    /// The cluster's metadata does not allow the change, such as more replicas than servers.
    Rejected = "rejected",
    /// A switch would leave a part of the application behind, or could not finish.
    NotReady = "not-ready",
}

impl LinkRefusal {
    /// The error of this kind with this text.
    pub fn because(self, text: impl std::fmt::Display) -> LinkError {
        LinkError::Refused(self, text.to_string())
    }
}
