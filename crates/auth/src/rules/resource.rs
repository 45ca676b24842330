//! What a request acts on.

use std::fmt;

use liftbridge_types::internal_streams;

/// A kind of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A stream.
    Stream,
    /// A consumer group.
    Group,
    /// A NATS subject.
    Subject,
    /// The cluster as a whole.
    Cluster,
}

impl Kind {
    /// Its name in commands and in the audit log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Group => "group",
            Self::Subject => "subject",
            Self::Cluster => "cluster",
        }
    }
}

/// What a request acts on, as the client has named it. It need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resource<'a> {
    /// Its kind.
    pub kind: Kind,
    /// Its name. A subject may have wildcards. The cluster is `*`.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster as a whole.
    pub const CLUSTER: Self = Self { kind: Kind::Cluster, name: "*" };

    /// The stream with this name.
    pub const fn stream(name: &'a str) -> Self {
        Self { kind: Kind::Stream, name }
    }

    /// The consumer group with this id.
    pub const fn group(name: &'a str) -> Self {
        Self { kind: Kind::Group, name }
    }

    /// This subject, or all that its wildcards match.
    pub const fn subject(name: &'a str) -> Self {
        Self { kind: Kind::Subject, name }
    }

    /// Reads `stream:NAME`, `group:NAME`, `subject:NAME` or `cluster`.
    pub fn parse(text: &'a str) -> Option<Self> {
        match text.split_once(':') {
            Some(("stream", name)) => Some(Self::stream(name)),
            Some(("group", name)) => Some(Self::group(name)),
            Some(("subject", name)) => Some(Self::subject(name)),
            _ => (text == "cluster").then_some(Self::CLUSTER),
        }
    }

    /// Whether only a rule with its full name reaches it. This keeps `*` away from the servers' own streams. Users
    /// have streams that begin with `__` too, such as Debezium's heartbeats.
    pub(super) fn is_hidden(self) -> bool {
        self.kind == Kind::Stream && internal_streams::is_reserved(self.name)
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Cluster => f.write_str("cluster"),
            kind => write!(f, "{}:{}", kind.name(), self.name),
        }
    }
}
