//! The queues of shared subscriptions. Each has the name of its filter, and lives while a session has that filter.
//!
//! A new member saves its session first, and then writes a new version of the queue. A deletion reads the queue first,
//! then looks for members, and then marks the version that it has read. So it either sees the member or fails.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Queue, QueuedStream};
use liftbridge_mqtt_state::{Filter, MqttAnswer, MqttError, SessionRequest, TopicStreams};
use liftbridge_partition::{Classified, ErrorKind};
use liftbridge_queues::QueueError;
use liftbridge_types::GroupId;

use super::tables::{with_retries, wrong_answer};
use crate::broker::MqttCalls;
use crate::queue_state::topic_filter::{MQTT_ENDED, MQTT_STREAM, TopicFilter, is_shared_subscription};
use crate::queues::{QueuePlan, RemoveQueue};

/// MQTT has no limit of attempts and no delay between them.
const SETTINGS: [(&str, &str); 3] = [("start", "new"), ("tries", "1000"), ("retry", "0s")];

fn of_queue(error: QueueError) -> MqttError {
    match error.class().kind {
        ErrorKind::Full => MqttError::Full(error.to_string()),
        kind if kind.passes() || kind == ErrorKind::NotFound => MqttError::unavailable(error),
        _ => MqttError::Refused(error.to_string()),
    }
}

fn set_text(queue: &mut Queue, name: &str, text: &str) -> Result<(), QueueError> {
    let mut texts = queue.texts().clone();
    texts.insert(name.to_owned(), text.to_owned());
    Ok(queue.set_texts(texts)?)
}

impl MqttCalls<'_> {
    /// Deletes the queue of a filter if it has no member. Call it before a new member is saved, which must not get
    /// what was published while there was none.
    ///
    /// # Errors
    /// See [`MqttError`].
    #[boxed]
    pub async fn end_share_if_unused(self, _client: &Authorized<()>, filter: &Filter) -> Result<(), MqttError> {
        with_retries(|| self.end_unused_shares(Vec::from_iter(self.broker.queues().known(filter.as_str())))).await
    }

    /// Makes sure that a filter has its queue, with all streams that it can match. Save the member first.
    ///
    /// # Errors
    /// See [`MqttError`].
    #[boxed]
    pub async fn join_share(
        self,
        client: &Authorized<()>,
        streams: &TopicStreams,
        filter: &Filter,
    ) -> Result<(), MqttError> {
        with_retries(|| async move { self.write_share(client, streams, filter).await.map_err(of_queue) }).await
    }

    /// The queue of a filter, as far as this server knows.
    pub fn share(self, filter: &Filter) -> Option<Arc<Queue>> {
        self.broker.queues().known(filter.as_str()).filter(|queue| is_shared_subscription(queue))
    }

    async fn write_share(
        self,
        client: &Authorized<()>,
        streams: &TopicStreams,
        filter: &Filter,
    ) -> Result<(), QueueError> {
        let queues = self.broker.queues();
        let changed = || QueueError::unavailable("the queue of the shared subscription is being changed");
        let mut queue = match queues.known(filter.as_str()) {
            Some(queue) if !is_shared_subscription(&queue) => return Err(QueueError::Exists(queue.name.to_string())),
            Some(queue) if queue.texts().contains_key(MQTT_ENDED) => {
                queues.remove(Authorized::internal(RemoveQueue(queue))).await?;
                return Err(changed());
            }
            Some(queue) => Queue::clone(&queue),
            None => {
                let name = GroupId::new(filter.as_str()).map_err(|error| QueueError::Invalid(error.to_string()))?;
                let mut queue = Queue::new(name, client.owner().cloned(), false);
                SETTINGS.into_iter().try_for_each(|(name, text)| set_text(&mut queue, name, text))?;
                queue
            }
        };
        set_text(&mut queue, MQTT_STREAM, &streams.default)?;
        for stream in self.streams(streams).into_iter().filter(|it| streams.can_match(it.name.as_str(), filter)) {
            let added = QueuedStream { generation: 0, stream_id: stream.id, starts: Vec::new() };
            queue.streams.entry(stream.name).or_insert(added);
        }
        // A new queue begins at the ends of its streams. A stream that is newer than the queue is read from its start.
        let written = if queue.id == 0 {
            let plan = QueuePlan { before: None, after: queue, targets: Vec::new(), missing: Vec::new() };
            queues.put(Authorized::internal(plan)).await?
        } else {
            queues.commit(queue).await?
        };
        written.map(drop).ok_or_else(changed)
    }

    /// Deletes those of these queues that are shared subscriptions without a member.
    pub(super) async fn end_unused_shares(self, mut queues: Vec<Arc<Queue>>) -> Result<(), MqttError> {
        queues.retain(|queue| is_shared_subscription(queue));
        if queues.is_empty() {
            return Ok(());
        }
        let mut used = BTreeSet::new();
        for answer in self.ask_all_sessions(SessionRequest::SharedFilters).await? {
            let MqttAnswer::Filters(filters) = answer else { return Err(wrong_answer()) };
            used.extend(filters);
        }
        queues.retain(|queue| TopicFilter::of(queue).is_some_and(|it| !used.contains(&it.filter)));
        for queue in queues {
            let mut marked = Queue::clone(&queue);
            set_text(&mut marked, MQTT_ENDED, "true").map_err(of_queue)?;
            if let Some(marked) = self.broker.queues().commit(marked).await.map_err(of_queue)? {
                self.broker.queues().remove(Authorized::internal(RemoveQueue(marked))).await.map_err(of_queue)?;
            }
        }
        Ok(())
    }
}
