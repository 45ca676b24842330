//! Delivers one publisher's messages to all their subscribers.
//!
//! The dispatcher chooses the member of a queue group that gets the next message. It also makes sure that what it
//! puts into a client's outbox is written soon. It never waits.

use std::sync::Arc;

use liftbridge_types::BrokerId;

use crate::endpoint::message::Message;
use crate::endpoint::metrics::Traffic;
use crate::endpoint::neighbours::{Neighbours, Relayed};
use crate::endpoint::outbox::Pushed;
use crate::endpoint::router::{QueueRoute, RememberedRoutes, Route, Router, Subscriber};
use crate::endpoint::subscription::{Client, Subscription};

/// What all dispatchers of an endpoint share.
#[derive(Clone, Debug)]
pub(crate) struct Dispatch {
    pub(crate) router: Arc<Router>,
    /// The endpoints of the cluster's other servers.
    pub(crate) neighbours: Arc<Neighbours>,
    pub(crate) traffic: Arc<Traffic>,
}

/// Delivers one publisher's messages to all their subscribers.
///
/// Invariant: what was put into an outbox is written only after [`Dispatcher::flush`]. The owner of the dispatcher
/// calls it before it waits for anything.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    shared: Dispatch,
    routes: RememberedRoutes,
    /// Clients whose outboxes this dispatcher has promised to flush.
    unflushed: Vec<Arc<Client>>,
    /// A client that is close to the limit at which it is cut off as too slow.
    behind: Option<Arc<Client>>,
    /// State of the random number generator that chooses members of queue groups.
    chance: u64,
    messages_out: u64,
    bytes_out: u64,
}

impl Dispatcher {
    /// A dispatcher for one publisher. Dispatchers with different seeds choose different members of queue groups.
    pub(crate) fn new(shared: Dispatch, seed: u64) -> Self {
        let (routes, unflushed) = (RememberedRoutes::default(), Vec::new());
        Self { shared, routes, unflushed, behind: None, chance: seed, messages_out: 0, bytes_out: 0 }
    }

    /// The subscribers and servers that get the messages on `subject`.
    pub(crate) fn route(&mut self, subject: &str) -> Arc<Route> {
        self.routes.of(subject, &self.shared.router)
    }

    /// Delivers a message along its route, except to the client with the id `except`. Returns whether any
    /// subscriber gets it.
    pub(crate) fn dispatch(&mut self, route: &Route, message: &Message<'_>, except: Option<u64>) -> bool {
        let mut is_delivered = false;
        for subscription in &route.subscriptions {
            is_delivered |= self.deliver(subscription, message, except);
        }
        if route.queues.is_empty() && route.servers.is_empty() {
            return is_delivered;
        }
        let mut relayed: Vec<Relayed<'_>> = route.servers.iter().map(Relayed::to_ungrouped).collect();
        for queue in &route.queues {
            match self.deliver_to_one(&queue.members, message, except) {
                true => is_delivered = true,
                false => self.relay_to_one(queue, &[], &mut relayed),
            }
        }
        is_delivered | self.relay(&relayed, message)
    }

    /// Delivers a message that a client of another server published. All subscribers without a queue group get it
    /// if `to_ungrouped` is set, and one member of each of the named queue groups gets it. Returns the queue groups
    /// of which no member took the message: the members may have left, or may lack the permission to hear it.
    pub(crate) fn dispatch_relayed(
        &mut self,
        message: &Message<'_>,
        to_ungrouped: bool,
        queues: &[String],
    ) -> Vec<String> {
        let route = self.route(message.subject);
        for subscription in route.subscriptions.iter().filter(|_| to_ungrouped) {
            self.deliver(subscription, message, None);
        }
        let mut is_taken = |name: &&String| {
            let queue = route.queues.iter().find(|queue| *queue.name == ***name);
            queue.is_some_and(|queue| self.deliver_to_one(&queue.members, message, None))
        };
        queues.iter().filter(|name| !is_taken(name)).cloned().collect()
    }

    /// Delivers a message to another member of each of these queue groups. The message came back because no member
    /// took it at the servers in `tried`.
    pub(crate) fn dispatch_returned(&mut self, message: &Message<'_>, queues: &[String], tried: &[BrokerId]) {
        let (route, mut relayed) = (self.route(message.subject), Vec::new());
        for queue in route.queues.iter().filter(|queue| queues.iter().any(|name| **name == *queue.name)) {
            if !self.deliver_to_one(&queue.members, message, None) {
                self.relay_to_one(queue, tried, &mut relayed);
            }
        }
        self.relay(&relayed, message);
    }

