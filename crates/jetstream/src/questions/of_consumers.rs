//! The questions that each server answers about its own clients, and about the consumers in its memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use serde::{Deserialize, Serialize};

use super::{Answered, Question};
use crate::consumers::{Consumer, Storage};
use crate::protocol::answers::{Clients, ConsumerInfo, ConsumerState};
use crate::protocol::json::Time;
use crate::service::Service;

/// Asks which clients each of these consumers has. They are named as queues.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AskClients(pub(crate) Vec<String>);

/// Asks how many consumers there are, for each id of a stream.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CountInMemory;

/// Asks for the names of the consumers of the stream with this id.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ListInMemory(pub(crate) u64);

/// Asks for those of these consumers that the server has. Their backlogs are not counted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DescribeInMemory(pub(crate) Vec<String>);

/// Deletes a consumer. The answer says whether the server had it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DeleteFromMemory(pub(crate) String);

macro_rules! questions {
    ($($question:ident as $name:literal -> $answer:ty;)*) => {$(
        impl Question for $question {
            const NAME: &str = $name;
            type Answer = $answer;

            fn answer<'a>(&'a self, service: &'a Service, _: Option<&'a Owner>) -> BoxFuture<'a, Answered<$answer>> {
                Box::pin(std::future::ready(Ok(self.answer_here(service))))
            }
        }
    )*};
}

questions! {
    AskClients as "clients" -> Vec<Clients>;
    CountInMemory as "count-in-memory" -> BTreeMap<u64, usize>;
    ListInMemory as "list-in-memory" -> Vec<String>;
    DescribeInMemory as "describe-in-memory" -> Vec<ConsumerInfo>;
    DeleteFromMemory as "delete-from-memory" -> bool;
}

impl AskClients {
    fn answer_here(&self, service: &Service) -> Vec<Clients> {
        let clients_of = |name: &String| service.consumers.get(name).map(|consumer| service.clients_here(&consumer));
        self.0.iter().map(|name| clients_of(name).unwrap_or_default()).collect()
    }
}

impl CountInMemory {
    fn answer_here(&self, service: &Service) -> BTreeMap<u64, usize> {
        let mut counts = BTreeMap::new();
        for consumer in service.consumers.in_memory() {
            *counts.entry(consumer.stream_id.get()).or_default() += 1;
        }
        counts
    }
}

impl ListInMemory {
    fn answer_here(&self, service: &Service) -> Vec<String> {
        let of_stream = service.consumers.in_memory().into_iter().filter(|it| it.stream_id.get() == self.0);
        of_stream.map(|consumer| consumer.config.name.clone()).collect()
    }
}

impl DescribeInMemory {
    pub(crate) fn answer_here(&self, service: &Service) -> Vec<ConsumerInfo> {
        let describe = |consumer: Arc<Consumer>| {
            let Storage::Memory(memory) = &consumer.storage else { return None };
            let state = ConsumerState::without_acks(memory.position.lock().delivered);
            Some(consumer.info(state, service.clients_here(&consumer)))
        };
        self.0.iter().filter_map(|name| service.consumers.get(name)).filter_map(describe).collect()
    }
}

impl DeleteFromMemory {
    pub(crate) fn answer_here(&self, service: &Service) -> bool {
        let found = service.consumers.get(&self.0).filter(|it| matches!(it.storage, Storage::Memory(_)));
        found.inspect(|consumer| service.consumers.remove_from_memory(consumer)).is_some()
    }
}

impl Service {
    /// The clients of a consumer on this server.
    pub(crate) fn clients_here(&self, consumer: &Consumer) -> Clients {
        let receivers = self.subscribers.as_ref().map(|subscribers| consumer.subscribers(&mut subscribers.outlet(0)));
        let push_bound = receivers.is_some_and(|receivers| receivers.first().is_some());
        Clients { num_waiting: self.consumers.waiting_pulls(consumer.id()), push_bound }
    }

    /// The clients of each of these consumers on all servers.
    pub(crate) async fn clients_of(&self, consumers: &[Arc<Consumer>]) -> Vec<Clients> {
        let mut sums = vec![Clients::default(); consumers.len()];
        if consumers.is_empty() {
            return sums;
        }
        for answer in self.ask_all(&AskClients(consumers.iter().map(|it| it.queue_name.to_string()).collect())).await {
            sums.iter_mut().zip(answer).for_each(|(sum, clients)| *sum = sum.and(clients));
        }
        sums
    }
}

impl Consumer {
    pub(crate) fn info(&self, state: ConsumerState, clients: Clients) -> ConsumerInfo {
        let stream_name = self.stream.as_str().to_owned();
        ConsumerInfo {
            stream_name,
            created: Time(self.created),
            config: self.config.clone(),
            state,
            clients,
            last_per_subject_before: self.last_per_subject_before().get(),
        }
    }
}
