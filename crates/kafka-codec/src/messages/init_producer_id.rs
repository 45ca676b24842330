//! `InitProducerId`: gives an idempotent or transactional producer its id and epoch.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        transactional_id: Option<String>,
        transaction_timeout_ms: i32,
        producer_id: i64 [3..] = -1,
        producer_epoch: i16 [3..] = -1,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 = -1,
        producer_epoch: i16,
    }
}
