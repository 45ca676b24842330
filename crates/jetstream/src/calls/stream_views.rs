//! The calls that describe and list streams.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use liftbridge_auth::Action;
use liftbridge_boxed::boxed;
use liftbridge_broker::SweepCause;
use liftbridge_gate::Need;
use liftbridge_nats::{API_LEVEL, ApiError};
use liftbridge_types::BrokerId;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Calling, Stream};
use crate::protocol::answers::{Page, StreamState};
use crate::protocol::json::{self, Time};
use crate::protocol::requests::{InfoRequest, ListRequest, optional_subject};
use crate::protocol::stream_config::{StreamConfig, UNLIMITED};
use crate::questions::{AskState, CountInMemory, SubjectsPage};
use crate::refusals::refused;

/// How many leaders one call asks at a time.
pub(super) const QUESTIONS_AT_ONCE: usize = 256;
/// How long a question about a stream waits for its finished messages to be removed.
const FINISHED_TIMEOUT: Duration = Duration::from_millis(500);

/// For each id of a stream, the consumers that all servers have in their memory.
pub(super) struct InMemoryCounts(Vec<BTreeMap<u64, usize>>);

impl Calling {
    #[boxed]
    pub(super) async fn account_info(&self) -> Result<Value, ApiError> {
        let streams = self.visible_streams("")?;
        let in_memory = self.count_in_memory().await;
        // Clients make this call to learn whether there is a JetStream, so it must not wait for a stream's leader.
        let states = self.present_states(&streams).await;
        let limits = ["max_memory", "max_storage", "max_streams", "max_consumers", "max_ack_pending"];
        let limits = limits.into_iter().chain(["memory_max_stream_bytes", "storage_max_stream_bytes"]);
        let mut limits = json!(BTreeMap::from_iter(limits.map(|limit| (limit, UNLIMITED))));
        limits["max_bytes_required"] = false.into();
        Ok(json!({
            "memory": 0,
            "storage": states.iter().flatten().map(|state| state.bytes).sum::<u64>(),
            "reserved_memory": 0,
            "reserved_storage": 0,
            "streams": streams.len(),
            "consumers": streams.iter().map(|stream| self.consumer_count(stream, &in_memory)).sum::<usize>(),
            "limits": limits,
            "api": {
                "level": API_LEVEL,
                "total": self.service.call_count.load(Ordering::Relaxed),
                "errors": self.service.failed_call_count.load(Ordering::Relaxed),
            },
        }))
    }

    pub(super) fn stream_names(&self, request: &[u8]) -> Result<Value, ApiError> {
        let request: ListRequest = json::parse(request)?;
        let mut streams = self.visible_streams(&request.subject)?;
        let page = Page::cut(&mut streams, request.offset, Page::NAMES);
        let names = Vec::from_iter(streams.iter().map(|stream| &stream.config.name));
        // Clients take `null` to mean that no stream has the subject.
        Ok(page.around(json!({ "streams": Some(names).filter(|names| !names.is_empty()) })))
    }

    #[boxed]
    pub(super) async fn stream_list(&self, request: &[u8]) -> Result<Value, ApiError> {
        let request: ListRequest = json::parse(request)?;
        let mut streams = self.visible_streams(&request.subject)?;
        let page = Page::cut(&mut streams, request.offset, Page::DETAILS);
        let page = page.fit(&mut streams, |stream| json::write(&*stream.config).len());
        let in_memory = self.count_in_memory().await;
        let mut described = Vec::new();
        let mut missing = Vec::new();
        for (stream, state) in streams.iter().zip(self.present_states(&streams).await) {
            match state {
                Some(state) => described.push(self.described(stream, state, &in_memory)),
                None => missing.push(&stream.config.name),
            }
        }
        let mut answer = json!({ "streams": described });
        if !missing.is_empty() {
            answer["missing"] = json!(missing);
        }
        Ok(page.around(answer))
    }

