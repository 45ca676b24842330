//! Tells a caller which partitions on this broker take messages from their subjects, and when that changes. The
//! caller, such as the connection to a NATS network, brings the messages.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_partition::{PartitionRoute, PublishError, PublishReply};
use liftbridge_types::{LeaderEpoch, PartitionId, StreamId, Subject};

use crate::broker::{Broker, PublishCalls};
use crate::node::Node;
use crate::publish::bursts::Bursts;
use crate::publish::publisher::Waiting;
use crate::requests::SubjectMessage;
use crate::streams::forwarding_queue::Origin;
use crate::streams::{LocalPartition, SubscriberChanges};

/// How often a broker that has lost its cluster checks whether a controller answers it.
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A partition that this broker leads and that stores messages published on its subject. It counts for one
/// leadership.
#[derive(Clone, Debug)]
pub struct SubjectSubscriber {
    stream: StreamId,
    group: Option<Arc<str>>,
    partition: Arc<LocalPartition>,
    under: LeaderEpoch,
}

impl SubjectSubscriber {
    /// The id of its stream and the number of the partition. A stream that is deleted and created again has another
    /// id.
    pub fn id(&self) -> (StreamId, PartitionId) {
        (self.stream, self.partition.route().partition)
    }

    /// The leadership under which it listens. If another broker leads between two leaderships of this one, that
    /// broker gets the messages of that time.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.under
    }

    /// The names of the stream and the partition, and the subject on which it listens.
    pub fn route(&self) -> &Arc<PartitionRoute> {
        self.partition.route()
    }

    /// Its load-balance group, of which one member gets each message. `None` = it gets every message.
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }
}

/// Follows which partitions listen on this broker. Use one follower at a time: each change is reported once, to the
/// first caller that asks.
#[derive(Clone, Debug)]
pub struct SubjectSubscribers {
    changes: Arc<SubscriberChanges>,
    /// A weak reference, because the broker may own its follower.
    node: Weak<Node>,
}

impl SubjectSubscribers {
    /// Waits until partitions may have begun or ceased to listen, and returns the ids of their streams. The first
    /// call returns every stream. Cancel safe.
    pub async fn changed(&self) -> BTreeSet<StreamId> {
        self.changes.take().await
    }

    /// The partitions of a stream that listen on this broker now; none if the stream is deleted.
    pub fn of(&self, stream: StreamId) -> Vec<SubjectSubscriber> {
        let Some(node) = self.node.upgrade() else { return Vec::new() };
        let here = node.replicas.streams.get_by_id(stream);
        let Some(here) = here.filter(|here| node.replicas.listens(here)) else { return Vec::new() };
        let group: Option<Arc<str>> = here.group.as_deref().map(Arc::from);
        let broker = Broker::of(node);
        // A leader that may have been replaced would take its group's messages away from the members that can store
        // them. Without a group it takes nothing away, and stores the latest messages if it turns out to lead still.
        let is_in_the_way = |partition: &LocalPartition| {
            let agreed = || broker.agreed_partition(here.name.as_str(), partition.route().partition.to_wire());
            group.is_some() && agreed().is_some_and(|(_, agreed)| !broker.names_as_leader(&agreed))
        };
        let subscriber = |partition: &Arc<LocalPartition>| {
            let under = partition.leadership_here()?;
            (partition.takes_from_subject() && !is_in_the_way(partition)).then(|| {
                let (group, partition) = (group.clone(), Arc::clone(partition));
                SubjectSubscriber { stream, group, partition, under }
            })
        };
        here.partitions.iter().filter_map(subscriber).collect()
    }

    /// Makes [`Self::changed`] report the streams of load-balance groups whenever [`Broker::is_out_of_touch`]
    /// changes. Runs until it is dropped.
    pub async fn follow_cluster(self) {
        let Some(broker) = self.node.upgrade().map(Broker::of) else { return };
        let mut was_out_of_touch = false;
        loop {
            if !was_out_of_touch {
                broker.until_cluster_is_lost().await;
            }
            if broker.is_out_of_touch() != was_out_of_touch {
                was_out_of_touch = !was_out_of_touch;
                let streams = broker.node.replicas.streams.all();
                streams.iter().filter(|stream| stream.group.is_some()).for_each(|stream| self.changes.tell(stream.id));
            }
            tokio::time::sleep(OUTAGE_CHECK_INTERVAL).await;
        }
    }

    /// Whether this stream exists.
    pub fn knows(&self, stream: StreamId) -> bool {
        self.node.upgrade().is_some_and(|node| node.replicas.streams.get_by_id(stream).is_some())
    }

    /// The id of the stream that has this name now.
    pub fn stream(&self, name: &str) -> Option<StreamId> {
        self.node.upgrade()?.replicas.streams.get(name).map(|stream| stream.id)
    }
}

impl PublishCalls<'_> {
    /// Whether this broker knows a stream of this name, so that messages published here reach it.
    pub fn knows_stream(self, name: &str) -> bool {
        self.node.replicas.streams.get(name).is_some()
    }

    /// Whether the stream of this partition answers each NATS request with JetStream's ack.
    pub fn answers_requests(self, route: &PartitionRoute) -> bool {
        let stream = self.node.replicas.streams.get(route.stream.as_str());
        stream.is_some_and(|stream| stream.settings.topic_configs.answers_nats_requests())
    }

    /// Follows which partitions listen on this broker.
    pub fn subject_subscribers(self) -> SubjectSubscribers {
        let all = self.node.replicas.streams.all().iter().map(|stream| stream.id).collect();
        self.node.replicas.subscriber_changes.begin(all);
        SubjectSubscribers {
            changes: Arc::clone(&self.node.replicas.subscriber_changes),
            node: Arc::downgrade(self.node),
        }
    }
}

/// Hands over messages that are for one subscriber each. Used like a
/// [`SubjectPublisher`](crate::publish::subject_publisher::SubjectPublisher).
#[derive(Debug)]
pub struct DirectPublisher {
    bursts: Bursts,
}

impl DirectPublisher {
    /// A publisher without messages.
    pub fn new(broker: Broker) -> Self {
        Self { bursts: Bursts::new(broker) }
    }

    /// Takes in a message for this subscriber only.
    ///
    /// - Its leadership is over: the message is refused with `NotLeader`, even if this broker leads again. The
    ///   leader in between had its own subscription.
    /// - This broker cannot know whether its leadership is over: the message waits.
    /// - The subject is too long to be stored: the message is refused with `InvalidSubject`.
    /// - The partition was paused or made read-only: the message is dropped without an answer.
    #[must_use = "the publisher may have to wait"]
    pub fn publish(
        &mut self,
        subscriber: &SubjectSubscriber,
        message: Authorized<SubjectMessage<'_>>,
        reply: impl FnOnce() -> PublishReply,
    ) -> Option<Waiting> {
        let message = message.into_request();
        let own = &subscriber.route().partition_subject;
        let other = (own.as_str() != message.subject).then(|| Subject::new(message.subject)).transpose();
        let Ok(other) = other else {
            reply().answer(Err(PublishError::InvalidSubject));
            return None;
        };
        self.bursts.add(
            None,
            &subscriber.partition,
            other.as_ref().unwrap_or(own),
            Origin::Subscription(subscriber.under),
            message,
            reply,
        );
        if self.bursts.is_full() { self.bursts.hand_over() } else { None }
    }

    /// Hands over the messages that were taken in.
    #[must_use = "the publisher may have to wait"]
    pub fn hand_over(&mut self) -> Option<Waiting> {
        self.bursts.hand_over()
    }
}
