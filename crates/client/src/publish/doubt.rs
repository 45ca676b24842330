//! Whether a message may have been stored although its publish failed.

use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_proto::MAY_BE_STORED;
use tonic::{Code, Status};

use crate::error::{CallError, is_broken_off, is_in_doubt};

/// Remembers, while brokers are tried one after the other, whether one of them may have stored the message.
#[derive(Debug)]
pub(super) struct Doubt {
    /// Whether the message is sent again although it may have been stored.
    repeats: bool,
    arose: AtomicBool,
}

impl Doubt {
    pub(super) fn new(repeats: bool) -> Self {
        Self { repeats, arose: AtomicBool::new(false) }
    }

    /// Whether a broker may have stored the message without acknowledging it.
    pub(super) fn arose(&self) -> bool {
        self.arose.load(Ordering::Relaxed)
    }

    /// Handles the failure `status` of a broker or of the connection to it. Returns the status for the router, which
    /// tries another broker only if the message may be sent again.
    pub(super) fn after_status(&self, status: Status) -> Status {
        if !(is_broken_off(&status) || is_in_doubt(&status)) {
            return status;
        }
        self.arose.store(true, Ordering::Relaxed);
        match self.repeats || status.code() == Code::DeadlineExceeded {
            true => status,
            false => Status::unknown(in_doubt(status.message())),
        }
    }

    /// The same for a broker that got the message and does not respond to any call.
    pub(super) fn after_silence(&self, error: CallError) -> CallError {
        self.arose.store(true, Ordering::Relaxed);
        match self.repeats {
            true => error,
            false => CallError { code: Code::Unknown, message: in_doubt(&error.message), ..error },
        }
    }
}

fn in_doubt(reason: &str) -> String {
    format!("{}{MAY_BE_STORED}", reason.trim_end_matches(MAY_BE_STORED))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::may_be_stored;

    #[test]
    fn only_what_was_certainly_not_stored_is_tried_at_another_broker() {
        let moved = "the leadership moved: it may have been stored";
        for code in [Code::Unavailable, Code::Unknown, Code::Aborted] {
            let doubt = Doubt::new(false);
            let status = doubt.after_status(Status::new(code, moved));
            assert_eq!((status.code(), status.message(), doubt.arose()), (Code::Unknown, moved, true));
        }
        let doubt = Doubt::new(false);
        let stopping = doubt.after_status(Status::unavailable("server is shutting down"));
        assert_eq!((stopping.code(), doubt.arose()), (Code::Unavailable, false));
        let broken_off = Status::from_error(Box::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset)));
        assert!(may_be_stored(doubt.after_status(broken_off).message()));
    }

    #[test]
    fn a_message_that_may_be_sent_again_is_tried_at_another_broker_and_stays_in_doubt() {
        let doubt = Doubt::new(true);
        let status = doubt.after_status(Status::unavailable("the leadership moved: it may have been stored"));
        assert_eq!((status.code(), doubt.arose()), (Code::Unavailable, true));
    }

    #[test]
    fn the_end_of_a_requests_time_is_no_broken_connection() {
        let status = Doubt::new(false).after_status(Status::from_error(Box::new(tonic::TimeoutExpired(()))));
        let error = CallError::from_status("a:1", &status);
        assert_eq!((error.code, may_be_stored(&error.message)), (Code::DeadlineExceeded, false));
    }
}