    /// Sends a message to other servers. Returns whether it is on its way to at least one of them.
    fn relay(&self, relayed: &[Relayed<'_>], message: &Message<'_>) -> bool {
        let mut is_relayed = false;
        for relayed in relayed {
            match self.shared.neighbours.relay(relayed, message) {
                true => is_relayed = true,
                false => self.shared.traffic.dropped.increment(1),
            }
        }
        is_relayed
    }

    /// Delivers a message only to the client with the id `only`, if that client is among the route's subscribers.
    pub(crate) fn answer(&mut self, route: &Route, message: &Message<'_>, only: u64) {
        if let Some(own) = route.subscriptions.iter().find(|subscription| subscription.client.id == only) {
            self.deliver(own, message, None);
        }
    }

    /// Sends a client a protocol line that is not a message.
    pub(crate) fn say(&mut self, client: &Arc<Client>, words: &[u8]) {
        let pushed = client.outbox.push(words);
        self.note(client, pushed);
    }

    /// Has all outboxes written that this dispatcher has filled. Returns a client that is close to being cut off as
    /// too slow, if there is one.
    pub(crate) fn flush(&mut self) -> Option<Arc<Client>> {
        for client in self.unflushed.drain(..) {
            client.outbox.flush();
        }
        self.shared.traffic.went_out(std::mem::take(&mut self.messages_out), std::mem::take(&mut self.bytes_out));
        self.behind.take()
    }

    /// Frees memory that a silent publisher does not need.
    pub(crate) fn rest(&mut self) {
        self.routes = RememberedRoutes::default();
        self.unflushed = Vec::new();
    }

    pub(super) fn deliver(
        &mut self,
        subscription: &Arc<Subscription>,
        message: &Message<'_>,
        except: Option<u64>,
    ) -> bool {
        if except == Some(subscription.client.id) {
            return false;
        }
        let pushed = subscription.deliver(message);
        if subscription.is_over() && self.shared.unsubscribe(subscription) {
            subscription.tell_end();
        }
        let is_delivered = self.note(&subscription.client, pushed);
        if is_delivered {
            self.messages_out += 1;
            self.bytes_out += message.bytes() as u64;
        }
        is_delivered
    }

    /// A random number below `count`. Choosing in turn is not enough: a publisher that also takes its subjects in
    /// turn would reach the same members again and again.
    fn choose(&mut self, count: usize) -> usize {
        // Knuth's linear congruential generator (MMIX), the higher bits of which are good.
        self.chance = self.chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.chance >> 33).ok().and_then(|chance| chance.checked_rem(count)).unwrap_or(0)
    }

    /// Delivers a message to one member of a queue group. Members that are gone are skipped.
    pub(super) fn deliver_to_one(
        &mut self,
        members: &[Arc<Subscription>],
        message: &Message<'_>,
        except: Option<u64>,
    ) -> bool {
        let (before, from) = members.split_at(self.choose(members.len()));
        from.iter().chain(before).any(|member| self.deliver(member, message, except))
    }

    /// Chooses another server for a queue group that has no member here. Servers with more members are chosen more
    /// often.
    fn relay_to_one<'a>(&mut self, queue: &'a QueueRoute, tried: &'a [BrokerId], relayed: &mut Vec<Relayed<'a>>) {
        let untried = || queue.elsewhere.iter().filter(|(server, _)| !tried.contains(server));
        let members: usize = untried().map(|(_, members)| *members as usize).sum();
        let mut turn = self.choose(members);
        let chosen = untried().find(|(_, members)| {
            let is_it = turn < *members as usize;
            turn = turn.saturating_sub(*members as usize);
            is_it
        });
        let Some((server, _)) = chosen else { return };
        match relayed.iter_mut().find(|relayed| relayed.server == server) {
            Some(relayed) => relayed.queues.push(&queue.name),
            None => relayed.push(Relayed::to_queue(server, &queue.name, tried)),
        }
    }

    /// Notes what a push into a client's outbox requires, such as a flush. Returns whether the outbox took it.
    fn note(&mut self, client: &Arc<Client>, pushed: Pushed) -> bool {
        let Pushed::Taken { must_flush, is_behind } = pushed else { return false };
        if must_flush {
            self.unflushed.push(Arc::clone(client));
        }
        if is_behind && self.behind.is_none() {
            self.behind = Some(Arc::clone(client));
        }
        true
    }
}

impl Dispatch {
    /// Adds a client's subscription.
    pub(crate) fn subscribe(&self, subscription: Arc<Subscription>) {
        let (subject, queue) = (&subscription.subject.clone(), subscription.queue.clone());
        self.router.add(subject, Subscriber::Local(subscription));
        self.traffic.subscriptions.increment(1.0);
        self.neighbours.subscriber_added(subject, queue);
    }

    /// Removes a client's subscription. Returns `false` if another task has already removed it.
    pub(crate) fn unsubscribe(&self, subscription: &Arc<Subscription>) -> bool {
        let is_removed = self.router.remove_subscription(subscription);
        if is_removed {
            self.traffic.subscriptions.decrement(1.0);
            self.neighbours.subscriber_removed(&subscription.subject, subscription.queue.clone());
        }
        is_removed
    }
}
