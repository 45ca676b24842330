//! Lets the API ask the leader of a stream, or all servers. Between servers, questions and answers are JSON. So a
//! later release can add fields, and gets a refusal for a question that an earlier one does not know.

mod of_buckets;
mod of_consumers;
mod of_index;
mod of_messages;
mod of_removals;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use liftbridge_auth::Owner;
use liftbridge_broker::JetStreamUnavailable;
use liftbridge_nats::ApiError;
use liftbridge_types::{BrokerId, StreamId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::protocol::json;
use crate::service::Service;
pub(crate) use of_buckets::ListKeys;
pub(crate) use of_consumers::{AskClients, CountInMemory, DeleteFromMemory, DescribeInMemory, ListInMemory};
pub(crate) use of_index::{AskState, Backlog, CountBacklog, Find, KeepLastPerSubject, PlanPurge, Search, SubjectsPage};
pub(crate) use of_messages::{GetMessage, Got, Message};
pub(crate) use of_removals::{DeleteMessage, Deletion, PurgeSubjects, RemoveFinished, StoreLimited};

/// For how long a call waits for a leader. Clients wait five seconds for their answer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// For how long a call waits for the servers that it asks besides the leader.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
/// For how long a server waits until it knows the metadata that the asking one knows.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

type Answered<T> = Result<T, JetStreamUnavailable>;

pub(crate) trait Question: Serialize + DeserializeOwned + Send + Sync {
    const NAME: &str;
    type Answer: Serialize + DeserializeOwned + Send;

    /// Answers it on this server. Long work counts for the `owner`.
    fn answer<'a>(&'a self, service: &'a Service, owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<Self::Answer>>;
}

#[derive(Serialize, Deserialize)]
struct Envelope {
    name: String,
    /// An answer must reflect the changes that the asking server has just made, such as a purge.
    metadata_index: u64,
    owner: Option<String>,
    question: Value,
}

impl Service {
    /// Asks the leader of a stream. It waits for a change of the leader.
    pub(crate) async fn ask_leader<Q: Question>(
        &self,
        stream: StreamId,
        owner: Option<&Owner>,
        question: &Q,
    ) -> Result<Q::Answer, ApiError> {
        retry(|| Box::pin(self.ask_present_leader(stream, owner, question))).await
    }

    /// Asks the leader of a stream once.
    pub(crate) async fn ask_present_leader<Q: Question>(
        &self,
        stream: StreamId,
        owner: Option<&Owner>,
        question: &Q,
    ) -> Answered<Q::Answer> {
        match self.broker.jetstream().leader_of(stream) {
            Some(leader) if leader == *self.broker.id() => question.answer(self, owner).await,
            Some(leader) => self.ask_other(&leader, owner, question).await,
            None => Err(JetStreamUnavailable("the stream has no leader".to_owned())),
        }
    }

    /// The answers of this server, and of all others that answer quickly.
    pub(crate) async fn ask_all<Q: Question>(&self, question: &Q) -> Vec<Q::Answer> {
        let servers = self.broker.jetstream().other_servers();
        let asked = servers.iter().map(|server| timeout(SURVEY_TIMEOUT, self.ask_other(server, None, question)));
        let of_others = join_all(asked).await.into_iter().flatten();
        std::iter::once(question.answer(self, None).await).chain(of_others).flatten().collect()
    }

    async fn ask_other<Q: Question>(
        &self,
        server: &BrokerId,
        owner: Option<&Owner>,
        question: &Q,
    ) -> Answered<Q::Answer> {
        let envelope = Envelope {
            name: Q::NAME.to_owned(),
            metadata_index: self.broker.jetstream().metadata_index().get(),
            owner: owner.map(|owner| owner.as_str().to_owned()),
            question: serde_json::json!(question),
        };
        let answer = self.broker.jetstream().ask(server, json::write(&envelope).into()).await?;
        let answer = serde_json::from_slice::<Result<Value, String>>(&answer).map_err(unreadable)?;
        serde_json::from_value(answer.map_err(JetStreamUnavailable)?).map_err(unreadable)
    }
}

/// Repeats a request to a leader until it succeeds, or until the client would give up.
pub(crate) async fn retry<'a, T, E: ToString>(
    attempt: impl Fn() -> BoxFuture<'a, Result<T, E>>,
) -> Result<T, ApiError> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    let mut reason = "the leader of the stream does not answer".to_owned();
    while Instant::now() < deadline {
        match timeout_at(deadline, attempt()).await.map(|result| result.map_err(|error| error.to_string())) {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => reason = error,
            Err(_) => break,
        }
        sleep(RETRY_PAUSE).await;
    }
    Err(ApiError::unavailable(format!("JetStream system temporarily unavailable: {reason}")))
}

/// Answers another server.
pub(crate) async fn answer(service: &Service, question: Bytes) -> Bytes {
    json::write(&read_and_answer(service, &question).await.map_err(|JetStreamUnavailable(reason)| reason)).into()
}

async fn read_and_answer(service: &Service, question: &[u8]) -> Answered<Value> {
    let envelope: Envelope = serde_json::from_slice(question).map_err(unreadable)?;
    let streams = service.broker.jetstream();
    let following = async {
        while let Some(index) = Some(streams.metadata_index()).filter(|it| it.get() < envelope.metadata_index) {
            streams.until_metadata_beyond(index).await;
        }
    };
    let is_behind = |_| JetStreamUnavailable(format!("server `{}` is behind with the metadata", service.broker.id()));
    timeout(METADATA_TIMEOUT, following).await.map_err(is_behind)?;
    match envelope.name.as_str() {
        AskState::NAME => answer_as::<AskState>(service, envelope).await,
        Find::NAME => answer_as::<Find>(service, envelope).await,
        CountBacklog::NAME => answer_as::<CountBacklog>(service, envelope).await,
        PlanPurge::NAME => answer_as::<PlanPurge>(service, envelope).await,
        KeepLastPerSubject::NAME => answer_as::<KeepLastPerSubject>(service, envelope).await,
        GetMessage::NAME => answer_as::<GetMessage>(service, envelope).await,
        StoreLimited::NAME => answer_as::<StoreLimited>(service, envelope).await,
        DeleteMessage::NAME => answer_as::<DeleteMessage>(service, envelope).await,
        PurgeSubjects::NAME => answer_as::<PurgeSubjects>(service, envelope).await,
        RemoveFinished::NAME => answer_as::<RemoveFinished>(service, envelope).await,
        ListKeys::NAME => answer_as::<ListKeys>(service, envelope).await,
        AskClients::NAME => answer_as::<AskClients>(service, envelope).await,
        CountInMemory::NAME => answer_as::<CountInMemory>(service, envelope).await,
        ListInMemory::NAME => answer_as::<ListInMemory>(service, envelope).await,
        DescribeInMemory::NAME => answer_as::<DescribeInMemory>(service, envelope).await,
        DeleteFromMemory::NAME => answer_as::<DeleteFromMemory>(service, envelope).await,
        _ => Err(JetStreamUnavailable(format!("server `{}` has an earlier release", service.broker.id()))),
    }
}

async fn answer_as<Q: Question>(service: &Service, envelope: Envelope) -> Answered<Value> {
    let question: Q = serde_json::from_value(envelope.question).map_err(unreadable)?;
    let owner = envelope.owner.as_deref().and_then(Owner::parse);
    Ok(serde_json::json!(question.answer(service, owner.as_ref()).await?))
}

fn unreadable(error: serde_json::Error) -> JetStreamUnavailable {
    JetStreamUnavailable(format!("the message of another server cannot be read: {error}"))
}
