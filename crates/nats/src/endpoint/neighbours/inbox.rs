//! Handles what the endpoints of other servers send, and knows the interest of each of them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use liftbridge_broker::FrameInbox;
use liftbridge_proto::v1;
use liftbridge_proto::v1::endpoint_frame::Frame;
use liftbridge_subject_tree::{ListIndex, is_legal};
use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tracing::debug;

use crate::endpoint::dispatcher::{Dispatch, Dispatcher};
use crate::endpoint::message::Message;
use crate::endpoint::neighbours::{Interest, frame};
use crate::endpoint::router::{Router, ServerInterest, Subscriber};
use crate::endpoint::terms::CurrentTerms;

/// Handles the frames from the endpoints of other servers.
pub(crate) struct NeighbourInbox {
    shared: Dispatch,
    dispatcher: Mutex<Dispatcher>,
    terms: Arc<CurrentTerms>,
    servers: Mutex<BTreeMap<BrokerId, RemoteInterest>>,
}

/// What one server has sent about its clients.
#[derive(Default)]
struct RemoteInterest {
    /// Counts how often the server has begun to send its whole interest.
    telling: u64,
    /// The interest of the server, each with the value of `telling` when it was last received.
    interest: HashMap<Interest, (Arc<ServerInterest>, u64)>,
}

impl NeighbourInbox {
    /// Delivers messages to the clients of this server, which are connected under these terms.
    pub(crate) fn new(shared: Dispatch, terms: Arc<CurrentTerms>) -> Self {
        let dispatcher = Mutex::new(Dispatcher::new(shared.clone(), 0));
        Self { shared, dispatcher, terms, servers: Mutex::default() }
    }

    /// Notes the address at which another server's endpoint accepts clients; `None` = clients of this server are
    /// not sent there.
    fn on_address(&self, server: &BrokerId, address: Option<&str>) {
        self.terms.change(|terms| terms.info.connect_urls.set(server, address));
    }

    fn on_message(&self, from: &BrokerId, message: &v1::EndpointMessage) {
        let relayed = Message {
            subject: &message.subject,
            reply: message.reply.as_deref(),
            headers: message.headers.as_deref(),
            payload: &message.payload,
        };
        let mut dispatcher = self.dispatcher.lock();
        let untaken = if message.returned {
            let tried = message.tried.iter().filter_map(|id| BrokerId::new(id).ok());
            let tried: Vec<BrokerId> = tried.chain([from.clone()]).collect();
            dispatcher.dispatch_returned(&relayed, &message.queues, &tried);
            Vec::new()
        } else {
            dispatcher.dispatch_relayed(&relayed, message.to_everybody, &message.queues)
        };
        // A slow subscriber here cannot make a client of another server wait.
        let _ = dispatcher.flush();
        drop(dispatcher);
        if !untaken.is_empty() {
            self.shared.neighbours.give_back(from, message, untaken);
        }
    }
}

impl FrameInbox for NeighbourInbox {
    fn on_frame(&self, from: &BrokerId, frame: Bytes) {
        match frame::read(frame) {
            Some(Frame::Message(message)) => self.on_message(from, &message),
            Some(Frame::Interest(told)) => {
                if told.begins {
                    self.on_address(from, told.client_address.as_deref());
                }
                self.servers.lock().entry(from.clone()).or_default().on_interest(from, told, &self.shared.router);
            }
            // Another module handles frames about tunnels.
            Some(Frame::Tunnel(_)) | None => debug!(%from, "another server's endpoint says what makes no sense"),
        }
    }

    fn on_link(&self, peer: &BrokerId, is_up: bool) {
        if !is_up && let Some(heard) = self.servers.lock().remove(peer) {
            for (interest, _) in heard.interest.values() {
                self.shared.router.remove_interest(interest);
            }
        }
        if !is_up {
            self.terms.change(|terms| terms.info.connect_urls.unlink(peer, Instant::now()));
        }
        self.shared.neighbours.on_link(peer, is_up);
    }
}

impl RemoteInterest {
    fn on_interest(&mut self, from: &BrokerId, told: v1::EndpointInterest, router: &Router) {
        self.telling += u64::from(told.begins);
        let telling = self.telling;
        for listeners in told.listeners.into_iter().filter(|listeners| is_legal(&listeners.subject)) {
            let interest =
                Interest { subject: listeners.subject.into(), queue: listeners.queue.map(|name| name.into()) };
            let known = self.interest.get_mut(&interest);
            if let Some((known, heard_in)) = known
                && known.members == listeners.count
            {
                *heard_in = telling;
                continue;
            }
            let former = match listeners.count {
                0 => self.interest.remove(&interest),
                members => {
                    let (server, Interest { subject, queue }) = (from.clone(), interest.clone());
                    let subscriber =
                        Arc::new(ServerInterest { server, subject, queue, members, place: ListIndex::default() });
                    router.add(&subscriber.subject, Subscriber::Server(Arc::clone(&subscriber)));
                    self.interest.insert(interest, (subscriber, telling))
                }
            };
            // Remove the old entry only now, so that the subject is never without one.
            if let Some((former, _)) = former {
                router.remove_interest(&former);
            }
        }
        if told.ends {
            self.interest.retain(|_, (interest, heard_in)| {
                let is_current = *heard_in == telling;
                if !is_current {
                    router.remove_interest(interest);
                }
                is_current
            });
        }
    }
}
