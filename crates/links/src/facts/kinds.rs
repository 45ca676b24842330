//! The kinds of facts. Their texts exist only for answers, and for the status that one server sends to another.

use liftbridge_proto::v1::LinkFact;

macro_rules! kinds {
    ($($kind:ident = $name:literal,)*) => {
        /// What a fact is about. `docs/reference/links.md` lists the fields of each kind.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum FactKind {
            $($kind,)*
        }

        impl FactKind {
            /// Scripts and the servers of other releases read it, so it never changes.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }

            /// `None` for a kind of a later release.
            pub(crate) fn of(fact: &LinkFact) -> Option<Self> {
                match fact.kind.as_str() {
                    $($name => Some(Self::$kind),)*
                    _ => None,
                }
            }
        }
    };
}

kinds! {
    // Commands for links and patterns.
    LinkAdded = "link-added",
    Removed = "removed",
    MergeEnded = "merge-ended",
    JobsLeft = "jobs-left",
    MirrorWithoutLink = "mirror-without-link",
    MirrorWithoutPattern = "mirror-without-pattern",
    Linked = "linked",
    NotLinked = "not-linked",
    Skipped = "skipped",
    Excluded = "excluded",
    NothingMatched = "nothing-matched",

    // Failovers and their plans.
    Writable = "writable",
    SwitchBegun = "switch-begun",
    TakeoverBegun = "takeover-begun",
    WouldSwitch = "would-switch",
    TakenAlong = "taken-along",
    WouldTakeOver = "would-take-over",
    GroupMoves = "group-moves",
    NotCopying = "not-copying",
    FarBehind = "far-behind",
    NotMirrored = "not-mirrored",
    DeadLettersNotMirrored = "dead-letters-not-mirrored",
    BeganLate = "began-late",
    OtherTopicId = "other-topic-id",
    ReadOnlySource = "read-only-source",
    QueueSplit = "queue-split",
    RetentionTooShort = "retention-too-short",
    PositionsUnknown = "positions-unknown",
    PositionBehind = "position-behind",
    PositionAhead = "position-ahead",
    SubscriptionLeftBehind = "subscription-left-behind",
    QueueDeleted = "queue-deleted",
    OutputsUnknown = "outputs-unknown",
    GroupsHidden = "groups-hidden",
    OlderRelease = "older-release",
    RegistryNotMirrored = "registry-not-mirrored",

    // Why a switch is refused. These are also the reasons of the refusals.
    NoLink = "no-link",
    SourceGone = "source-gone",
    ChangingWriter = "changing-writer",
    SourceIsMirror = "source-is-mirror",
    HasMerge = "has-merge",
    SourceRefused = "source-refused",

    // `links check`.
    Lag = "lag",
    Unknown = "unknown",
    SwitchNotPlanned = "switch-not-planned",
    NoPattern = "no-pattern",
    RegistryBehind = "registry-behind",
    OtherRegistry = "other-registry",
    QueueNotCopied = "queue-not-copied",
    RuleMissing = "rule-missing",
    RuleDenies = "rule-denies",
    RulesNotCompared = "rules-not-compared",
    RoleMemberMissing = "role-member-missing",
    UserMissing = "user-missing",
    QuotaMissing = "quota-missing",
    AccessModeDiffers = "access-mode-differs",
    LinkLoginMissing = "link-login-missing",
    QueueOwnerLacksRight = "queue-owner-lacks-right",
    More = "more",
    Hidden = "hidden",

    // The way back.
    Rejoined = "rejoined",
    RegistryNeedsReset = "registry-needs-reset",
    Accepted = "accepted",
    NewSourceAccepted = "new-source-accepted",
    CompetingSourceDismissed = "competing-source-dismissed",
    QueueResumed = "queue-resumed",
    Reset = "reset",
    WouldReset = "would-reset",
    WouldLoseHistory = "would-lose-history",

    // Strays.
    Strays = "strays",
    StraysPublished = "strays-published",
    StraysDiscarded = "strays-discarded",
    StraysDamaged = "strays-damaged",
    StraysRemoved = "strays-removed",
    StraysSaved = "strays-saved",
    StraysLeft = "strays-left",
    StraysNotHidden = "strays-not-hidden",
    StraySchemaPublished = "stray-schema-published",
    StraySchemaChangeDropped = "stray-schema-change-dropped",
    NoStrays = "no-strays",

    // The status of a stream.
    TakenOver = "taken-over",
    TakeoverUnconfirmed = "takeover-unconfirmed",
    SwitchWaits = "switch-waits",
    PartitionWaits = "partition-waits",
    SwitchGivenUp = "switch-given-up",
    MergeIncomplete = "merge-incomplete",
    HeldBack = "held-back",
    HasStrays = "has-strays",
    Missed = "missed",
    TooLarge = "too-large",
    SchemaMismatch = "schema-mismatch",
    ClockAhead = "clock-ahead",
    Stopped = "stopped",

    // The status of a group or a queue.
    GroupHasMembers = "group-has-members",
    GroupHasCommitted = "group-has-committed",
    QueueNeedsUpgrade = "queue-needs-upgrade",
    QueueMemoryFull = "queue-memory-full",
    QueueNameTaken = "queue-name-taken",
    QueueReplaysBehind = "queue-replays-behind",
    QueueLacksJobs = "queue-lacks-jobs",
    QueueMoved = "queue-moved",
    GroupLacksMessages = "group-lacks-messages",
    PositionNotStored = "position-not-stored",
    PositionAwaitsOutput = "position-awaits-output",
    OutputNotMirrored = "output-not-mirrored",
}
