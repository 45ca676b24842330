//! The calls that get one message of a stream.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use liftbridge_auth::{Action, Limit};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Fetch, FetchError, FetchGoal, Fetched, Record, StartPosition, record_bytes};
use liftbridge_nats::{ApiError, NatsMessage, write_header_block};
use liftbridge_types::{Offset, Timestamp};
use serde_json::{Value, json};

use super::{Calling, Stream};
use crate::delivery::{fetch_of, subject_of};
use crate::protocol::errors::message_not_found;
use crate::protocol::json::Time;
use crate::protocol::requests::{GetRequest, Wanted};
use crate::protocol::status::Status;
use crate::questions::{Find, Search, retry};
use crate::refusals::refused;

/// How long one attempt waits for a message from the archive.
const ARCHIVE_WAIT: Duration = Duration::from_secs(1);

impl Calling {
    #[boxed]
    pub(super) async fn get_message(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        let stream = self.stream_for(Action::Subscribe, name).await?;
        let request = GetRequest::parse(request)?;
        let record = self.find_message(&stream, &request).await?;
        let subject = subject_of(&record, &stream.agreed.name);
        let mut message = json!({ "subject": subject, "seq": record.offset.next().get(), "time": Time(record.time) });
        let mut headers = Vec::new();
        if request.wants_headers {
            write_header_block(&record.headers, &[], &mut headers);
        }
        for (field, bytes) in [("hdrs", &headers[..]), ("data", &record.value)] {
            if !bytes.is_empty() {
                message[field] = BASE64.encode(bytes).into();
            }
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
        let record = self.find_message(&stream, &request).await.map_err(not_sent)?;
        let mut headers = Vec::new();
        if request.wants_headers {
            let sequence = record.offset.next().get().to_string();
            let time = Time(record.time).text();
            let added = [
                ("Nats-Stream", name),
                ("Nats-Subject", subject_of(&record, &stream.agreed.name)),
                ("Nats-Sequence", &sequence),
                ("Nats-Time-Stamp", &time),
            ];
            write_header_block(&record.headers, &added, &mut headers);
        }
        self.service.send(&NatsMessage {
            subject: inbox,
            reply: None,
            headers: Some(&headers),
            payload: &record.value,
        });
        Ok(())
    }

    #[boxed]
    async fn find_message(&self, stream: &Stream, request: &GetRequest) -> Result<Record, ApiError> {
        self.wait_for_quota(Limit::Fetch, 0).await?;
        let search = match request.wanted {
            Wanted::At(offset) | Wanted::FirstFrom(offset) => Search::FirstFrom(offset.get()),
            Wanted::FirstSince(time) => Search::FirstFrom(self.offset_at(stream, time.0).await?.get()),
            Wanted::Last => Search::Last,
        };
        let find = Find { stream: stream.id().get(), filter: request.subject.clone().into(), search };
        let mut vanished = None;
        loop {
            let found = self.ask_leader(stream.id(), &find).await?.offset.map(Offset::new);
            let is_wanted = |offset: &Offset| !matches!(request.wanted, Wanted::At(wanted) if wanted != *offset);
            let offset = found.filter(is_wanted).filter(|_| found != vanished).ok_or_else(message_not_found)?;
            if let Some(record) = self.read_message(stream, offset).await? {
                self.caller.meter(Limit::Fetch).owe(record_bytes(&record) as u64);
                return Ok(record);
            }
            // A limit has removed it meanwhile. Another message may be the wanted one now.
            vanished = found;
            self.wait_for_quota(Limit::Requests, 1).await?;
        }
    }

    /// `None` if the message is gone.
    async fn read_message(&self, stream: &Stream, offset: Offset) -> Result<Option<Record>, ApiError> {
        let fetch = |goal| fetch_of(&stream.agreed.name, stream.id(), offset, goal);
        let fetched = retry(|| {
            Box::pin(async {
                let fetched = self.fetch(fetch(FetchGoal::Few(1))).await?;
                if fetched.next > offset {
                    return Ok(fetched);
                }
                self.fetch(fetch(FetchGoal::Wait(ARCHIVE_WAIT))).await?;
                Err(FetchError::unavailable(&"the message is on its way from the archive"))
            })
        });
        let fetched = fetched.await?;
        if fetched.is_damaged {
            return Err(ApiError::new(
                503,
                10077,
                "the message is damaged on the disk: see `liftbridge-admin cluster health`",
            ));
        }
        Ok(fetched.records.into_iter().find(|record| record.offset == offset))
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
