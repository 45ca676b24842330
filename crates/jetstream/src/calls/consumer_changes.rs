//! The calls that create, update, pause and delete consumers.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_auth::Action;
use liftbridge_boxed::boxed;
use liftbridge_broker::{Queue, QueuedStream, SweepCause, UseQueue};
use liftbridge_nats::ApiError;
use liftbridge_subject_index::SubjectFilter;
use liftbridge_types::{GroupId, JetStreamSettings, Offset};
use serde_json::{Value, json};

use super::{Calling, Stream};
use crate::consumers::{Consumer, Start, Storage};
use crate::protocol::answers::{Clients, ConsumerState, add_pause};
use crate::protocol::calls::{ConsumerName, CreateSubject};
use crate::protocol::consumer_config::{ConsumerConfig, CreateAction, CreateRequest, DeliverPolicy};
use crate::protocol::errors::{consumer_not_found, invalid_consumer};
use crate::protocol::filter::Filter;
use crate::protocol::json::{self, Time};
use crate::protocol::requests::PauseRequest;
use crate::protocol::status::Sequences;
use crate::protocol::stream_config::Retention;
use crate::questions::{DeleteFromMemory, Find, Search};
use crate::refusals::{queue_refused, refused};
use crate::service::random_token;

/// How often a change begins anew because another one has come first.
const ATTEMPTS_MAX: usize = 16;
const NAME_LENGTH: usize = 8;

impl Calling {
    #[boxed]
    pub(super) async fn create_consumer(&self, subject: CreateSubject<'_>, request: &[u8]) -> Result<Value, ApiError> {
        self.require(Action::Subscribe, subject.stream)?;
        let stream = self.stream_for(Action::Subscribe, subject.stream).await?;
        let request = CreateRequest::parse(subject, request, &stream.config, &random_token(NAME_LENGTH))?;
        let queue_name = ConsumerName { stream: subject.stream, name: &request.config.name }.queue_name();
        if request.config.needs_queue(&stream.config) {
            self.require(Action::JoinConsumerGroup, &queue_name)?;
        }
        self.check_deliver_subject(&request.config)?;
        for _ in 0..ATTEMPTS_MAX {
            self.check_work_queue(&stream, &queue_name, &request.config)?;
            let answer = match self.service.consumers.get(&queue_name) {
                Some(before) => self.update(&stream, before, &request).await?,
                None if request.action == CreateAction::Update => {
                    self.find_queue(&queue_name).await.ok_or(ApiError::new(400, 10149, "consumer does not exist"))?;
                    None
                }
                None => self.create(&stream, &queue_name, &request.config).await?,
            };
            if let Some(answer) = answer {
                return Ok(answer);
            }
        }
        Err(busy())
    }

    /// Deliveries are the server's answers, so they need the same rights as any other inbox.
    fn check_deliver_subject(&self, config: &ConsumerConfig) -> Result<(), ApiError> {
        if !config.is_push() {
            return Ok(());
        }
        if !self.permissions.allow_answers_on(&config.deliver_subject) {
            return Err(ApiError::denied("the permissions in the NATS configuration forbid this deliver subject"));
        }
        self.caller.admit_inbox(&config.deliver_subject).map_err(refused)
    }

    /// If two clients pass this check at once, the metadata refuses the second one, which then comes here again.
    fn check_work_queue(&self, stream: &Stream, queue_name: &str, config: &ConsumerConfig) -> Result<(), ApiError> {
        if stream.config.retention != Retention::Workqueue {
            return Ok(());
        }
        let queues = self.service.consumers.queues_of(&stream.config.name);
        let mut others = queues.iter().filter(|queue| queue.name.as_str() != queue_name);
        let SubjectFilter(own) = config.filter();
        if !others.any(|other| other.shares_subjects_with(&own)) {
            Ok(())
        } else if own.is_empty() {
            Err(ApiError::new(400, 10099, "multiple non-filtered consumers not allowed on workqueue stream"))
        } else {
            Err(ApiError::new(400, 10100, "filtered consumer not unique on workqueue stream"))
        }
    }

