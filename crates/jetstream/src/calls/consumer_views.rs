//! The calls that describe and list consumers.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_gate::Need;
use liftbridge_nats::ApiError;
use serde_json::{Value, json};

use super::stream_views::QUESTIONS_AT_ONCE;
use super::{Calling, Stream};
use crate::consumers::{Consumer, Storage};
use crate::protocol::answers::{Clients, ConsumerInfo, ConsumerState, Page};
use crate::protocol::calls::ConsumerName;
use crate::protocol::errors::consumer_not_found;
use crate::protocol::json;
use crate::protocol::requests::ListRequest;
use crate::questions::{CountBacklog, DescribeInMemory, ListInMemory, retry};

impl Calling {
    #[boxed]
    pub(super) async fn consumer_names(&self, stream: &str, request: &[u8]) -> Result<Value, ApiError> {
        let stream = self.stream_with_consumers(stream).await?;
        let mut names = self.visible_consumers(&stream).await;
        let page = Page::cut(&mut names, json::parse::<ListRequest>(request)?.offset, Page::NAMES);
        Ok(page.around(json!({ "consumers": names })))
    }

    #[boxed]
    pub(super) async fn consumer_list(&self, stream: &str, request: &[u8]) -> Result<Value, ApiError> {
        let found = self.stream_with_consumers(stream).await?;
        let mut names = self.visible_consumers(&found).await;
        let page = Page::cut(&mut names, json::parse::<ListRequest>(request)?.offset, Page::DETAILS);
        // The size of a consumer in the memory of another server is not known here.
        let bytes_of = |name: &String| match self.service.consumers.get(&ConsumerName { stream, name }.queue_name()) {
            Some(consumer) => json::write(&consumer.config).len(),
            None => json::REQUEST_BYTES_MAX,
        };
        let page = page.fit(&mut names, bytes_of);
        let queue_names = Vec::from_iter(names.iter().map(|name| ConsumerName { stream, name }.queue_name()));
        let known = queue_names.iter().filter_map(|name| self.service.consumers.get(name));
        let queues = Vec::from_iter(known.filter(|consumer| consumer.is_queue()));
        let clients = self.service.clients_of(&queues).await;
        let in_memory = self.service.ask_all(&DescribeInMemory(queue_names)).await.into_iter().flatten();

        let of_queues = queues.iter().zip(clients).map(|(consumer, clients)| self.describe(&found, consumer, clients));
        let mut asking = Vec::from_iter(of_queues.map(futures_util::FutureExt::boxed));
        asking.extend(in_memory.map(|info| futures_util::FutureExt::boxed(self.with_backlog(&found, info))));
        let described: Vec<_> = stream::iter(asking).buffer_unordered(QUESTIONS_AT_ONCE).collect().await;
        let mut described = Vec::from_iter(described.into_iter().flatten());
        described.sort_by(|one, other| one["name"].as_str().cmp(&other["name"].as_str()));
        names.retain(|name| !described.iter().any(|info| info["name"] == *name));
        let mut answer = json!({ "consumers": described });
        if !names.is_empty() {
            answer["missing"] = names.into();
        }
        Ok(page.around(answer))
    }

    #[boxed]
    pub(super) async fn consumer_info(&self, name: ConsumerName<'_>) -> Result<Value, ApiError> {
        let stream = self.stream_with_consumers(name.stream).await?;
        let queue_name = name.queue_name();
        let mut consumer = self.service.consumers.get(&queue_name);
        if consumer.is_none() {
            let found = self.service.ask_all(&DescribeInMemory(vec![queue_name.clone()])).await;
            if let Some(info) = found.into_iter().flatten().next() {
                self.check_described(name, Action::Subscribe, name.stream)?;
                return self.with_backlog(&stream, info).await;
            }
            consumer = self.find_queue(&queue_name).await;
        }
        let consumer = consumer.ok_or_else(consumer_not_found)?;
        match consumer.storage {
            Storage::Queue(_) => self.check_described(name, Action::JoinConsumerGroup, &queue_name)?,
            Storage::Memory(_) => self.check_described(name, Action::Subscribe, name.stream)?,
        }
        self.describe_with_clients(&stream, &consumer).await
    }

