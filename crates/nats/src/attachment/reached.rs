//! Knows for which streams messages on the NATS servers reach the partitions led here. Other tasks wait here for
//! that.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_broker::SubjectSubscribers;
use liftbridge_types::StreamId;
use tokio::sync::watch;

/// Streams whose partitions on this server have subscriptions that the NATS server has confirmed. Clones share
/// their state.
#[derive(Clone, Debug)]
pub(super) struct Reached {
    streams: Arc<watch::Sender<Confirmed>>,
    connected_to: Arc<watch::Sender<ConnectedTo>>,
    subscribers: SubjectSubscribers,
}

#[derive(Debug, Default)]
struct Confirmed {
    streams: BTreeSet<StreamId>,
    has_been_confirmed: bool,
}

/// The server at the other end of the connection for messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ConnectedTo {
    /// There is no connection.
    #[default]
    Nothing,
    /// An endpoint of this cluster. It stores what its clients publish in all partitions, so there are no
    /// subscriptions for partitions.
    OwnEndpoint,
    /// NATS servers outside of the cluster. The leader of each partition subscribes there.
    Outside,
}

impl Reached {
    /// No stream is confirmed yet.
    pub(super) fn new(subscribers: SubjectSubscribers) -> Self {
        Self { streams: Arc::default(), connected_to: Arc::default(), subscribers }
    }

    /// The partitions that are led here.
    pub(super) fn subject_subscribers(&self) -> SubjectSubscribers {
        self.subscribers.clone()
    }

    /// Notes which server the connection for messages goes to from now on.
    pub(super) fn connect_to(&self, connected_to: ConnectedTo) {
        self.connected_to.send_replace(connected_to);
    }

    /// The server at the other end of the connection for messages, with notifications of changes.
    pub(super) fn connected_to(&self) -> watch::Receiver<ConnectedTo> {
        self.connected_to.subscribe()
    }

    /// Whether an endpoint of this cluster stores messages for all partitions.
    pub(super) fn is_by_own_endpoint(&self) -> bool {
        *self.connected_to.borrow() == ConnectedTo::OwnEndpoint
    }

    /// Notes that the subscriptions of these streams are changing, so they are not confirmed any more.
    pub(super) fn doubt(&self, streams: &BTreeSet<StreamId>) {
        self.streams.send_if_modified(|confirmed| {
            confirmed.streams.retain(|stream| !streams.contains(stream));
            false
        });
    }

    /// Notes that the server has confirmed the subscriptions of these streams.
    pub(super) fn confirm(&self, streams: BTreeSet<StreamId>) {
        self.streams.send_modify(|confirmed| {
            confirmed.streams.extend(streams);
            confirmed.has_been_confirmed = true;
        });
    }

    /// Waits until messages reach the partitions of this stream that are led here. This includes waiting until the
    /// server knows the stream.
    pub(super) async fn wait_for(&self, stream: &str) {
        let is_reached = |confirmed: &Confirmed| {
            self.subscribers.stream(stream).is_some_and(|stream| confirmed.streams.contains(&stream))
        };
        // An error means that the attachment has ended.
        let _ = self.streams.subscribe().wait_for(is_reached).await;
    }

    /// Waits until the subscriptions of the first connection are confirmed.
    pub(super) async fn first_round(&self) {
        let _ = self.streams.subscribe().wait_for(|confirmed| confirmed.has_been_confirmed).await;
    }
}
