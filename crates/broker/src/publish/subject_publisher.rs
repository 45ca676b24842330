//! Hands over many messages that one connection publishes on subjects. Each message reaches every partition on its
//! subject, whichever broker leads it, and one partition of each load-balance group.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use liftbridge_auth::Authorized;
use liftbridge_partition::{PartitionRoute, PublishError, PublishReply};
use liftbridge_subject_tree::RecentSubjects;
use liftbridge_types::{JetStreamSettings, Subject};

use crate::broker::Broker;
use crate::publish::bursts::Bursts;
use crate::publish::publisher::Waiting;
use crate::requests::SubjectMessage;
use crate::streams::forwarding_queue::Origin;
use crate::streams::{LocalPartition, LocalReplicas};

/// How many subjects are remembered with their subscribers. When there are more, all are forgotten and looked up
/// again.
const ROUTES_MAX: usize = 4096;

/// Hands over messages published on subjects, as `PublishCalls::publish_to_subject` does, but cheaper for many messages
/// in a row.
///
/// Messages stay here until [`SubjectPublisher::hand_over`]. Call it as soon as no more messages are at hand. A
/// caller that gets a [`Waiting`] must await it before it calls the publisher again. Use it within a tokio runtime.
pub struct SubjectPublisher {
    broker: Broker,
    bursts: Bursts,
    routes: Routes,
}

/// The subscribers on subjects that were used lately, as of `version` of the routing table.
#[derive(Debug, Default)]
struct Routes {
    /// Only subjects that were used more than once.
    by_subject: HashMap<Box<str>, Arc<Route>>,
    recent: RecentSubjects,
    version: u64,
    /// The route of the last message. Most messages have the same subject as the one before.
    latest: Option<Arc<Route>>,
}

/// The partitions that listen on one subject.
#[derive(Debug)]
struct Route {
    subject: Subject,
    /// The partitions that get every message. `None` = some subscribers are in load-balance groups, whose members
    /// take turns, so each message needs a lookup of its own.
    fixed_subscribers: Option<Vec<Arc<LocalPartition>>>,
    jetstream: Option<JetStreamTarget>,
    /// Whether an ordinary stream there answers requests. Looked up at the first request.
    is_answered: OnceLock<bool>,
}

/// The JetStream stream that takes a subject.
#[derive(Clone, Debug)]
pub struct JetStreamTarget {
    partition: Arc<LocalPartition>,
    /// Its settings.
    pub settings: Arc<JetStreamSettings>,
}

impl JetStreamTarget {
    /// Its name.
    pub fn route(&self) -> &Arc<PartitionRoute> {
        self.partition.route()
    }
}

impl SubjectPublisher {
    /// A publisher without messages.
    pub fn new(broker: Broker) -> Self {
        let bursts = Bursts::new(broker.clone());
        Self { broker, bursts, routes: Routes::default() }
    }

    /// Whether a partition stores messages published on `subject` at the moment.
    pub fn reaches(&mut self, subject: &str) -> bool {
        let Some(route) = self.routes.find(&self.broker.node.replicas, subject) else { return false };
        match &route.fixed_subscribers {
            Some(partitions) => partitions.iter().any(|partition| partition.takes_from_subject()),
            None => true,
        }
    }

    /// The JetStream stream that takes this subject. [`Self::reaches`] and [`Self::publish`] leave it out.
    #[inline]
    pub fn jetstream_target(&mut self, subject: &str) -> Option<&JetStreamTarget> {
        self.routes.find(&self.broker.node.replicas, subject)?.jetstream.as_ref()
    }

    /// Whether an ordinary stream on this subject [answers requests](crate::PublishCalls::answers_requests).
    pub fn is_answered(&mut self, subject: &str) -> bool {
        let replicas = &self.broker.node.replicas;
        let Some(route) = self.routes.find(replicas, subject) else { return false };
        let answers = |partition: &Arc<LocalPartition>| self.broker.publishing().answers_requests(partition.route());
        *route.is_answered.get_or_init(|| replicas.subjects.find(&route.subject, answers).is_some())
    }