    /// The stream whose consumers a client asks about. Either of two rights will do.
    async fn stream_with_consumers(&self, name: &str) -> Result<Stream, ApiError> {
        let is_reader = self.caller.may(Need::on(Action::Subscribe, name));
        let action = if is_reader { Action::Subscribe } else { Action::FetchMetadata };
        self.require(action, name)?;
        self.stream_for(action, name).await
    }

    /// Checks that a client may use a consumer by this right, or else that it may describe the consumer.
    fn check_described(&self, consumer: ConsumerName<'_>, to_use: Action, resource: &str) -> Result<(), ApiError> {
        if !self.caller.may(Need::on(to_use, resource)) {
            self.require(Action::DescribeConsumerGroups, &consumer.queue_name())?;
        }
        Ok(())
    }

    /// The consumer that is this queue. It waits a moment for one that another server has just created.
    pub(super) async fn find_queue(&self, queue_name: &str) -> Option<Arc<Consumer>> {
        self.service.consumers.of_queue(&self.service.broker.queues().find(queue_name).await.ok()?)
    }

    /// The names of the consumers that the client may describe, in their order.
    async fn visible_consumers(&self, stream: &Stream) -> Vec<String> {
        let stream_name = stream.config.name.as_str();
        let mut names = BTreeSet::from_iter(self.service.ask_all(&ListInMemory(stream.id().get())).await.concat());
        if !self.caller.may(Need::on(Action::Subscribe, stream_name)) {
            let may_describe = |name: &str| self.caller.may(Need::on(Action::DescribeConsumerGroups, name));
            names.retain(|name| may_describe(&ConsumerName { stream: stream_name, name }.queue_name()));
        }
        let mut queues = self.service.consumers.queues_of(stream_name);
        queues.retain(|queue| self.caller.may_name_queue(queue));
        names.extend(queues.iter().filter_map(|queue| Some(queue.name.as_str().rsplit_once('/')?.1.to_owned())));
        names.into_iter().collect()
    }

    #[boxed]
    pub(super) async fn describe_with_clients(
        &self,
        stream: &Stream,
        consumer: &Arc<Consumer>,
    ) -> Result<Value, ApiError> {
        let clients = match consumer.storage {
            Storage::Queue(_) => {
                self.service.clients_of(std::slice::from_ref(consumer)).await.pop().unwrap_or_default()
            }
            Storage::Memory(_) => self.service.clients_here(consumer),
        };
        self.describe(stream, consumer, clients).await
    }

    #[boxed]
    async fn describe(&self, stream: &Stream, consumer: &Consumer, clients: Clients) -> Result<Value, ApiError> {
        let state = match &consumer.storage {
            Storage::Queue(queue) => {
                // The callers have checked the client's rights.
                let request = Authorized::internal(());
                let queues = self.service.broker.queues();
                ConsumerState::of(&retry(|| Box::pin(queues.consumer_progress(&request, queue))).await?)
            }
            Storage::Memory(memory) => ConsumerState::without_acks(memory.position.lock().delivered),
        };
        let mut shown = self.with_backlog(stream, consumer.info(state, clients)).await?;
        if consumer.is_paused_by_operator() {
            shown["paused"] = true.into();
        }
        Ok(shown)
    }

    /// The description of a consumer, with the messages behind its position counted.
    #[boxed]
    pub(super) async fn with_backlog(&self, stream: &Stream, mut info: ConsumerInfo) -> Result<Value, ApiError> {
        let from = info.state.delivered.stream_seq;
        let count = CountBacklog {
            stream: stream.id().get(),
            filter: info.config.filter().into(),
            from,
            last_per_subject_before: info.last_per_subject_before,
            earlier: None,
            delivered_count: 0,
        };
        info.state.num_pending += self.ask_leader(stream.id(), &count).await?.count;
        let mut shown = info.shown(self.now());
        if stream.config.num_replicas > 1 {
            shown["cluster"] = self.servers_of(stream);
        }
        Ok(shown)
    }
}
