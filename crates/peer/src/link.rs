//! The link to one peer. It lasts for as long as the peer belongs to the cluster, and uses one connection after the
//! other.
//!
//! This module decides when to connect again.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use liftbridge_proto::v1;
use liftbridge_types::BrokerId;
use thiserror::Error;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::{debug, info, warn};

use crate::backoff::delay;
use crate::dial::{DialError, Dialer, LinkAnswers, PeerConnection};
use crate::forward::Forwarder;
use crate::outbox::{Outbox, OutboxBounds};
use crate::pairs::Pairs;

/// After this many failures in a row the log gets a warning. A peer that restarts causes a few failures.
const FAILURES_TO_WARN: u32 = 4;

/// How much may wait on one link. Each partition has its own limit for what a follower has not confirmed; these
/// limits apply to the whole link.
const OUTBOX_BOUNDS: OutboxBounds = OutboxBounds {
    raft_bytes_max: 64 * 1024 * 1024,
    answers_bytes_max: 16 * 1024 * 1024,
    batches_bytes_max: 64 * 1024 * 1024,
    frames_bytes_max: 32 * 1024 * 1024,
};

/// The link to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    peer: BrokerId,
    /// The address of the peer.
    address: watch::Sender<String>,
    /// The messages to send.
    pub(crate) outbox: Arc<Outbox<v1::LinkMessage>>,
    /// The messages of this server's clients for partitions that the peer leads.
    pub(crate) forwarder: Forwarder,
    current: ArcSwapOption<PeerConnection>,
    /// Notified when the peer is up again, because something was heard from it.
    heard: Notify,
    ended: CancellationToken,
}

#[derive(Debug, Error)]
enum LinkError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("refused: {}", .0.message())]
    Refused(Box<Status>),
}

/// Why a link lost its connection.
enum LinkEnd {
    /// The connection broke, or the peer closed it.
    Broken,
    /// The peer has a new address.
    Moved,
    /// The link was ended.
    Ended,
}

impl Link {
    /// A link to the peer at this address. It lasts until `ended`, and connects only when it runs.
    pub(crate) fn new(peer: BrokerId, address: String, ended: CancellationToken) -> Self {
        Self {
            peer,
            address: watch::Sender::new(address),
            outbox: Arc::new(Outbox::new(OUTBOX_BOUNDS)),
            forwarder: Forwarder::new(),
            current: ArcSwapOption::empty(),
            heard: Notify::new(),
            ended,
        }
    }

    /// Sets a new address for the peer.
    pub(crate) fn move_to(&self, address: &str) {
        self.address.send_if_modified(|current| {
            let moves = current != address;
            if moves {
                *current = address.to_owned();
            }
            moves
        });
    }

    /// Connects again without further delay, because something was heard from the peer.
    pub(crate) fn heard(&self) {
        self.heard.notify_one();
    }

    /// Ends the link.
    pub(crate) fn end(&self) {
        self.ended.cancel();
    }

    /// The connection for calls to the peer; `None` while there is none.
    pub(crate) fn connection(&self) -> Option<Arc<PeerConnection>> {
        self.current.load_full()
    }

    /// Keeps the peer connected until the link is ended.
    pub(crate) async fn run(self: Arc<Self>, dialer: Dialer, pairs: Arc<Pairs>) {
        let mut failures = 0;
        let mut addresses = self.address.subscribe();
        loop {
            let address = addresses.borrow_and_update().clone();
            let connected = tokio::select! {
                () = self.ended.cancelled() => return,
                connected = self.connect(&dialer, &address) => connected,
            };
            match connected {
                Ok((connection, link)) => {
                    failures = 0;
                    info!(peer = %self.peer, address, "connected to a peer");
                    match self.serve(&mut addresses, &pairs, connection, link).await {
                        LinkEnd::Ended => return,
                        LinkEnd::Moved => continue,
                        LinkEnd::Broken => info!(peer = %self.peer, address, "connection to a peer is gone"),
                    }
                }
                Err(error) => self.say(&error, &address, failures),
            }
            failures += 1;
            tokio::select! {
                () = self.ended.cancelled() => return,
                () = tokio::time::sleep(delay(failures, rand::random())) => {}
                () = self.heard.notified() => {}
                // The sender exists for as long as the link.
                _ = addresses.changed() => {}
            }
        }
    }

    async fn connect(&self, dialer: &Dialer, address: &str) -> Result<(PeerConnection, LinkAnswers), LinkError> {
        let connection = dialer.dial(address, Some(&self.peer)).await?;
        let link = connection.open_link(self.outbox.connect()).await;
        let link = link.map_err(|status| LinkError::Refused(Box::new(status)))?;
        Ok((connection, link))
    }

    /// Serves the link until its connection ends. Messages that still wait to be sent are then dropped.
    async fn serve(
        &self,
        addresses: &mut watch::Receiver<String>,
        pairs: &Pairs,
        connection: PeerConnection,
        mut link: LinkAnswers,
    ) -> LinkEnd {
        let (broken, client) = (connection.ended.clone(), connection.client.clone());
        self.current.store(Some(Arc::new(connection)));
        pairs.outgoing_begins(&self.peer);
        let end = tokio::select! {
            () = self.ended.cancelled() => LinkEnd::Ended,
            _ = addresses.changed() => LinkEnd::Moved,
            () = broken.cancelled() => LinkEnd::Broken,
            () = self.forwarder.run(client) => LinkEnd::Broken,
            () = link.end() => LinkEnd::Broken,
        };
        self.current.store(None);
        self.outbox.disconnect();
        pairs.outgoing_ends(&self.peer);
        end
    }

    fn say(&self, error: &LinkError, address: &str, failures: u32) {
        let is_news = failures + 1 == FAILURES_TO_WARN;
        match is_news {
            true => warn!(peer = %self.peer, address, %error, "cannot connect to a peer; trying on"),
            false => debug!(peer = %self.peer, address, %error, failures, "cannot connect to a peer"),
        }
    }
}
