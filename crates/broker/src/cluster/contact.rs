//! What this server knows about its contact with the others. `follow/network_watch` keeps it up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// A link gets another number whenever it opens. So a look at it shows an interruption that is over already.
pub(crate) type LinkNumber = u64;

/// This server's contact with the others.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    /// The servers with which messages get through in both directions.
    links: Mutex<BTreeMap<BrokerId, LinkNumber>>,
    opened_count: AtomicU64,
    /// The servers that were fenced a moment ago, or again and again.
    pub(crate) unsteady: Mutex<BTreeSet<BrokerId>>,
    is_lost: watch::Sender<bool>,
    /// Notified when this server gives up a leadership while it has lost its cluster.
    pub(crate) deposed_while_lost: Notify,
}

impl Contact {
    pub(crate) fn on_link(&self, peer: &BrokerId, is_up: bool) {
        let mut links = self.links.lock();
        if is_up {
            links.insert(peer.clone(), self.opened_count.fetch_add(1, Ordering::Relaxed));
        } else {
            links.remove(peer);
        }
    }

    /// `None` unless messages get through in both directions.
    pub(crate) fn link_to(&self, peer: &BrokerId) -> Option<LinkNumber> {
        self.links.lock().get(peer).copied()
    }

    /// Whether this server has lost its cluster, so that its clients should use other servers.
    pub(crate) fn is_lost(&self) -> bool {
        *self.is_lost.borrow()
    }

    /// Returns whether that is news.
    pub(crate) fn set_lost(&self, is_lost: bool) -> bool {
        self.is_lost.send_if_modified(|known| std::mem::replace(known, is_lost) != is_lost)
    }

    pub(crate) async fn until_lost(&self) {
        // This cannot fail, because `self` has the sender.
        let _ = self.is_lost.subscribe().wait_for(|is_lost| *is_lost).await;
    }

    pub(crate) async fn until_found(&self) {
        let _ = self.is_lost.subscribe().wait_for(|is_lost| !is_lost).await;
    }
}
