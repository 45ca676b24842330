//! Carries out the calls that have one answer. Each passes the gate with the rights of its counterpart in our own API.

mod consumer_changes;
mod consumer_views;
mod messages;
mod removals;
mod stream_changes;
mod stream_views;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_auth::{Action, Authorized, Limit};
use liftbridge_broker::AgreedStream;
use liftbridge_gate::{Caller, Need};
use liftbridge_nats::{ApiError, NatsMessage, Permissions};
use liftbridge_types::{StreamId, Timestamp};
use serde_json::Value;

use crate::protocol::answers::answer_to;
use crate::protocol::calls::Call;
use crate::protocol::errors::stream_not_found;
use crate::protocol::json::{self, Fields};
use crate::protocol::stream_config::StreamConfig;
use crate::questions::Question;
use crate::refusals::refused;
use crate::service::Service;

/// For how long a quota may delay a call. Beyond that, the call is refused.
const QUOTA_DELAY_MAX: Duration = Duration::from_secs(1);

/// The client that has made a call.
pub(crate) struct Calling {
    pub(crate) service: Arc<Service>,
    pub(crate) caller: Caller,
    pub(crate) permissions: Arc<Permissions>,
}

/// A stream with its configuration.
struct Stream {
    agreed: Arc<AgreedStream>,
    config: Arc<StreamConfig>,
}

impl Stream {
    fn id(&self) -> StreamId {
        self.agreed.id
    }
}

impl Calling {
    /// Carries out a call, and sends its answer to `inbox`.
    pub(crate) async fn answer(&self, call: Call<'_>, request: &[u8], inbox: Option<&str>) {
        self.send_answer(call, self.carry_out(call, request).await, inbox);
    }

    pub(crate) fn send_answer(&self, call: Call<'_>, result: Result<Value, ApiError>, inbox: Option<&str>) {
        self.service.call_count.fetch_add(1, Ordering::Relaxed);
        if let Err(error) = &result {
            self.service.failed_call_count.fetch_add(1, Ordering::Relaxed);
            // Clients ask whether something exists before they create it.
            if error.code != 404 {
                self.caller.note_refusal(&error.description);
            }
        }
        if let Some(subject) = inbox {
            let answer = answer_to(call, result);
            self.service.send(&NatsMessage { subject, reply: None, headers: None, payload: answer.as_bytes() });
        }
    }

    async fn carry_out(&self, call: Call<'_>, request: &[u8]) -> Result<Value, ApiError> {
        self.wait_for_quota(Limit::Requests, 1).await?;
        let not_enabled = |reason| ApiError::new(503, 10076, format!("JetStream not enabled: {reason}"));
        self.service.broker.jetstream().check_level().map_err(not_enabled)?;
        // A deletion with a request, such as a filter, must not delete more than its client expects.
        if matches!(call, Call::StreamDelete(_) | Call::ConsumerDelete(_))
            && json::fields_of(request) != Ok(Fields::new())
        {
            return Err(ApiError::new(400, 10038, "expected an empty request payload"));
        }
        match call {
            Call::AccountInfo => self.account_info().await,
            Call::StreamNames => self.stream_names(request),
            Call::StreamList => self.stream_list(request).await,
            Call::StreamInfo(stream) => self.stream_info(stream, request).await,
            Call::StreamCreate(stream) => self.create_stream(stream, request).await,
            Call::StreamUpdate(stream) => self.update_stream(stream, request).await,
            Call::StreamDelete(stream) => self.delete_stream(stream).await,
            Call::StreamPurge(stream) => self.purge_stream(stream, request).await,
            Call::MessageGet(stream) => self.get_message(stream, request).await,
            Call::MessageDelete(stream) => self.delete_message(stream, request).await,
            Call::ConsumerNames(stream) => self.consumer_names(stream, request).await,
            Call::ConsumerList(stream) => self.consumer_list(stream, request).await,
            Call::ConsumerInfo(consumer) => self.consumer_info(consumer).await,
            Call::ConsumerCreate(subject) => self.create_consumer(subject, request).await,
            Call::ConsumerDelete(consumer) => self.delete_consumer(consumer).await,
            Call::ConsumerPause(consumer) => self.pause_consumer(consumer, request).await,
            Call::Unsupported(alternative) => Err(ApiError::bad_request(alternative)),
        }
    }

    async fn wait_for_quota(&self, limit: Limit, amount: u64) -> Result<(), ApiError> {
        self.caller.wait_for_turn(limit, amount, Some(QUOTA_DELAY_MAX)).await.map(drop).map_err(refused)
    }

    fn require(&self, action: Action, name: &str) -> Result<Authorized<()>, ApiError> {
        self.caller.ask(Need::on(action, name)).map_err(refused)
    }

    /// The stream with this name, for a client that has this right to it. One without it learns nothing.
    async fn stream_for(&self, action: Action, name: &str) -> Result<Stream, ApiError> {
        self.caller.confirm(&Need::on(action, name)).map_err(refused)?;
        let agreed = self.service.broker.jetstream().find_stream(name).await;
        agreed.and_then(|agreed| self.with_config(agreed)).ok_or_else(stream_not_found)
    }

    fn with_config(&self, agreed: Arc<AgreedStream>) -> Option<Stream> {
        Some(Stream { config: self.service.stream_configs.of(&agreed)?, agreed })
    }

    async fn ask_leader<Q: Question>(&self, stream: StreamId, question: &Q) -> Result<Q::Answer, ApiError> {
        self.service.ask_leader(stream, Some(self.caller.owner()), question).await
    }

    fn now(&self) -> Timestamp {
        self.service.broker.jetstream().now()
    }
}
