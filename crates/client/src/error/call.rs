//! The failure of one call to one broker.

use std::error::Error;

use liftbridge_proto::{DETAIL, NOT_IN_GROUP, REASON};
use thiserror::Error;
use tonic::{Code, Status};

use crate::error::reason::{Reason, completed_by};

/// A broker refused a call, or could not be reached.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}", told(.address, *.code, .message, *.never_sent))]
pub struct CallError {
    /// The address of the broker.
    pub address: String,
    /// The kind of refusal.
    pub code: Code,
    /// The reason, for people.
    pub message: String,
    /// Whether the request certainly never left this process, because there was no connection.
    pub never_sent: bool,
    /// Whether the broker refused a consumer because it is not a member of its group (any more). The consumer can
    /// join again.
    pub not_in_group: bool,
}

impl CallError {
    pub(crate) fn from_status(address: &str, status: &Status) -> Self {
        let code = match status.source() {
            // The status comes from a broker.
            None => status.code(),
            // The status comes from tonic, which describes a failure of the connection. Its codes do not have the
            // meaning that brokers give them.
            Some(_) if has_source::<tonic::TimeoutExpired>(status) => Code::DeadlineExceeded,
            Some(_) => Code::Unavailable,
        };
        let never_sent = has_source::<tonic::ConnectError>(status);
        let detail = status.metadata().get_bin(DETAIL).and_then(|detail| detail.to_bytes().ok());
        let message = match detail {
            Some(detail) => format!("{}: {}", status.message(), String::from_utf8_lossy(&detail)),
            None => describe(status),
        };
        let message = completed_by(status, message);
        let not_in_group = status.metadata().get(REASON).is_some_and(|reason| reason == NOT_IN_GROUP);
        Self { address: address.to_owned(), code, message, never_sent, not_in_group }
    }

    pub(crate) fn timed_out(address: &str, what: &'static str) -> Self {
        let (address, message) = (address.to_owned(), what.to_owned());
        Self { address, code: Code::DeadlineExceeded, message, never_sent: false, not_in_group: false }
    }

    /// The client has not made the call.
    pub(crate) fn unsent(address: &impl ToString, code: Code, message: String) -> Self {
        Self { address: address.to_string(), code, message, never_sent: true, not_in_group: false }
    }

    /// Why the broker has refused, if the client knows that reason.
    pub fn reason(&self) -> Option<Reason> {
        Reason::of(&self.message)
    }

    /// Whether the client's credentials are missing or wrong, or lack a right.
    pub fn is_denied(&self) -> bool {
        matches!(self.code, Code::Unauthenticated | Code::PermissionDenied)
    }

    /// Whether the same call may succeed a little later.
    pub fn retryable(&self) -> bool {
        match self.code {
            Code::Unavailable | Code::DeadlineExceeded | Code::Aborted => true,
            Code::Internal => self.reason() == Some(Reason::NoController),
            _ => false,
        }
    }

    /// Whether another broker leads the partition or coordinates the group of this call, or will do so in a moment.
    pub(crate) fn is_elsewhere(&self) -> bool {
        self.code == Code::FailedPrecondition && !self.not_in_group
    }

    /// Whether the request can never succeed unless the caller changes it.
    pub fn is_callers_fault(&self) -> bool {
        matches!(
            self.code,
            Code::InvalidArgument
                | Code::NotFound
                | Code::AlreadyExists
                | Code::PermissionDenied
                | Code::Unauthenticated
                | Code::OutOfRange
                | Code::Unimplemented
        )
    }
}

/// The text of the error. When there was no answer, the code comes from this process, so the text does not name it as
/// an answer.
fn told(address: &str, code: Code, message: &str, never_sent: bool) -> String {
    match code {
        _ if never_sent => format!("cannot reach broker `{address}`: {message}"),
        Code::DeadlineExceeded => format!("broker `{address}`: {message}"),
        Code::Unimplemented if message.is_empty() => {
            format!("broker `{address}` answered Unimplemented: it runs an older release, which lacks this call")
        }
        _ => format!("broker `{address}` answered {code:?}: {message}"),
    }
}

/// The status text. For a failure of the connection it includes the innermost reason, because "transport error" alone
/// does not help.
fn describe(status: &Status) -> String {
    let mut innermost: Option<&(dyn Error + 'static)> = None;
    let mut source = status.source();
    while let Some(error) = source {
        innermost = Some(error);
        source = error.source();
    }
    match innermost.map(ToString::to_string) {
        Some(reason) if !status.message().contains(&reason) => format!("{}: {reason}", status.message()),
        _ => status.message().to_owned(),
    }
}

/// Whether an error of this type caused the status.
fn has_source<E: Error + 'static>(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<E>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Whether the connection broke after the request was sent. A timeout does not count.
pub(crate) fn is_broken_off(status: &Status) -> bool {
    status.source().is_some()
        && !has_source::<tonic::ConnectError>(status)
        && !has_source::<tonic::TimeoutExpired>(status)
}
