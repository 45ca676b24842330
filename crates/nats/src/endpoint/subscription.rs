//! One client's subscription to a subject. It counts its deliveries and ends after the number that the client has
//! set.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_auth::Action;
use liftbridge_gate::{Caller, Need};
use liftbridge_subject_tree::ListIndex;
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::Sender;
use crate::endpoint::dismissals::ClientKey;
use crate::endpoint::message::Message;
use crate::endpoint::outbox::{Outbox, Pushed};
use crate::endpoint::permissions::Permissions;

/// The memory of a subscription without its texts and subject tokens: the subscription itself, its entry in the
/// client's table, and its entry in the table of interest that other servers are told.
const OWN_BYTES: usize = 512;
/// The memory of each subject token in the tree of subjects, if no other subscription shares it.
const TOKEN_BYTES: usize = 288;
/// The number of copies of its texts.
const TEXT_COPIES: usize = 3;
/// No limit of deliveries.
const NO_LIMIT: u64 = u64::MAX;

/// A connected client, as publishers see it.
#[derive(Debug)]
pub(crate) struct Client {
    /// Unique during one run of the server.
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) outbox: Outbox,
    /// Set when the client has logged in.
    pub(crate) key: SetOnce<ClientKey>,
    /// Names of subscriptions that ended with their last delivery. The client's session has not taken note of them
    /// yet.
    ended: Mutex<Vec<Box<str>>>,
}

impl Client {
    /// A client that has just connected.
    pub(crate) fn new(id: u64, address: SocketAddr, outbox: Outbox) -> Self {
        Self { id, address, outbox, key: SetOnce::new(), ended: Mutex::default() }
    }

    /// The names of the subscriptions that have ended since the last call. The client may have given a name to a
    /// new subscription since then.
    pub(crate) fn take_ended(&self) -> Vec<Box<str>> {
        std::mem::take(&mut self.ended.lock())
    }
}

/// One client's subscription to a subject.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) subject: Box<str>,
    /// The queue group. One member of a group gets each message.
    pub(crate) queue: Option<Arc<str>>,
    pub(crate) client: Arc<Client>,
    /// Its index among the subscriptions to the same subject.
    pub(crate) place: ListIndex,
    /// The name that the client gave to the subscription.
    sid: Box<str>,
    /// Whether the client understands headers.
    takes_headers: bool,
    permissions: Arc<Permissions>,
    caller: Caller,
    /// Changed only under the lock of the client's outbox.
    delivered: AtomicU64,
    /// The subscription ends after this number of deliveries.
    delivered_max: AtomicU64,
}

impl Subscription {
    /// A subscription without a limit of deliveries.
    pub(crate) fn new(
        client: Arc<Client>,
        subject: &str,
        queue: Option<&str>,
        sid: &str,
        takes_headers: bool,
        sender: &Sender,
    ) -> Self {
        Self {
            subject: subject.into(),
            queue: queue.map(Arc::from),
            client,
            place: ListIndex::default(),
            sid: sid.into(),
            takes_headers,
            permissions: Arc::clone(&sender.permissions),
            caller: sender.caller().clone(),
            delivered: AtomicU64::new(0),
            delivered_max: AtomicU64::new(NO_LIMIT),
        }
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The most memory that this subscription takes.
    pub(crate) fn cost_bytes(&self) -> usize {
        let text = self.sid.len() + self.subject.len() + self.queue.as_ref().map_or(0, |queue| queue.len());
        OWN_BYTES + self.subject.split('.').count() * TOKEN_BYTES + text * TEXT_COPIES
    }

    /// Whether the client may get messages on `subject` now. The subject must match the subscription.
    pub(crate) fn may_hear(&self, subject: &str) -> bool {
        self.permissions.subscribe.allow(subject)
            && self.caller.is_logged_in()
            && self.caller.may(Need::on(Action::SubscribeToSubject, subject))
    }

    /// Delivers a message if the subscription has not ended. After the last delivery the subscription [is
    /// over](Self::is_over), and the caller has to remove it.
    pub(crate) fn deliver(&self, message: &Message<'_>) -> Pushed {
        let count = || {
            let delivered = self.delivered.load(Ordering::Relaxed);
            let is_wanted = delivered < self.delivered_max.load(Ordering::Relaxed);
            if is_wanted {
                self.delivered.store(delivered + 1, Ordering::Relaxed);
            }
            is_wanted
        };
        let write = |into: &mut Vec<u8>| message.write(&self.sid, self.takes_headers, into);
        self.client.outbox.push_if(message.written_bytes_max(&self.sid), count, write)
    }

    /// Ends the subscription after `delivered_max` deliveries, counted from its beginning.
    pub(crate) fn end_after(&self, delivered_max: u64) {
        self.delivered_max.store(delivered_max, Ordering::Relaxed);
    }

    /// Tells the client's session that the last message was delivered.
    pub(crate) fn tell_end(&self) {
        self.client.ended.lock().push(self.sid.clone());
    }

    /// Whether nothing more will be delivered.
    pub(crate) fn is_over(&self) -> bool {
        self.delivered.load(Ordering::Relaxed) >= self.delivered_max.load(Ordering::Relaxed)
    }
}
