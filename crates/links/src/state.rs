//! The states of a linked stream, and why a copy stands still.

use std::fmt::Display;
use std::io;
use std::time::UNIX_EPOCH;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_proto::v1::{LinkFact, LinkedStreamStatus};
use liftbridge_types::Timestamp;
use tonic::{Code, Status};

use crate::facts::Cause;

/// A source sends only a state and its detail. The copying cluster knows a pause by this text, so it never changes.
pub(crate) const PAUSED_IN_SOURCE: &str = "the partition is paused in the source: resume it there";

/// A source says this after a new password, or the removal of the link's user.
pub(crate) const LOGIN_ENDED: &str = "the login has ended";

macro_rules! states {
    ($($state:ident = $name:literal,)*) => {
        /// From good to bad. A stream shows the worst state of its partitions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum State {
            $($state,)*
        }

        impl State {
            /// Other clusters and scripts read it, so it never changes.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$state => $name,)*
                }
            }

            /// The state of a later release counts as a refusal.
            pub(crate) fn from_name(name: &str) -> Self {
                match name {
                    $($name => Self::$state,)*
                    _ => Self::Refused,
                }
            }
        }
    };
}

states! {
    Writable = "writable",
    Connected = "connected",
    Copying = "copying",
    Waiting = "waiting",
    Switching = "switching",
    TakingOver = "taking-over",
    Missed = "missed",
    NoWriter = "no-writer",
    Clock = "clock",
    Refused = "refused",
    SourceGone = "source-gone",
    Recreated = "recreated",
    Parted = "parted",
    TwoWriters = "two-writers",
}

impl State {
    pub(crate) fn needs_operator(self) -> bool {
        self >= Self::Missed
    }

    /// This state with a text for operators. A source that is gone or was created again is only a warning, because a
    /// user can cause that with its own stream.
    pub(crate) fn because(self, detail: impl Display) -> CopyStatus {
        let severity = match self {
            Self::SourceGone | Self::Recreated => Severity::Warning,
            _ => Severity::Fault,
        };
        CopyStatus {
            state: self,
            detail: detail.to_string(),
            severity,
            refusal: LinkRefusal::SourceRefused,
            fact: None,
        }
    }

    /// The same for a cause whose figures programs get as fields.
    pub(crate) fn because_of(self, cause: Cause<'_>) -> CopyStatus {
        let fact = cause.into_fact();
        let status = self.because(&fact.text);
        CopyStatus { fact: Some(Box::new(fact)), ..status }
    }
}

/// What a row of the status stands for. If the parts of a row differ, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RowKind {
    Link,
    /// A stream of the source that has no copy here.
    Stream,
    Merge,
    Mirror,
    Source,
}

impl RowKind {
    /// Scripts and the servers of other releases read it, so it never changes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::Stream => "stream",
            Self::Merge => "merge",
            Self::Mirror => "mirror",
            Self::Source => "source",
        }
    }

    /// `None` for a part of a row that does not know its kind.
    pub(crate) fn of(row: &LinkedStreamStatus) -> Option<Self> {
        [Self::Link, Self::Stream, Self::Merge, Self::Mirror, Self::Source].into_iter().find(|it| it.name() == row.kind)
    }
}

/// A state with its cause and its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CopyStatus {
    pub(crate) state: State,
    pub(crate) detail: String,
    pub(crate) severity: Severity,
    /// The reason that an operator's command gives if it fails with this status.
    pub(crate) refusal: LinkRefusal,
    /// The figures in `detail`, if it has some.
    pub(crate) fact: Option<Box<LinkFact>>,
}

impl CopyStatus {
    pub(crate) fn refused(refusal: LinkRefusal, detail: impl Display) -> Self {
        Self { refusal, ..State::Refused.because(detail) }
    }

    /// The fact that the status shows. Each state that needs an operator has one.
    pub(crate) fn operator_fact(&self) -> Option<LinkFact> {
        if !self.state.needs_operator() {
            return None;
        }
        let fact = match self.fact.as_deref() {
            Some(fact) => fact.clone(),
            None => Cause::Other { detail: &self.detail }.into_fact(),
        };
        Some(LinkFact { state: self.state.name().to_owned(), ..fact })
    }

    /// Marks what a user with rights on only that stream can bring about.
    pub(crate) fn caused_by_user(self) -> Self {
        Self { severity: Severity::Warning, ..self }
    }
}

/// What `cluster health` makes of a stream that needs an operator. Its alert fires either way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The cluster stays healthy, because one user must not be able to degrade it.
    #[default]
    Warning,
    /// The cluster is degraded.
    Fault,
}

/// A time for operators, to the second.
pub(crate) fn format_time(time: Timestamp) -> impl Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + time.since(Timestamp::EPOCH))
}

/// A trouble that ends by itself.
pub(crate) fn waiting(detail: impl Display) -> CopyStatus {
    State::Waiting.because(detail)
}

/// The TLS library gives this kind to what either side refuses. A connection that only breaks has another one.
fn is_refusal_of_tls(cause: &(dyn std::error::Error + 'static)) -> bool {
    cause.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::InvalidData)
}

impl From<Status> for CopyStatus {
    fn from(status: Status) -> Self {
        let cause = std::iter::successors(std::error::Error::source(&status), |it| it.source()).last();
        match (status.code(), cause) {
            (_, Some(cause)) if is_refusal_of_tls(cause) => Self::refused(
                LinkRefusal::BadLinkFiles,
                format_args!("{cause}. Check the link's `ca.pem` and `cert.pem`, and the source's certificate"),
            ),
            (_, Some(cause)) => waiting(format_args!("the source does not answer: {cause}")),
            (Code::Unimplemented, _) => {
                Self::refused(LinkRefusal::FeatureLevel, "the source's release has no links: upgrade it")
            }
            (Code::PermissionDenied | Code::Unauthenticated | Code::FailedPrecondition | Code::InvalidArgument, _) => {
                let reason = status.metadata().get(liftbridge_proto::REASON).and_then(|it| it.to_str().ok());
                let refusal = reason.and_then(LinkRefusal::from_reason).unwrap_or(LinkRefusal::SourceRefused);
                Self::refused(refusal, format_args!("the source refuses: {}", status.message()))
            }
            _ => waiting(format_args!("the source says: {}", status.message())),
        }
    }
}

impl From<LinkError> for CopyStatus {
    fn from(error: LinkError) -> Self {
        match error {
            LinkError::Refused(refusal, text) => Self::refused(refusal, text),
            LinkError::Stale | LinkError::Unavailable(_) => waiting(error),
        }
    }
}

impl From<CopyStatus> for LinkError {
    fn from(CopyStatus { state, detail, refusal, .. }: CopyStatus) -> Self {
        if state == State::Waiting { Self::Unavailable(detail) } else { Self::Refused(refusal, detail) }
    }
}
