//! The endpoint's subscribers, as streams publish to them. Messages from streams go to NATS clients only and are
//! not stored again.

use bytes::Bytes;
use liftbridge_subject_tree::is_legal;
use parking_lot::Mutex;

use crate::Network;
use crate::endpoint::dispatcher::{Dispatch, Dispatcher};
use crate::endpoint::message::Message;
use crate::endpoint::outlet::Outlet;
use crate::words::LINE_BYTES_MAX;

/// The subscribers of this endpoint and of the cluster's other ones.
#[derive(Debug)]
pub struct Subscribers {
    shared: Dispatch,
    dispatcher: Mutex<Dispatcher>,
}

impl Subscribers {
    /// The subscribers that `shared` knows.
    pub(crate) fn new(shared: Dispatch) -> Self {
        let dispatcher = Mutex::new(Dispatcher::new(shared.clone(), 0));
        Self { shared, dispatcher }
    }

    /// Sends a message to the subscribers of its subject, on any server. Never waits.
    pub fn send(&self, message: &Message<'_>) {
        // A wildcard is allowed here, because a partition on a wildcard subject publishes there. Clients that
        // subscribe to the same wildcard get the message, as with a NATS server.
        if !is_legal(message.subject) || message.subject.len() > LINE_BYTES_MAX {
            return;
        }
        let mut dispatcher = self.dispatcher.lock();
        let route = dispatcher.route(message.subject);
        dispatcher.dispatch(&route, message, None);
        // A slow client never makes a stream wait.
        let _ = dispatcher.flush();
    }

    /// A way to the subscribers on this server, for one consumer.
    pub fn outlet(&self, seed: u64) -> Outlet {
        Outlet::new(Dispatcher::new(self.shared.clone(), seed))
    }

    /// Changes whenever a subscription begins or ends on this server.
    pub fn version(&self) -> u64 {
        self.shared.router.version()
    }

    /// Returns when [`Self::version`] is another one already, or when the next subscription begins.
    pub async fn until_changed_since(&self, version: u64) {
        let changed = self.shared.router.changed.notified();
        if self.version() == version {
            changed.await;
        }
    }
}

impl Network for Subscribers {
    fn has_interest(&self, subject: &str) -> bool {
        self.shared.router.has_subscriber(subject)
    }

    fn publish(&self, subject: &str, payload: Bytes) {
        self.send(&Message { subject, reply: None, headers: None, payload: &payload });
    }

    fn tell_no_responders(&self, inbox: &str) {
        self.send(&Message::no_responders(inbox));
    }
}