    #[boxed]
    pub(super) async fn stream_info(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        self.require(Action::FetchMetadata, name)?;
        let stream = self.stream_for(Action::FetchMetadata, name).await?;
        let request: InfoRequest = json::parse(request)?;
        // The state follows the client's acks, as in nats-server. A stream that cannot be written still has a state.
        let _ = timeout(FINISHED_TIMEOUT, self.remove_finished(&stream, SweepCause::Routine)).await;
        let subject = optional_subject(&request.subjects_filter)?;
        // Subjects are a part of the messages.
        if subject.is_some() {
            self.require(Action::Subscribe, name)?;
        }
        let subjects = subject.map(|subject| SubjectsPage { filter: Some(subject).into(), offset: request.offset });
        let question = AskState { subjects, lists_deleted: request.deleted_details, ..AskState::of(stream.id()) };
        let answer = self.ask_leader(stream.id(), &question).await?;
        Ok(answer.page.around(self.described(&stream, answer.state, &self.count_in_memory().await)))
    }

    #[boxed]
    pub(super) async fn describe_stream(&self, stream: &Stream) -> Result<Value, ApiError> {
        let state = self.state_of(stream).await?;
        Ok(self.described(stream, state, &self.count_in_memory().await))
    }

    #[boxed]
    async fn state_of(&self, stream: &Stream) -> Result<StreamState, ApiError> {
        Ok(self.ask_leader(stream.id(), &AskState::of(stream.id())).await?.state)
    }

    /// The state of each stream. `None` if its leader cannot tell now.
    async fn present_states(&self, streams: &[Stream]) -> Vec<Option<StreamState>> {
        let ask = |id| {
            async move {
                self.service.ask_present_leader(id, None, &AskState::of(id)).await.ok().map(|answer| answer.state)
            }
            .boxed()
        };
        let asking = Vec::from_iter(streams.iter().map(|stream| ask(stream.id())));
        stream::iter(asking).buffered(QUESTIONS_AT_ONCE).collect().await
    }

    /// The streams that the client may describe, by name. With a subject, only those that can have messages on it.
    fn visible_streams(&self, subject: &str) -> Result<Vec<Stream>, ApiError> {
        self.caller.ask(Need::on_cluster(Action::FetchMetadata)).map_err(refused)?;
        let wanted = optional_subject(subject)?;
        let mut streams = self.service.broker.jetstream().streams();
        streams.retain(|stream| self.caller.may(Need::on(Action::FetchMetadata, stream.name.as_str())));
        let has_subject = |stream: &Stream| {
            wanted.as_ref().is_none_or(|wanted| stream.config.parsed_subjects().iter().any(|own| own.overlaps(wanted)))
        };
        Ok(streams.into_iter().filter_map(|agreed| self.with_config(agreed)).filter(has_subject).collect())
    }

    pub(super) async fn count_in_memory(&self) -> InMemoryCounts {
        InMemoryCounts(self.service.ask_all(&CountInMemory).await)
    }

    pub(super) fn consumer_count(&self, stream: &Stream, in_memory: &InMemoryCounts) -> usize {
        let in_memory: usize = in_memory.0.iter().filter_map(|counts| counts.get(&stream.id().get())).sum();
        in_memory + self.service.consumers.queues_of(&stream.config.name).len()
    }

    fn described(&self, stream: &Stream, mut state: StreamState, in_memory: &InMemoryCounts) -> Value {
        state.consumer_count = self.consumer_count(stream, in_memory);
        json!({
            "config": StreamConfig::clone(&stream.config).shown(),
            "created": Time(stream.agreed.created_at),
            "state": state,
            "cluster": self.servers_of(stream),
            "ts": Time(self.now()),
        })
    }

    /// The leader and the other replicas of a stream.
    pub(super) fn servers_of(&self, stream: &Stream) -> Value {
        let Some(partition) = stream.agreed.partitions.first() else { return json!({}) };
        let leader = self.service.broker.jetstream().leader_of(stream.id());
        let followers = partition.replicas.iter().filter(|id| Some(*id) != leader.as_ref());
        let describe = |id: &BrokerId| json!({ "name": id.as_str(), "current": partition.isr.contains(id) });
        let followers = Vec::from_iter(followers.map(describe));
        let mut servers = json!({ "leader": leader.as_ref().map_or("", BrokerId::as_str) });
        if !followers.is_empty() {
            servers["name"] = self.service.broker.cluster_id().into();
            servers["replicas"] = followers.into();
        }
        servers
    }
}
