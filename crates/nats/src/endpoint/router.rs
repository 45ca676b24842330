//! Finds the receivers of a message: subscribers of this server, and other servers that have subscribers.
//!
//! Publishers remember routes. Each change of the subscribers raises a version number, by which a publisher notices
//! that its routes are old. A change of the access rules does the same, so a lost right holds for the next message.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_gate::Gate;
use liftbridge_subject_tree::{ListIndex, RecentSubjects, SubjectTree, TreeEntry, is_literal};
use liftbridge_types::BrokerId;
use parking_lot::RwLock;
use tokio::sync::Notify;

use crate::endpoint::subscription::Subscription;

/// The memory in which one publisher remembers its routes. It is enough for more than a thousand subjects.
const REMEMBERED_BYTES_MAX: usize = 512 * 1024;
/// Memory of a remembered route, without its subject text and its subscribers.
const ROUTE_BYTES: usize = 256;
/// Memory of each subscriber in a remembered route.
const SUBSCRIBER_BYTES: usize = 16;

/// A receiver of messages on a subject.
#[derive(Clone, Debug)]
pub(crate) enum Subscriber {
    /// A client of this server.
    Local(Arc<Subscription>),
    /// Another server, on behalf of its clients.
    Server(Arc<ServerInterest>),
}

impl TreeEntry for Subscriber {
    fn place(&self) -> &ListIndex {
        match self {
            Self::Local(subscription) => &subscription.place,
            Self::Server(interest) => &interest.place,
        }
    }
}

/// Another server's interest in a subject.
#[derive(Debug)]
pub(crate) struct ServerInterest {
    pub(crate) server: BrokerId,
    pub(crate) subject: Arc<str>,
    /// The queue group of its clients; `None` = they are not members of one.
    pub(crate) queue: Option<Arc<str>>,
    /// How many members the queue group has at that server.
    pub(crate) members: u32,
    /// Its index among the subscribers of the subject.
    pub(crate) place: ListIndex,
}

/// The subscribers of all subjects.
#[derive(Debug)]
pub(crate) struct Router {
    gate: Gate,
    subscribers: RwLock<SubjectTree<Subscriber>>,
    /// Grows with every change.
    version: AtomicU64,
    /// Notified when a subscriber is added.
    pub(crate) changed: Notify,
}

