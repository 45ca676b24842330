//! The errors that several calls have. Clients go by their codes, and some also by the texts of nats-server.

use liftbridge_nats::ApiError;

pub(crate) fn stream_not_found() -> ApiError {
    ApiError::new(404, 10059, "stream not found")
}

pub(crate) fn consumer_not_found() -> ApiError {
    ApiError::new(404, 10014, "consumer not found")
}

pub(crate) fn message_not_found() -> ApiError {
    ApiError::new(404, 10037, "no message found")
}

pub(crate) fn name_mismatch() -> ApiError {
    ApiError::new(400, 10056, "stream name in subject does not match request")
}

pub(crate) fn invalid_stream(reason: impl ToString) -> ApiError {
    ApiError::new(500, 10052, reason)
}

pub(crate) fn invalid_consumer(reason: impl ToString) -> ApiError {
    ApiError::new(500, 10012, reason)
}

/// One rule for a configuration.
pub(crate) struct Rule {
    pub(crate) is_broken: bool,
    pub(crate) err_code: u16,
    pub(crate) description: &'static str,
}

/// A rule that is broken if `is_broken` holds.
pub(crate) const fn unless(is_broken: bool, err_code: u16, description: &'static str) -> Rule {
    Rule { is_broken, err_code, description }
}

/// The error for the first of these rules that is broken.
pub(crate) fn check(code: u16, rules: &[Rule]) -> Result<(), ApiError> {
    let broken = rules.iter().find(|rule| rule.is_broken);
    broken.map_or(Ok(()), |rule| Err(ApiError::new(code, rule.err_code, rule.description)))
}
