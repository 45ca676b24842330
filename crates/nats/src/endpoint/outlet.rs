//! Delivers the messages of a JetStream consumer. They go to the subscribers of an inbox, but carry their own subjects.
//! Unlike a publisher, a consumer waits for a slow client.

use std::sync::Arc;

use futures_util::future::select_all;
use liftbridge_gate::Caller;

use crate::endpoint::dispatcher::Dispatcher;
use crate::endpoint::message::Message;
use crate::endpoint::subscription::Subscription;

/// The way from one consumer to the subscribers on this server.
#[derive(Debug)]
pub struct Outlet {
    dispatcher: Dispatcher,
}

/// The subscribers on this server that get the messages for one subject.
#[derive(Debug, Default)]
pub struct Receivers {
    /// Each of these gets every message.
    each: Vec<Arc<Subscription>>,
    /// One member of each of these queue groups does.
    groups: Vec<Vec<Arc<Subscription>>>,
    /// These get a copy, as a subscriber to `>` does. No message is delivered for their sake, or waits for them.
    onlookers: Vec<Arc<Subscription>>,
    /// So does one member of each of these.
    onlooking_groups: Vec<Vec<Arc<Subscription>>>,
}

impl Outlet {
    pub(crate) fn new(dispatcher: Dispatcher) -> Self {
        Self { dispatcher }
    }

    /// The welcome subscribers of the deliver subject of a push consumer. With a `group`, only the members of that
    /// queue group. As in nats-server, a subscription with a wildcard only looks on.
    pub fn of_push(&mut self, subject: &str, group: Option<&str>, is_welcome: impl Fn(&Caller) -> bool) -> Receivers {
        let mut receivers = self.receivers(subject, group, is_welcome);
        if group.is_none() {
            receivers.keep(|subscription| subscription.queue.is_none() && *subscription.subject == *subject);
        }
        receivers
    }

    /// The subscribers of the inbox of a pull. If the client that has pulled is among them, the others only look on.
    pub fn of_pull(&mut self, inbox: &str, puller: &Caller) -> Receivers {
        let mut receivers = self.receivers(inbox, None, |_| true);
        if receivers.each.iter().any(|subscription| subscription.caller().is(puller)) {
            receivers.keep(|subscription| subscription.caller().is(puller));
        }
        receivers
    }

    fn receivers(&mut self, subject: &str, group: Option<&str>, is_welcome: impl Fn(&Caller) -> bool) -> Receivers {
        let route = self.dispatcher.route(subject);
        // A closing connection keeps its subscriptions until its client has read the rest, but takes no message.
        let takes_messages = |it: &Subscription| !it.is_over() && !it.client.outbox.is_closed();
        let welcome = |all: &[Arc<Subscription>]| {
            Vec::from_iter(all.iter().filter(|it| takes_messages(it) && is_welcome(it.caller())).cloned())
        };
        let groups = route.queues.iter().filter(|queue| group.is_none_or(|group| *queue.name == *group));
        Receivers {
            each: if group.is_none() { welcome(&route.subscriptions) } else { Vec::new() },
            groups: groups.map(|queue| welcome(&queue.members)).filter(|members| !members.is_empty()).collect(),
            ..Receivers::default()
        }
    }

    /// Returns whether any of them has got the message. Call [`Self::flush`] before waiting for anything.
    pub fn send(&mut self, to: &Receivers, message: &Message<'_>) -> bool {
        let mut is_delivered = false;
        for subscription in &to.each {
            is_delivered |= self.dispatcher.deliver(subscription, message, None);
        }
        for members in &to.groups {
            is_delivered |= self.dispatcher.deliver_to_one(members, message, None);
        }
        for subscription in to.onlookers.iter().filter(|_| is_delivered) {
            self.dispatcher.deliver(subscription, message, None);
        }
        for members in to.onlooking_groups.iter().filter(|_| is_delivered) {
            self.dispatcher.deliver_to_one(members, message, None);
        }
        is_delivered
    }

    /// Has the messages written to their clients.
    pub fn flush(&mut self) {
        let _ = self.dispatcher.flush();
    }
}

impl Receivers {
    /// Makes the other subscribers and groups onlookers, and leaves out the other members of an addressed group.
    fn keep(&mut self, is_addressed: impl Fn(&Subscription) -> bool) {
        self.onlookers.extend(self.each.extract_if(.., |subscription| !is_addressed(subscription)));
        self.onlooking_groups.extend(self.groups.extract_if(.., |members| !members.iter().any(|it| is_addressed(it))));
        self.groups.iter_mut().for_each(|members| members.retain(|member| is_addressed(member)));
    }

    /// The client of the first one. `None` if there is none.
    pub fn first(&self) -> Option<&Caller> {
        self.each.iter().chain(self.groups.iter().flatten()).next().map(|subscription| subscription.caller())
    }

    /// Waits until they have read most of what they were sent. A slow member of a group is left out instead, unless all
    /// members are slow. Cancel safe.
    pub async fn until_ready(&mut self) {
        for members in &mut self.groups {
            let ready = Vec::from_iter(members.iter().filter(|member| member.client.outbox.is_drained()).cloned());
            if ready.is_empty() {
                let (_, first, _) =
                    select_all(members.iter().map(|it| Box::pin(it.client.outbox.until_drained()))).await;
                *members = vec![Arc::clone(&members[first])];
            } else {
                *members = ready;
            }
        }
        for subscription in &self.each {
            subscription.client.outbox.until_drained().await;
        }
    }
}
