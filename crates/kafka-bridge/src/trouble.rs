//! What can go wrong, by whether trying again can help.

use liftbridge_kafka_codec::ErrorCode;
use thiserror::Error;

/// The codes of states that pass by themselves.
const PASSING: [ErrorCode; 21] = [
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::REPLICA_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::NOT_CONTROLLER,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode::KAFKA_STORAGE_ERROR,
    ErrorCode::FENCED_LEADER_EPOCH,
    ErrorCode::UNKNOWN_LEADER_EPOCH,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::THROTTLING_QUOTA_EXCEEDED,
    ErrorCode::REBALANCE_IN_PROGRESS,
    ErrorCode::UNSTABLE_OFFSET_COMMIT,
    // The bridge reads its position again after these two.
    ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode::UNKNOWN_PRODUCER_ID,
];

/// Why a step of the bridge has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct Trouble {
    text: String,
    /// The code of the broker that has refused the step.
    pub(crate) code: Option<ErrorCode>,
    is_passing: bool,
    /// Whether the bridge has given up a connection that had stopped answering.
    pub(crate) is_silence: bool,
}

impl Trouble {
    pub(crate) fn passing(text: impl ToString) -> Self {
        Self { text: text.to_string(), code: None, is_passing: true, is_silence: false }
    }

    pub(crate) fn lasting(text: impl ToString) -> Self {
        Self { is_passing: false, ..Self::passing(text) }
    }

    pub(crate) fn silence(text: impl ToString) -> Self {
        Self { is_silence: true, ..Self::passing(text) }
    }

    /// Whether trying again can help, because a broker is not reachable or not ready.
    pub fn is_passing(&self) -> bool {
        self.is_passing
    }

    /// The same trouble, with the topic or the cluster that it is about.
    #[must_use]
    pub(crate) fn about(self, what: impl std::fmt::Display) -> Self {
        Self { text: format!("{what}: {}", self.text), ..self }
    }

    /// The same trouble, with what the operator can do.
    #[must_use]
    pub(crate) fn with_remedy(self, remedy: &str) -> Self {
        Self { text: format!("{}: {remedy}", self.text), ..self }
    }

    /// The outcome of the step `doing`, by a broker's code and its text.
    pub(crate) fn check(doing: &str, code: ErrorCode, text: Option<&str>) -> Result<(), Self> {
        code.check().map_err(|code| {
            let details = text.filter(|text| !text.is_empty()).map(|text| format!(" ({text})")).unwrap_or_default();
            Self {
                text: format!("cannot {doing}: {code}{details}"),
                code: Some(code),
                is_passing: PASSING.contains(&code),
                is_silence: false,
            }
        })
    }

    /// The only element of a list in a response.
    pub(crate) fn only<T>(elements: impl IntoIterator<Item = T>) -> Result<T, Self> {
        elements.into_iter().next().ok_or_else(|| Self::passing("a broker has left a part of the request unanswered"))
    }
}

/// The first passing trouble of steps that do not depend on each other. So a broker that is away holds up only its own
/// topics and groups.
#[derive(Debug, Default)]
pub(crate) struct Postponed(Option<Trouble>);

impl Postponed {
    /// The result of a step, or `None` after a passing trouble. A lasting one is returned at once.
    pub(crate) fn take<T>(&mut self, outcome: Result<T, Trouble>) -> Result<Option<T>, Trouble> {
        match outcome {
            Err(trouble) if trouble.is_passing => {
                self.0.get_or_insert(trouble);
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    pub(crate) fn check(self) -> Result<(), Trouble> {
        self.0.map_or(Ok(()), Err)
    }
}
