//! The calls that purge a stream, or delete one of its messages.

use liftbridge_auth::Action;
use liftbridge_boxed::boxed;
use liftbridge_broker::{RemoveMessages, SweepCause, TrimStream};
use liftbridge_nats::ApiError;
use liftbridge_types::{LogPosition, Offset};
use serde_json::{Value, json};

use super::{Calling, Stream};
use crate::protocol::requests::{DeleteRequest, PurgeRequest};
use crate::protocol::stream_config::Retention;
use crate::questions::{DeleteMessage, Deletion, PlanPurge, PurgeSubjects, Question, RemoveFinished};
use crate::refusals::refused;

impl Calling {
    #[boxed]
    pub(super) async fn purge_stream(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        let stream = self.stream_for(Action::TrimPartition, name).await?;
        let request = PurgeRequest::parse(request)?;
        if stream.config.deny_purge {
            return Err(ApiError::new(500, 10110, "stream purge not permitted"));
        }
        let count = match request.subject()? {
            Some(subject) => {
                let selection = format!("filter={subject} seq={} keep={}", request.seq, request.keep);
                let purge = PurgeSubjects { stream: stream.id().get(), filter: Some(subject).into(), request };
                self.remove_messages(&stream, selection, &purge, Ok).await?
            }
            None => self.trim(&stream, request).await?,
        };
        Ok(json!({ "success": true, "purged": count }))
    }

    /// Returns how many messages it has removed.
    async fn trim(&self, stream: &Stream, request: PurgeRequest) -> Result<u64, ApiError> {
        let plan = self.ask_leader(stream.id(), &PlanPurge { stream: stream.id().get(), request }).await?;
        let start = Offset::new(plan.start);
        if start > Offset::ZERO {
            let name = stream.config.name.clone();
            let trim = TrimStream { name, partition: None, before: LogPosition::Offset(start) };
            let trimmed = self.caller.change(trim, |it| self.service.broker.admin().trim_stream(it)).await;
            trimmed.map_err(refused)?.map_err(|error| ApiError::of(&error))?;
        }
        Ok(plan.count)
    }

    #[boxed]
    pub(super) async fn delete_message(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        let stream = self.stream_for(Action::TrimPartition, name).await?;
        let request = DeleteRequest::parse(request)?;
        let failed = |description| ApiError::new(500, 10057, description);
        if stream.config.deny_delete {
            return Err(failed("message delete not permitted"));
        }
        let answer = |deletion| match deletion {
            Deletion::Done => Ok(json!({ "success": true })),
            Deletion::BeyondLast => Err(failed("stream store EOF")),
            Deletion::BeforeFirst => Err(failed("no message found")),
            Deletion::NotFound => Err(ApiError::new(400, 10043, format!("sequence {} not found", request.seq))),
        };
        let selection = format!("seq={} erase={}", request.seq, !request.no_erase);
        self.remove_messages(&stream, selection, &DeleteMessage { stream: stream.id().get(), request }, answer).await
    }

    /// Has the leader remove single messages, and records that in the audit log.
    async fn remove_messages<Q: Question, T>(
        &self,
        stream: &Stream,
        selection: String,
        question: &Q,
        result_of: impl FnOnce(Q::Answer) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.check_removals_level()?;
        if !stream.takes_publishers() {
            return Err(ApiError::new(503, 10077, "the stream is read-only, a mirror, or being restored"));
        }
        let request = RemoveMessages { name: stream.config.name.clone(), selection };
        let remove = async |_| result_of(self.ask_leader(stream.id(), question).await?);
        self.caller.change(request, remove).await.map_err(refused)?
    }

    /// Has the messages removed that acks have finished. The leader would do that within a second.
    pub(super) async fn remove_finished(&self, stream: &Stream, cause: SweepCause) -> Result<(), ApiError> {
        if stream.config.retention == Retention::Limits || !stream.takes_publishers() {
            return Ok(());
        }
        self.ask_leader(stream.id(), &RemoveFinished::new(stream.id(), cause)).await
    }

    pub(super) fn check_removals_level(&self) -> Result<(), ApiError> {
        let too_old = |reason| ApiError::bad_request(format!("single messages cannot be removed yet: {reason}"));
        self.service.broker.jetstream().check_removals_level().map_err(too_old)
    }
}

impl Stream {
    fn takes_publishers(&self) -> bool {
        !self.agreed.overrides.topic_configs.has_inflow() && self.agreed.partitions.iter().all(|it| !it.readonly)
    }
}
