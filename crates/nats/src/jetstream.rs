//! The part of JetStream that belongs to the way of a message: publishing with an ack. Its calls and its consumers are
//! in `liftbridge-jetstream`, which the endpoint knows only as an [`ApiSession`] for each client.

mod api_error;
mod headers;

use liftbridge_gate::Caller;
use liftbridge_pool::SchedulerHandle;

use crate::message_sink::{Published, Waiting};

pub use api_error::ApiError;
pub(crate) use headers::parse_unchanged;
pub use headers::{extend_header_block, write_header_block};

/// The level of JetStream's API that clients are told.
pub const API_LEVEL: u32 = 2;

/// Takes the calls and the acks of one client.
pub trait ApiSession: Send {
    /// Takes a message on a subject for which `is_api_subject` holds. The client may be answered on its reply
    /// subject. If this returns a future, the caller must await it before it calls any other method.
    fn take(&mut self, client: ApiClient<'_>, message: Published<'_>) -> Option<Waiting>;

    /// No more messages are at hand.
    fn hand_over(&mut self) -> Option<Waiting>;
}

/// The client that makes a call.
#[derive(Clone, Copy, Debug)]
pub struct ApiClient<'a> {
    /// Its rights at the gate.
    pub caller: &'a Caller,
    /// Its permissions in the endpoint's own configuration.
    pub permissions: &'a std::sync::Arc<crate::endpoint::Permissions>,
    /// Its share of the processors. `None` for a client in this process.
    pub turns: Option<&'a SchedulerHandle>,
}

/// Whether a message on this subject is for the API. It then reaches no subscriber and no stream.
#[inline]
pub(crate) fn is_api_subject(subject: &str) -> bool {
    subject.strip_prefix("$JS.").is_some_and(|rest| ["API.", "ACK.", "FC."].iter().any(|it| rest.starts_with(it)))
}