    /// `None` if another client has created it meanwhile.
    #[boxed]
    async fn create(
        &self,
        stream: &Stream,
        queue_name: &str,
        config: &ConsumerConfig,
    ) -> Result<Option<Value>, ApiError> {
        if let Ok(limit) = usize::try_from(stream.config.max_consumers)
            && self.consumer_count(stream, &self.count_in_memory().await) >= limit
        {
            return Err(ApiError::new(400, 10026, "maximum consumers limit reached"));
        }
        // It must not get the messages that were finished, or that had no consumer, a moment ago.
        self.remove_finished(stream, SweepCause::Change).await?;
        let start = self.start_of(stream, config).await?;
        let created = if config.needs_queue(&stream.config) {
            let name = GroupId::new(queue_name).map_err(invalid_consumer)?;
            let mut queue = Queue::new(name, Some(self.caller.owner().clone()), false);
            let queued = QueuedStream { generation: 0, stream_id: stream.id(), starts: vec![start.offset] };
            queue.streams.insert(stream.agreed.name.clone(), queued);
            queue.set_texts(fixed_settings(stream, start)).map_err(invalid_consumer)?;
            self.put_queue(None, queue, config).await?
        } else {
            let memory = self.service.consumers.begin_in_memory(start);
            self.service.consumers.put_in_memory(self.caller.owner(), &stream.agreed, config.clone(), &memory)?
        };
        let Some(consumer) = created else { return Ok(None) };
        // Its deliveries may have begun. But clients take the answer for what they will get, so it describes the start.
        let state = ConsumerState::without_acks(Sequences { consumer_seq: 0, stream_seq: start.offset.get() });
        let clients = Clients { num_waiting: 0, ..self.service.clients_here(&consumer) };
        self.with_backlog(stream, consumer.info(state, clients)).await.map(Some)
    }

    async fn start_of(&self, stream: &Stream, config: &ConsumerConfig) -> Result<Start, ApiError> {
        if config.deliver_policy == DeliverPolicy::LastPerSubject {
            if config.needs_queue(&stream.config) {
                self.check_removals_level()?;
            }
            let find = Find { stream: stream.id().get(), filter: config.filter().into(), search: Search::FirstOfLast };
            let found = self.ask_leader(stream.id(), &find).await?;
            let offset = Offset::new(found.offset.unwrap_or(found.end));
            return Ok(Start { offset, last_per_subject_before: Offset::new(found.end) });
        }
        let filter =
            if config.deliver_policy == DeliverPolicy::Last { config.filter().into() } else { Filter::default() };
        let last =
            self.ask_leader(stream.id(), &Find { stream: stream.id().get(), filter, search: Search::Last }).await?;
        let start = match (config.deliver_policy, config.opt_start_time) {
            (_, Some(time)) => self.offset_at(stream, time.0).await?.get(),
            (DeliverPolicy::Last, _) => last.offset.unwrap_or(last.end),
            (DeliverPolicy::New, _) => last.end,
            _ => config.opt_start_seq.saturating_sub(1),
        };
        if config.opt_start_seq > last.end + 1 && config.needs_queue(&stream.config) {
            let next = last.end + 1;
            let reason = format!("`opt_start_seq` is beyond the next sequence {next}: use `deliver_policy: new`");
            return Err(invalid_consumer(reason));
        }
        Ok(Start { offset: Offset::new(start.max(last.start)), last_per_subject_before: Offset::ZERO })
    }

    /// `None` if another client has changed it meanwhile.
    #[boxed]
    async fn update(
        &self,
        stream: &Stream,
        before: Arc<Consumer>,
        request: &CreateRequest,
    ) -> Result<Option<Value>, ApiError> {
        // Only the call that pauses a consumer changes its pause.
        let mut config = request.config.clone();
        config.pause_until = before.config.pause_until;
        if config == before.config {
            if let Storage::Queue(queue) = &before.storage {
                self.caller.confirm(&UseQueue(Arc::clone(queue))).map_err(refused)?;
            }
            return self.describe_with_clients(stream, &before).await.map(Some);
        }
        if request.action == CreateAction::Create {
            return Err(ApiError::new(400, 10148, "consumer already exists"));
        }
        config.check_update_of(&before.config)?;
        if config.deliver_subject != before.config.deliver_subject {
            let clients = self.service.clients_of(std::slice::from_ref(&before)).await;
            if clients.iter().any(|clients| clients.push_bound) {
                return Err(ApiError::new(400, 10013, "consumer name already in use"));
            }
        }
        let Some(after) = self.replace(stream, &before, &config).await? else { return Ok(None) };
        self.describe_with_clients(stream, &after).await.map(Some)
    }

