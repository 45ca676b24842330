//! `SaslAuthenticate`: carries the messages of a login.

use bytes::Bytes;

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        auth_bytes: Bytes,
    }

    pub struct Response {
        error_code: ErrorCode,
        error_message: Option<String>,
        auth_bytes: Bytes,
        session_lifetime_ms: i64 [1..],
    }
}