impl Router {
    /// A router without subscribers. Clients get the messages that `gate` allows them.
    pub(crate) fn new(gate: Gate) -> Self {
        Self { gate, subscribers: RwLock::default(), version: AtomicU64::new(0), changed: Notify::new() }
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Adds a subscriber to a legal subject.
    pub(crate) fn add(&self, subject: &str, subscriber: Subscriber) {
        let mut subscribers = self.subscribers.write();
        subscribers.insert(subject, subscriber);
        self.version.fetch_add(1, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Removes a client's subscription. Returns `false` if another task has already removed it.
    pub(crate) fn remove_subscription(&self, subscription: &Arc<Subscription>) -> bool {
        self.remove(&subscription.subject, &subscription.place)
    }

    /// Removes another server's interest. Returns `false` if there was none.
    pub(crate) fn remove_interest(&self, interest: &Arc<ServerInterest>) -> bool {
        self.remove(&interest.subject, &interest.place)
    }

    fn remove(&self, subject: &str, place: &ListIndex) -> bool {
        let mut subscribers = self.subscribers.write();
        let removed = subscribers.remove(subject, place).is_some();
        if removed {
            self.version.fetch_add(1, Ordering::Release);
        }
        removed
    }

    /// Whether `subject` has a subscriber.
    pub(crate) fn has_subscriber(&self, subject: &str) -> bool {
        let mut is_found = false;
        self.subscribers.read().find(subject, |_| {
            is_found = true;
            false
        });
        is_found
    }

    fn route(&self, subject: &str) -> Route {
        let mut route = Route { subject: subject.into(), is_literal: is_literal(subject), ..Route::default() };
        self.subscribers.read().find(subject, |subscriber| {
            route.add(subscriber);
            true
        });
        route
    }
}

/// The receivers of the messages on one subject.
#[derive(Debug, Default)]
pub(crate) struct Route {
    subject: Box<str>,
    /// Whether streams accept messages on this subject: it has no wildcards or empty tokens.
    pub(crate) is_literal: bool,
    /// Subscriptions without a queue group. Each gets every message.
    pub(crate) subscriptions: Vec<Arc<Subscription>>,
    /// Queue groups. One member of each gets the message.
    pub(crate) queues: Vec<QueueRoute>,
    /// Servers with subscribers outside of queue groups. Each gets every message, for those subscribers.
    pub(crate) servers: Vec<BrokerId>,
}

/// The members of one queue group.
#[derive(Debug)]
pub(crate) struct QueueRoute {
    pub(crate) name: Arc<str>,
    pub(crate) members: Vec<Arc<Subscription>>,
    /// Servers that have members of the group, and how many.
    pub(crate) elsewhere: Vec<(BrokerId, u32)>,
}

impl Route {
    fn add(&mut self, subscriber: &Subscriber) {
        match subscriber {
            Subscriber::Local(subscription) if !subscription.may_hear(&self.subject) => {}
            Subscriber::Local(subscription) => match &subscription.queue {
                None => self.subscriptions.push(Arc::clone(subscription)),
                Some(name) => self.queue(name).members.push(Arc::clone(subscription)),
            },
            Subscriber::Server(interest) => match &interest.queue {
                None if self.servers.contains(&interest.server) => {}
                None => self.servers.push(interest.server.clone()),
                Some(name) => self.queue(name).elsewhere.push((interest.server.clone(), interest.members)),
            },
        }
    }

    /// The approximate memory of this route.
    fn cost_bytes(&self) -> usize {
        let in_queues = self.queues.iter().map(|queue| 1 + queue.members.len() + queue.elsewhere.len());
        let subscriber_count = self.subscriptions.len() + self.servers.len() + in_queues.sum::<usize>();
        ROUTE_BYTES + self.subject.len() * 2 + subscriber_count * SUBSCRIBER_BYTES
    }

    fn queue(&mut self, name: &Arc<str>) -> &mut QueueRoute {
        let place = self.queues.iter().position(|queue| queue.name == *name).unwrap_or_else(|| {
            self.queues.push(QueueRoute { name: Arc::clone(name), members: Vec::new(), elsewhere: Vec::new() });
            self.queues.len() - 1
        });
        &mut self.queues[place]
    }
}

/// The routes that one publisher remembers. They are dropped when the router changes.
#[derive(Debug, Default)]
pub(crate) struct RememberedRoutes {
    version: u64,
    /// Only of subjects that were used more than once.
    routes: HashMap<Box<str>, Arc<Route>>,
    recent: RecentSubjects,
    /// The memory of `routes`.
    bytes: usize,
    /// The route that was asked for last. Most publishers ask for the same one again.
    last: Option<Arc<Route>>,
}

impl RememberedRoutes {
    /// The receivers of the messages on `subject`.
    pub(crate) fn of(&mut self, subject: &str, router: &Router) -> Arc<Route> {
        // Read the version before the router. If the router changes in between, the next call asks it again.
        // Both numbers only grow, so their sum changes whenever one of them does.
        let version = router.version.load(Ordering::Acquire) + router.gate.generation();
        if version != self.version {
            *self = Self { version, recent: std::mem::take(&mut self.recent), ..Self::default() };
        }
        if let Some(last) = self.last.as_ref().filter(|last| *last.subject == *subject) {
            return Arc::clone(last);
        }
        let route = match self.routes.get(subject) {
            Some(route) => Arc::clone(route),
            None if !self.recent.is_repeated(subject) => Arc::new(router.route(subject)),
            None => {
                let route = Arc::new(router.route(subject));
                if self.bytes + route.cost_bytes() > REMEMBERED_BYTES_MAX {
                    (self.routes, self.bytes) = (HashMap::new(), 0);
                }
                self.bytes += route.cost_bytes();
                self.routes.insert(subject.into(), Arc::clone(&route));
                route
            }
        };
        self.last = Some(Arc::clone(&route));
        route
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::open_gate;

    fn interest(server: &str, subject: &str, queue: Option<&str>) -> Arc<ServerInterest> {
        let server = BrokerId::new(server).unwrap();
        Arc::new(ServerInterest {
            server,
            subject: subject.into(),
            queue: queue.map(Arc::from),
            members: 1,
            place: ListIndex::default(),
        })
    }

    #[test]
    fn remembered_routes_are_forgotten_when_a_subscriber_comes_or_goes() {
        let (router, mut routes) = (Router::new(open_gate()), RememberedRoutes::default());
        assert!(routes.of("a.b", &router).servers.is_empty());
        let other = interest("other", "a.*", None);
        router.add("a.*", Subscriber::Server(Arc::clone(&other)));
        assert_eq!(routes.of("a.b", &router).servers, std::slice::from_ref(&other.server));
        assert!(Arc::ptr_eq(&routes.of("a.b", &router), &routes.of("a.b", &router)));
        assert!(router.remove_interest(&other) && !router.remove_interest(&other));
        assert!(routes.of("a.b", &router).servers.is_empty());
        assert!(!router.has_subscriber("a.b"));
    }

    #[test]
    fn a_server_gets_a_message_once_and_a_queue_group_has_one_name_whatever_its_members_listen_to() {
        let router = Router::new(open_gate());
        for (subject, queue) in [("a.*", None), ("a.>", None), ("a.*", Some("q")), ("a.b", Some("q")), (">", Some("r"))]
        {
            router.add(subject, Subscriber::Server(interest("other", subject, queue)));
        }
        let route = router.route("a.b");
        assert_eq!(route.servers.len(), 1);
        let queues: Vec<(&str, usize)> = route.queues.iter().map(|q| (&*q.name, q.elsewhere.len())).collect();
        assert_eq!(queues.iter().find(|(name, _)| *name == "q"), Some(&("q", 2)));
        assert_eq!(queues.iter().find(|(name, _)| *name == "r"), Some(&("r", 1)));
    }

    #[test]
    fn memory_for_routes_is_bounded() {
        let router = Router::new(open_gate());
        let most = |subject_bytes: usize| {
            let mut routes = RememberedRoutes::default();
            let remembered = (0..3000).map(|number| {
                for number in [number, number + 1, number] {
                    routes.of(&format!("{number:0subject_bytes$}"), &router);
                }
                routes.routes.len()
            });
            remembered.max().unwrap_or_default()
        };
        assert!((1000..2000).contains(&most(4)));
        assert!((50..100).contains(&most(4000)), "long subjects take more");
        for _ in 0..1000 {
            router.add(">", Subscriber::Server(interest("other", ">", Some("q"))));
        }
        assert!((20..50).contains(&most(4)), "so do those that many listen to");
    }
}