    /// Takes in a message for a JetStream stream. Its key must be its subject.
    #[must_use = "the publisher may have to wait"]
    pub fn publish_to_jetstream(
        &mut self,
        JetStreamTarget { partition, .. }: &JetStreamTarget,
        message: Authorized<SubjectMessage<'_>>,
        reply: PublishReply,
    ) -> Option<Waiting> {
        let (owner, message) = message.into_parts();
        if !partition.takes_from_subject() {
            reply.answer(Err(PublishError::Readonly { partition: partition.route().partition }));
            return None;
        }
        self.bursts.add(owner.as_ref(), partition, partition.subject(), Origin::Publisher, message, || reply);
        if self.bursts.is_full() { self.bursts.hand_over() } else { None }
    }

    /// Takes in a message. `reply_of` makes the reply for each partition that the message reaches; the partition
    /// always answers it. A message reaches no partition if its subject is invalid or has wildcards.
    #[must_use = "the publisher may have to wait"]
    #[inline]
    pub fn publish(
        &mut self,
        message: Authorized<SubjectMessage<'_>>,
        mut reply_of: impl FnMut(&Arc<PartitionRoute>) -> PublishReply,
    ) -> Option<Waiting> {
        let (owner, message) = message.into_parts();
        let route = self.routes.find(&self.broker.node.replicas, message.subject)?;
        let chosen;
        let reached = match &route.fixed_subscribers {
            Some(fixed_subscribers) => fixed_subscribers,
            None => {
                chosen = self
                    .broker
                    .node
                    .replicas
                    .subjects
                    .route(&route.subject, |partition| partition.takes_from_subject());
                &chosen
            }
        };
        let (last, others) = reached.split_last()?;
        for partition in others {
            self.bursts.add(owner.as_ref(), partition, &route.subject, Origin::Publisher, message.clone(), || {
                reply_of(partition.route())
            });
        }
        self.bursts.add(owner.as_ref(), last, &route.subject, Origin::Publisher, message, || reply_of(last.route()));
        if self.bursts.is_full() { self.bursts.hand_over() } else { None }
    }

    /// Hands over the messages that were taken in.
    #[must_use = "the publisher may have to wait"]
    pub fn hand_over(&mut self) -> Option<Waiting> {
        self.bursts.hand_over()
    }
}

impl Routes {
    /// The subscribers on a subject; `None` if the subject is invalid or has wildcards.
    #[inline]
    fn find(&mut self, replicas: &LocalReplicas, subject: &str) -> Option<&Route> {
        // Both numbers only grow, so their sum changes whenever one of them does.
        let version = replicas.subjects.version() + replicas.jetstream_subjects.version();
        if version != self.version {
            *self = Self { version, ..Self::default() };
        }
        if self.latest.as_ref().is_none_or(|latest| latest.subject.as_str() != subject) {
            self.latest = Some(self.look_up(replicas, subject)?);
        }
        self.latest.as_deref()
    }

    fn look_up(&mut self, replicas: &LocalReplicas, subject: &str) -> Option<Arc<Route>> {
        if let Some(route) = self.by_subject.get(subject) {
            return Some(Arc::clone(route));
        }
        let literal = Subject::new(subject).ok().filter(|subject| !subject.has_wildcard())?;
        let fixed_subscribers = replicas.subjects.fixed_subscribers(&literal);
        let jetstream = replicas.jetstream_subjects.find(&literal, |_| true).and_then(|partition| {
            let settings = replicas.streams.get(partition.route().stream.as_str())?.jetstream.clone()?;
            Some(JetStreamTarget { partition, settings })
        });
        let route = Arc::new(Route { subject: literal, fixed_subscribers, jetstream, is_answered: OnceLock::new() });
        if self.recent.is_repeated(subject) {
            if self.by_subject.len() >= ROUTES_MAX {
                self.by_subject.clear();
            }
            self.by_subject.insert(subject.into(), Arc::clone(&route));
        }
        Some(route)
    }
}

impl fmt::Debug for SubjectPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubjectPublisher").field("bursts", &self.bursts).finish_non_exhaustive()
    }
}
