//! Connections to NATS servers that attached servers of the cluster make for the other ones.
//!
//! A partition gets messages from outside NATS servers through a subscription of its leader. A leader that is not
//! attached to these NATS servers subscribes through a tunnel: an attached server opens a connection for it and
//! passes the bytes on. So the same rule holds for every leader, and each partition gets a message once, whichever
//! servers are attached.
//!
//! This module knows which servers offer connections, and which tunnels are open. It passes the bytes on without
//! parsing them.

mod frame;
mod inbound;
mod tunnel_end;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use liftbridge_broker::{FrameInbox, PeerFrames};
use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use crate::dropped::{Dropped, dropped};
use frame::Step;
use inbound::Inbound;
pub(crate) use tunnel_end::TunnelEnd;

/// The most connections that other servers may have through this one.
const CONNECTIONS_MAX: usize = 1024;

/// A tunnel: the server at its other end, and the number that the asking server gave to the connection.
type TunnelId = (BrokerId, u64);

/// Publishes a payload on a subject at the NATS servers. Never waits.
type Publish = Box<dyn Fn(&str, Bytes) + Send + Sync>;

/// The tunnels of one server. Create them before its broker starts, because links to other servers come up from
/// then on.
pub struct Tunnels {
    frames: Arc<dyn PeerFrames>,
    /// Receives the frames that are not about tunnels.
    endpoint: OnceLock<Arc<dyn FrameInbox>>,
    /// The linked servers, and whether each of them knows that this server offers connections.
    linked: Mutex<BTreeMap<BrokerId, bool>>,
    link_came: Notify,
    /// Servers that offer connections.
    offering: watch::Sender<BTreeSet<BrokerId>>,
    open: Mutex<HashMap<TunnelId, Inbound>>,
    /// The number of the latest connection that this server has asked for. It begins at a random number, so that a
    /// restart does not repeat numbers. An attached server may still be making a connection that was asked for before
    /// the restart. When it closes that one, the number must not be that of a new connection.
    latest: AtomicU64,
    requests: mpsc::Sender<TunnelEnd>,
    /// Taken by the attachment, which makes the connections.
    requested: Mutex<Option<mpsc::Receiver<TunnelEnd>>>,
    /// Publishes messages of other servers at the NATS servers. Set by the attachment.
    publish_outside: OnceLock<Publish>,
}

impl Tunnels {
    /// Tunnels over the links to other servers.
    pub fn over(frames: Arc<dyn PeerFrames>) -> Arc<Self> {
        let (requests, requested) = mpsc::channel(CONNECTIONS_MAX);
        let tunnels = Arc::new(Self {
            frames: Arc::clone(&frames),
            endpoint: OnceLock::new(),
            linked: Mutex::default(),
            link_came: Notify::new(),
            offering: watch::Sender::default(),
            open: Mutex::default(),
            latest: AtomicU64::new(RandomState::new().hash_one(())),
            requests,
            requested: Mutex::new(Some(requested)),
            publish_outside: OnceLock::new(),
        });
        frames.open(Arc::new(Inbox(Arc::clone(&tunnels))));
        tunnels
    }

    /// The connections that other servers ask this one for; `None` when called a second time. `publish` publishes
    /// the messages of those servers.
    pub(crate) fn requests(
        &self,
        publish: impl Fn(&str, Bytes) + Send + Sync + 'static,
    ) -> Option<mpsc::Receiver<TunnelEnd>> {
        let requested = self.requested.lock().take()?;
        self.publish_outside.get_or_init(|| Box::new(publish));
        Some(requested)
    }

    /// Tells the linked servers whether this one offers connections. Returns `false` if some of them have to be
    /// told again.
    pub(crate) fn offer(&self, is_offered: bool) -> bool {
        let mut linked = self.linked.lock();
        for (server, knows) in linked.iter_mut().filter(|(_, knows)| **knows != is_offered) {
            if self.frames.send(server, frame::write(0, Step::Offer(is_offered))) {
                *knows = is_offered;
            }
        }
        linked.values().all(|knows| *knows == is_offered)
    }

    /// Waits until another server is linked.
    pub(crate) async fn linked(&self) {
        self.link_came.notified().await;
    }

    /// Waits for a server that offers connections. Servers are taken in turn by their ids, beginning after
    /// `former`.
    pub(crate) async fn offered(&self, former: Option<&BrokerId>) -> BrokerId {
        let mut changes = self.offering.subscribe();
        loop {
            if let Some(next) = next_behind(former, &changes.borrow_and_update()) {
                return next;
            }
            // This cannot fail: the tunnels are borrowed, so they are not dropped meanwhile.
            let _ = changes.changed().await;
        }
    }

