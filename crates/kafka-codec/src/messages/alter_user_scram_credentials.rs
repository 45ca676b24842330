//! `AlterUserScramCredentials`: sets and deletes the passwords of users.

use bytes::Bytes;

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        deletions: Vec<Deletion>,
        upsertions: Vec<Upsertion>,
    }

    pub struct Deletion {
        name: String,
        mechanism: i8,
    }

    pub struct Upsertion {
        name: String,
        mechanism: i8,
        iterations: i32,
        salt: Bytes,
        salted_password: Bytes,
    }

    pub struct Response {
        throttle_time_ms: i32,
        results: Vec<UserResult>,
    }

    pub struct UserResult {
        user: String,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
