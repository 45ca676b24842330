//! Hands over many messages that one connection publishes on subjects. Each message reaches every partition on its
//! subject, whichever broker leads it, and one partition of each load-balance group.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_partition::{PartitionRoute, PublishReply};
use liftbridge_types::Subject;

use crate::broker::Broker;
use crate::publish::bursts::Bursts;
use crate::publish::publisher::Waiting;
use crate::requests::SubjectMessage;
use crate::streams::forwarding_queue::Origin;
use crate::streams::{LocalPartition, Subjects};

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
    by_subject: HashMap<Box<str>, Arc<Route>>,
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
}

impl SubjectPublisher {
    /// A publisher without messages.
    pub fn new(broker: Broker) -> Self {
        let bursts = Bursts::new(broker.clone());
        Self { broker, bursts, routes: Routes::default() }
    }

    /// Whether a partition stores messages published on `subject` at the moment.
    pub fn reaches(&mut self, subject: &str) -> bool {
        let Some(route) = self.routes.find(&self.broker.node.replicas.subjects, subject) else { return false };
        match &route.fixed_subscribers {
            Some(partitions) => partitions.iter().any(|partition| partition.takes_from_subject()),
            None => true,
        }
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
        let route = self.routes.find(&self.broker.node.replicas.subjects, message.subject)?;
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
    fn find(&mut self, table: &Subjects<Arc<LocalPartition>>, subject: &str) -> Option<&Route> {
        let version = table.version();
        if version != self.version {
            *self = Self { version, ..Self::default() };
        }
        if self.latest.as_ref().is_none_or(|latest| latest.subject.as_str() != subject) {
            self.latest = Some(self.look_up(table, subject)?);
        }
        self.latest.as_deref()
    }

    fn look_up(&mut self, table: &Subjects<Arc<LocalPartition>>, subject: &str) -> Option<Arc<Route>> {
        if let Some(route) = self.by_subject.get(subject) {
            return Some(Arc::clone(route));
        }
        let literal = Subject::new(subject).ok().filter(|subject| !subject.has_wildcard())?;
        let fixed_subscribers = table.fixed_subscribers(&literal);
        let route = Arc::new(Route { subject: literal, fixed_subscribers });
        if self.by_subject.len() >= ROUTES_MAX {
            self.by_subject.clear();
        }
        self.by_subject.insert(subject.into(), Arc::clone(&route));
        Some(route)
    }
}

impl fmt::Debug for SubjectPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubjectPublisher").field("bursts", &self.bursts).finish_non_exhaustive()
    }
}
