//! The endpoint's subscribers, as streams publish to them. Messages from streams go to NATS clients only and are
//! not stored again.

use bytes::Bytes;
use liftbridge_subject_tree::is_legal;
use parking_lot::Mutex;

use crate::Network;
use crate::endpoint::dispatcher::{Dispatch, Dispatcher};
use crate::endpoint::message::Message;
use crate::words::LINE_BYTES_MAX;

/// The subscribers of this endpoint and of the cluster's other ones.
#[derive(Debug)]
pub(crate) struct Subscribers {
    shared: Dispatch,
    dispatcher: Mutex<Dispatcher>,
}

impl Subscribers {
    /// The subscribers that `shared` knows.
    pub(crate) fn new(shared: Dispatch) -> Self {
        let dispatcher = Mutex::new(Dispatcher::new(shared.clone(), 0));
        Self { shared, dispatcher }
    }
}

impl Network for Subscribers {
    fn has_interest(&self, subject: &str) -> bool {
        self.shared.router.has_subscriber(subject)
    }

    fn publish(&self, subject: &str, payload: Bytes) {
        // A wildcard is allowed here, because a partition on a wildcard subject publishes there. Clients that
        // subscribe to the same wildcard get the message, as with a NATS server.
        if !is_legal(subject) || subject.len() > LINE_BYTES_MAX {
            return;
        }
        let message = Message { subject, reply: None, headers: None, payload: &payload };
        let mut dispatcher = self.dispatcher.lock();
        let route = dispatcher.route(subject);
        dispatcher.dispatch(&route, &message, None);
        // A slow client never makes a stream wait.
        let _ = dispatcher.flush();
    }
}
