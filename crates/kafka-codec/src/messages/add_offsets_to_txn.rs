//! `AddOffsetsToTxn`: puts the offsets of a group into a transaction.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        group_id: String,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
    }
}
