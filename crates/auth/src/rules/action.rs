//! The table of actions, and the words that stand for several of them.

use std::fmt;

use super::invalid::InvalidRule;
use super::resource::Kind;

/// A word for several actions. Rules store the word, so it includes actions that a later release adds.
const WORDS: [(&str, u64); 4] = [("read", READ), ("write", WRITE), ("manage", MANAGE), ("all", ALL)];
const READ: u64 = 1 << 60;
const WRITE: u64 = 1 << 61;
const MANAGE: u64 = 1 << 62;
const ALL: u64 = 1 << 63;

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident on $($kind:ident)|+ in $words:expr;)*) => {
        /// What a request wants to do. Rules use these names.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Action {
            $($(#[$doc])* $name,)*
        }

        impl Action {
            /// Every action.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The action's name in rules.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// The kinds of resources that it acts on. The first one is the usual one.
            pub const fn kinds(self) -> &'static [Kind] {
                match self { $(Self::$name => &[$(Kind::$kind),+],)* }
            }

            /// The words that include it.
            const fn words(self) -> u64 {
                match self { $(Self::$name => $words | ALL,)* }
            }
        }
    };
}

actions! {
    /// Create a stream.
    CreateStream on Stream in MANAGE;
    /// Delete a stream.
    DeleteStream on Stream in MANAGE;
    /// Change settings of a stream.
    AlterStream on Stream in MANAGE;
    /// Remove the beginning of a partition.
    TrimPartition on Stream in MANAGE;
    /// Choose which replica leads a partition.
    PreferLeader on Stream in MANAGE;
    /// Choose which servers keep partitions.
    MoveReplicas on Stream | Cluster in MANAGE;
    /// Elect a leader that may lack committed messages.
    ElectLeader on Stream in ALL;
    /// Pause partitions of a stream.
    PauseStream on Stream in MANAGE;
    /// Make partitions of a stream read-only or writable.
    SetStreamReadonly on Stream in MANAGE;
    /// Read from a stream.
    Subscribe on Stream in READ;
    /// See the settings of a stream.
    FetchMetadata on Stream in READ | WRITE;
    /// Ask a partition's leader about the partition.
    FetchPartitionMetadata on Stream in READ | WRITE;
    /// Write to a stream.
    Publish on Stream in WRITE;
    /// Find out why a partition commits messages or does not.
    ExplainPartition on Stream in READ;
    /// Set a cursor.
    SetCursor on Stream in READ;
    /// Look a cursor up.
    FetchCursor on Stream in READ;
    /// Join a consumer group, and store its positions.
    JoinConsumerGroup on Group in READ;
    /// Leave a consumer group.
    LeaveConsumerGroup on Group in READ;
    /// Ask which partitions to read as a member of a consumer group.
    FetchConsumerGroupAssignments on Group in READ;
    /// Report that a consumer group's coordinator does not answer.
    ReportConsumerGroupCoordinator on Group in READ;
    /// See a consumer group, and which member reads which partitions.
    DescribeConsumerGroups on Group in READ;
    /// Write to every stream on a subject.
    PublishToSubject on Subject in WRITE;
    /// Receive the messages of a subject at the NATS endpoint.
    SubscribeToSubject on Subject in READ;
    /// Create a stream that stores the messages of a subject.
    AttachSubject on Subject in MANAGE;
    /// List the cluster's members and its partitions in trouble.
    ClusterStatus on Cluster in READ;
    /// Read `/metrics`.
    ViewMetrics on Cluster in READ;
    /// Take a server out of the cluster.
    RemoveMember on Cluster in MANAGE;
    /// List the names of a server's master keys, or change the keys.
    MasterKeys on Cluster in MANAGE;
    /// List rules, roles, users and quotas.
    ViewAccess on Cluster in MANAGE;
    /// Change quotas.
    ManageQuotas on Cluster in MANAGE;
    /// Add and remove users, and set their passwords.
    ManageUsers on Cluster in ALL;
    /// Change rules, roles and the access mode. Its holder can give itself every other right.
    ManageAccess on Cluster in ALL;
    /// See a server's settings, log and files, and change its log levels.
    Diagnose on Cluster in MANAGE;
    /// Begin and end the maintenance of a server, and finalize an upgrade.
    MaintainCluster on Cluster in MANAGE;
    /// Make, delete and restore backups, import streams, and sweep the archive. Its holder can restore other rules.
    ManageArchive on Cluster in ALL;
}

impl Action {
    /// The action with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.name() == name)
    }

    pub(super) const fn bit(self) -> u64 {
        1 << self as u32
    }

    /// The rights of which one is enough for this action.
    pub(super) const fn granted_by(self) -> u64 {
        match self {
            // Clients ask for the end of a log before they read or write.
            Self::FetchPartitionMetadata => self.bit() | Self::Subscribe.bit() | Self::Publish.bit(),
            _ => self.bit(),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The actions of a rule: single ones, and the words `read`, `write`, `manage` and `all`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActionSet(u64);

impl ActionSet {
    /// The set of these actions and words.
    ///
    /// # Errors
    /// When a name is neither.
    pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Self, InvalidRule> {
        let bit = |name: &str| {
            let word = WORDS.iter().find(|(word, _)| *word == name).map(|(_, bit)| *bit);
            word.or(Action::named(name).map(Action::bit)).ok_or_else(|| InvalidRule::UnknownAction(name.to_owned()))
        };
        names.into_iter().try_fold(0, |bits, name| Ok(bits | bit(name)?)).map(Self)
    }

    /// The words, and then the single actions.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let actions = Action::ALL.iter().map(|action| (action.name(), action.bit()));
        WORDS.into_iter().chain(actions).filter(move |(_, bit)| self.0 & bit != 0).map(|(name, _)| name)
    }

    /// The part of the set that means something for resources of this kind.
    #[must_use]
    pub fn for_kind(self, kind: Kind) -> Self {
        let actions = Action::ALL.iter().filter(|action| action.kinds().contains(&kind));
        Self(actions.fold(0, |bits, action| bits | self.0 & (action.bit() | action.words())))
    }

    /// Whether it has this action by its name, and not only through a word.
    pub const fn has_by_name(self, action: Action) -> bool {
        self.0 & action.bit() != 0
    }

    /// Whether it has no action and no word.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the action is in the set, by its name or by a word.
    pub const fn includes(self, action: Action) -> bool {
        self.0 & (action.bit() | action.words()) != 0
    }

    /// The bits of all actions that the set means for resources of this kind.
    pub(super) fn expanded(self, kind: Kind) -> u64 {
        let actions = Action::ALL.iter().filter(|action| action.kinds().contains(&kind) && self.includes(**action));
        actions.fold(0, |bits, action| bits | action.bit())
    }
}

impl From<Action> for ActionSet {
    fn from(action: Action) -> Self {
        Self(action.bit())
    }
}

impl fmt::Display for ActionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join(","))
    }
}