    /// Gives a consumer another configuration. `None` if another client has changed it meanwhile.
    async fn replace(
        &self,
        stream: &Stream,
        before: &Consumer,
        config: &ConsumerConfig,
    ) -> Result<Option<Arc<Consumer>>, ApiError> {
        match &before.storage {
            Storage::Queue(queue) => {
                let mut after = Queue::clone(queue);
                if config.filter() != *before.filter {
                    self.remove_finished(stream, SweepCause::Change).await?;
                }
                // The messages that it has passed for their subjects would count as finished, and be removed. So it
                // begins anew with all that the stream still has.
                let settings = JetStreamSettings::of(&stream.agreed.overrides.topic_configs);
                if settings.is_some_and(|it| it.keeps_unmatched()) && config.widens_filter_of(&before.config) {
                    after.streams.values_mut().for_each(|queued| queued.generation = 0);
                }
                self.put_queue(Some(Arc::clone(queue)), after, config).await
            }
            Storage::Memory(memory) => {
                self.service.consumers.put_in_memory(self.caller.owner(), &stream.agreed, config.clone(), memory)
            }
        }
    }

    #[boxed]
    async fn put_queue(
        &self,
        before: Option<Arc<Queue>>,
        mut after: Queue,
        config: &ConsumerConfig,
    ) -> Result<Option<Arc<Consumer>>, ApiError> {
        let mut texts = after.texts().clone();
        config.write_settings(&mut texts);
        after.set_texts(texts).map_err(invalid_consumer)?;
        let queue = self.caller.put_consumer(&self.service.broker, before, after).await.map_err(queue_refused)?;
        Ok(queue.and_then(|queue| self.service.consumers.of_queue(&queue)))
    }

    #[boxed]
    pub(super) async fn pause_consumer(&self, name: ConsumerName<'_>, request: &[u8]) -> Result<Value, ApiError> {
        let stream = self.stream_for(Action::Subscribe, name.stream).await?;
        let PauseRequest { pause_until } = json::parse(request)?;
        let queue_name = name.queue_name();
        for _ in 0..ATTEMPTS_MAX {
            let before = match self.service.consumers.get(&queue_name) {
                Some(before) => before,
                None => self.find_queue(&queue_name).await.ok_or_else(consumer_not_found)?,
            };
            let mut config = before.config.clone();
            config.pause_until = pause_until;
            let after = match &before.storage {
                // This also ends the pause of `queues pause`.
                Storage::Queue(queue) => {
                    let mut texts = queue.texts().clone();
                    texts.remove("paused");
                    let mut resumed = Queue::clone(queue);
                    resumed.set_texts(texts).map_err(invalid_consumer)?;
                    self.put_queue(Some(Arc::clone(queue)), resumed, &config).await?
                }
                Storage::Memory(_) => self.replace(&stream, &before, &config).await?,
            };
            if after.is_some() {
                let mut answer = json!({ "paused": false, "pause_until": Time::text_of(pause_until) });
                add_pause(&mut answer, &config, self.now());
                return Ok(answer);
            }
        }
        Err(busy())
    }

    #[boxed]
    pub(super) async fn delete_consumer(&self, name: ConsumerName<'_>) -> Result<Value, ApiError> {
        self.require(Action::Subscribe, name.stream)?;
        self.stream_for(Action::Subscribe, name.stream).await?;
        let queue_name = name.queue_name();
        let is_queue = self.service.broker.queues().consumer(&queue_name).is_some();
        let from_memory = DeleteFromMemory(queue_name.clone());
        let is_deleted = !is_queue
            && (from_memory.answer_here(&self.service) || self.service.ask_all(&from_memory).await.contains(&true));
        if !is_deleted {
            self.find_queue(&queue_name).await.ok_or_else(consumer_not_found)?;
            self.caller.remove_queue(&self.service.broker, &queue_name).await.map_err(queue_refused)?;
        }
        Ok(json!({ "success": true }))
    }
}

/// The settings of a consumer's queue that no update changes.
fn fixed_settings(stream: &Stream, start: Start) -> BTreeMap<String, String> {
    let mut texts = BTreeMap::from([("api".to_owned(), "jetstream".to_owned())]);
    if stream.config.retention != Retention::Limits {
        texts.insert("keeps-exhausted".to_owned(), true.to_string());
    }
    if start.offset < start.last_per_subject_before {
        texts.insert("last-per-subject-before".to_owned(), start.last_per_subject_before.to_string());
    }
    texts
}

fn busy() -> ApiError {
    ApiError::unavailable("other clients are changing the consumer")
}