    /// Asks another server for a connection.
    pub(crate) fn connect(self: &Arc<Self>, through: &BrokerId) -> TunnelEnd {
        let id = (through.clone(), self.latest.fetch_add(1, Ordering::Relaxed).wrapping_add(1));
        let end = self.begin(id);
        end.say(Step::Open);
        end
    }

    /// Asks an attached server to publish a message. Returns whether the request is on its way.
    pub(crate) fn publish(&self, subject: &str, payload: Bytes) -> bool {
        let Some(attached) = self.offering.borrow().first().cloned() else { return false };
        let step = Step::Publish { subject: subject.to_owned(), payload };
        self.frames.send(&attached, frame::write(0, step))
    }

    fn begin(self: &Arc<Self>, id: TunnelId) -> TunnelEnd {
        let (inbound, received) = Inbound::new();
        self.open.lock().insert(id.clone(), inbound);
        TunnelEnd::new(Arc::clone(self), id, received)
    }

    fn on_step(self: &Arc<Self>, from: &BrokerId, connection: u64, step: Step) {
        let id = (from.clone(), connection);
        match step {
            Step::Offer(is_offered) => {
                self.offering.send_if_modified(|offering| match is_offered {
                    true => offering.insert(from.clone()),
                    false => offering.remove(from),
                });
            }
            Step::Open if self.open.lock().len() >= CONNECTIONS_MAX => self.refuse(&id),
            // If the queue is full, the tunnel's end is dropped, which closes the tunnel.
            Step::Open => drop(self.requests.try_send(self.begin(id))),
            Step::Data(data) => self.on_data(&id, data),
            Step::Close => drop(self.open.lock().remove(&id)),
            Step::Publish { subject, payload } => match self.publish_outside.get() {
                Some(publish) => publish(&subject, payload),
                None => dropped(Dropped::Disconnected).increment(1),
            },
        }
    }

    fn on_data(&self, id: &TunnelId, data: Bytes) {
        let is_taken = self.open.lock().get(id).map(|inbound| inbound.push(data));
        match is_taken {
            Some(true) => return,
            Some(false) => {
                // These bytes are lost, so the connection is of no more use.
                self.open.lock().remove(id);
                let (server, bytes_max) = (&id.0, inbound::BYTES_MAX);
                tracing::warn!(%server, bytes_max, "a NATS connection through another server is closed: too many bytes of it wait here");
            }
            None => {}
        }
        self.refuse(id);
    }

    /// Tells the other end that a connection has ended.
    fn refuse(&self, (server, connection): &TunnelId) {
        // If this frame is lost, the other end gets the same answer when it sends more data.
        let _ = self.frames.send(server, frame::write(*connection, Step::Close));
    }

    fn on_link(&self, peer: &BrokerId, is_up: bool) {
        if is_up {
            self.linked.lock().insert(peer.clone(), false);
            return self.link_came.notify_one();
        }
        self.linked.lock().remove(peer);
        self.open.lock().retain(|(server, _), _| server != peer);
        self.offering.send_if_modified(|offering| offering.remove(peer));
    }
}

/// The first server after `former` in the order of their ids, or else the first of all.
fn next_behind(former: Option<&BrokerId>, servers: &BTreeSet<BrokerId>) -> Option<BrokerId> {
    let next = servers.iter().find(|server| former.is_none_or(|former| *server > former));
    next.or(servers.first()).cloned()
}

/// The endpoint sends its frames over the same links.
impl PeerFrames for Tunnels {
    fn open(&self, inbox: Arc<dyn FrameInbox>) {
        self.endpoint.get_or_init(|| inbox);
    }

    fn send(&self, to: &BrokerId, frame: Bytes) -> bool {
        self.frames.send(to, frame)
    }
}

/// Receives the frames of other servers.
struct Inbox(Arc<Tunnels>);

impl FrameInbox for Inbox {
    fn on_frame(&self, from: &BrokerId, frame: Bytes) {
        if frame::is_about_tunnels(&frame) {
            match frame::read(frame) {
                Some((connection, step)) => self.0.on_step(from, connection, step),
                None => tracing::debug!(%from, "another server says of tunnels what makes no sense"),
            }
        } else if let Some(endpoint) = self.0.endpoint.get() {
            endpoint.on_frame(from, frame);
        }
    }

    fn on_link(&self, peer: &BrokerId, is_up: bool) {
        self.0.on_link(peer, is_up);
        if let Some(endpoint) = self.0.endpoint.get() {
            endpoint.on_link(peer, is_up);
        }
    }
}

impl fmt::Debug for Tunnels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tunnels").field("offering", &*self.offering.borrow()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
