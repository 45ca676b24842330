//! The calls that get one message of a stream.

use liftbridge_auth::{Action, Limit};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Fetch, FetchError, FetchGoal, Fetched, StartPosition};
use liftbridge_nats::{ApiError, NatsMessage, extend_header_block};
use liftbridge_types::{Offset, Timestamp};
use serde_json::{Value, json};

use super::{Calling, Stream};
use crate::delivery::fetch_of;
use crate::protocol::errors::message_not_found;
use crate::protocol::json::Time;
use crate::protocol::requests::{GetRequest, Wanted};
use crate::protocol::status::Status;
use crate::questions::{Find, GetMessage, Got, Message, Search, retry};
use crate::refusals::refused;

impl Calling {
    #[boxed]
    pub(super) async fn get_message(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        let stream = self.stream_for(Action::Subscribe, name).await?;
        let request = GetRequest::parse(request)?;
        let found = self.find_message(&stream, &request).await?;
        let time = Time(Timestamp::from_nanos(found.time_nanos));
        let mut message =
            json!({ "subject": found.subject.as_deref().unwrap_or(name), "seq": found.sequence, "time": time });
        if request.wants_headers && !found.headers.0.is_empty() {
            message["hdrs"] = json!(found.headers);
        }
        if !found.payload.0.is_empty() {
            message["data"] = json!(found.payload);
        }
        Ok(json!({ "message": message }))
    }

    /// Sends a message as it is stored, or a status. With a `subject`, it is the last message of that.
    pub(crate) async fn get_directly(&self, stream: &str, subject: Option<&str>, request: &[u8], inbox: &str) {
        if let Err(status) = self.send_directly(stream, subject, request, inbox).await {
            self.service.send(&status.to(inbox));
        }
    }

    #[boxed]
    async fn send_directly(
        &self,
        name: &str,
        subject: Option<&str>,
        request: &[u8],
        inbox: &str,
    ) -> Result<(), Status> {
        self.wait_for_quota(Limit::Requests, 1).await.map_err(|error| Status::of(&error))?;
        let stream = match self.stream_for(Action::Subscribe, name).await {
            Ok(stream) if stream.config.allow_direct => stream,
            Err(error) if error.code != 404 => return Err(Status::of(&error)),
            _ => return Err(Status::no_responders()),
        };
        let request = match subject {
            Some(subject) if request.is_empty() => GetRequest::last_of(subject),
            Some(_) => return Err(Status::new(408, "Bad Request")),
            None if request.is_empty() || request == b"{}" => return Err(Status::new(408, "Empty Request")),
            None => GetRequest::parse(request),
        };
        let request = request.map_err(|error| Status::new(408, &error.description))?;
        let not_sent = |error: ApiError| match error.code {
            404 => Status::new(404, "Message Not Found"),
            _ => Status::of(&error),
        };
        let found = self.find_message(&stream, &request).await.map_err(not_sent)?;
        let mut headers = Vec::new();
        if request.wants_headers {
            let mut sequence = itoa::Buffer::new();
            let time = Time(Timestamp::from_nanos(found.time_nanos)).text();
            let added = [
                ("Nats-Stream", name),
                ("Nats-Subject", found.subject.as_deref().unwrap_or(name)),
                ("Nats-Sequence", sequence.format(found.sequence)),
                ("Nats-Time-Stamp", &time),
            ];
            headers = extend_header_block(&found.headers.0, &added);
        }
        let message = NatsMessage { subject: inbox, reply: None, headers: Some(&headers), payload: &found.payload.0 };
        self.service.send(&message);
        Ok(())
    }

    async fn find_message(&self, stream: &Stream, request: &GetRequest) -> Result<Message, ApiError> {
        self.wait_for_quota(Limit::Fetch, 0).await?;
        let search = match request.wanted {
            Wanted::At(offset) | Wanted::FirstFrom(offset) => Search::FirstFrom(offset.get()),
            Wanted::FirstSince(time) => Search::FirstFrom(self.offset_at(stream, time.0).await?.get()),
            Wanted::Last => Search::Last,
        };
        let find = Find { stream: stream.id().get(), filter: request.subject.clone().into(), search };
        let only_at = if let Wanted::At(offset) = request.wanted { Some(offset.get()) } else { None };
        let damaged = "the message is damaged on the disk: see `liftbridge-admin cluster health`";
        match self.ask_leader(stream.id(), &GetMessage { find, only_at }).await? {
            Got::Message(found) => {
                let bytes =
                    found.subject.as_ref().map_or(0, String::len) + found.headers.0.len() + found.payload.0.len();
                self.caller.meter(Limit::Fetch).owe(bytes as u64);
                Ok(found)
            }
            Got::Nothing => Err(message_not_found()),
            Got::Damage => Err(ApiError::new(503, 10077, damaged)),
        }
    }

    /// The offset of the first message that is at least as new as this time.
    #[boxed]
    pub(super) async fn offset_at(&self, stream: &Stream, time: Timestamp) -> Result<Offset, ApiError> {
        let position = fetch_of(&stream.agreed.name, stream.id(), Offset::ZERO, FetchGoal::Position);
        let position = Fetch { start: StartPosition::Timestamp(time), ..position };
        Ok(retry(|| Box::pin(self.fetch(position.clone()))).await?.start)
    }

    async fn fetch(&self, fetch: Fetch) -> Result<Fetched, FetchError> {
        let request = self.caller.admit(fetch).map_err(|it| FetchError::unavailable(&refused(it).description))?;
        self.service.broker.reading().fetch(request).await
    }
}
