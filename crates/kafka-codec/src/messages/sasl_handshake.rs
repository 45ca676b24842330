//! `SaslHandshake`: chooses the mechanism of a login.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        mechanism: String,
    }

    pub struct Response {
        error_code: ErrorCode,
        mechanisms: Vec<String>,
    }
}
