//! Forwards the messages of this server's clients to the leader of their partition.
//!
//! Each message gets exactly one answer, even when the connection breaks. The broker chooses the server.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_broker::{Publish, PublishError, PublishReply};
use liftbridge_proto::v1;
use liftbridge_proto::v1::peer_client::PeerClient;
use parking_lot::Mutex;
use tonic::{Status, Streaming};

use crate::convert::{self, Routes};
use crate::dial::Requests;
use crate::outbox::{Outbox, OutboxBounds, Priority};

/// All forwarded messages use one queue. It has no limit of its own: the broker's admission limits the messages that
/// wait for an answer, and these are among them. Those for a replaced leader leave the admission, but it gets no more.
const BOUNDS: OutboxBounds =
    OutboxBounds { raft_bytes_max: 0, answers_bytes_max: 0, batches_bytes_max: usize::MAX, frames_bytes_max: 0 };

/// The messages that are being forwarded to one server.
///
/// Invariant: a reply is in `pending` from before its message can be sent until the message is answered.
#[derive(Debug)]
pub(crate) struct Forwarder {
    outbox: Arc<Outbox<v1::ForwardedPublish>>,
    pending: Mutex<HashMap<u64, PublishReply>>,
    latest: AtomicU64,
}

impl Forwarder {
    /// Starts without messages, and accepts none before there is a connection.
    pub(crate) fn new() -> Self {
        Self { outbox: Arc::new(Outbox::new(BOUNDS)), pending: Mutex::default(), latest: AtomicU64::new(0) }
    }

    /// Sends a message, or refuses it if there is no connection. Never waits.
    pub(crate) fn publish(&self, request: Publish, reply: PublishReply) {
        let bytes = request.payload_bytes();
        let number = self.latest.fetch_add(1, Ordering::Relaxed);
        self.pending.lock().insert(number, reply);
        if self.outbox.push(Priority::Batches, convert::forwarded(request, number), bytes).is_err() {
            self.answer(number, Err(PublishError::NotLeader));
        }
    }

    /// Sends messages on this connection and receives the answers, until the connection ends. [`Ending`] answers the
    /// messages that are left.
    pub(crate) async fn run(&self, mut client: PeerClient<Requests>) {
        // If this future is dropped at any await, `_ending` still answers the messages that are left.
        let _ending = Ending(self);
        let Ok(answers) = client.publish(self.outbox.connect()).await else { return };
        // The connection reports why no more answers come.
        let _ = self.take_answers(answers.into_inner()).await;
    }

    async fn take_answers(&self, mut answers: Streaming<v1::ForwardedOutcome>) -> Result<(), Status> {
        let mut routes = Routes::default();
        while let Some(answer) = answers.message().await? {
            self.answer(answer.correlation, routes.outcome(answer.outcome));
        }
        Ok(())
    }

    fn answer(&self, number: u64, outcome: liftbridge_broker::PublishOutcome) {
        let reply = self.pending.lock().remove(&number);
        if let Some(reply) = reply {
            reply.answer(outcome);
        }
    }
}

/// The end of a connection. Messages that were still waiting to be sent were not stored, and the broker sends them to
/// the next leader. The peer may have stored the others.
struct Ending<'a>(&'a Forwarder);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        let unsent = self.0.outbox.disconnect();
        // Take them out of `pending` first: a publisher that gets its answer may publish here at once.
        let mut pending = std::mem::take(&mut *self.0.pending.lock());
        let unsent: Vec<_> = unsent.iter().filter_map(|message| pending.remove(&message.correlation)).collect();
        pending.into_values().for_each(|reply| reply.answer(Err(PublishError::LeaderLost)));
        unsent.into_iter().for_each(|reply| reply.answer(Err(PublishError::NotLeader)));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread;
    use std::time::Duration;

    use futures_util::{FutureExt as _, StreamExt as _};

    use super::*;

    fn message() -> Publish {
        convert::publish(v1::ForwardedPublish::default())
    }

    /// When the broker gets the outcome of messages, it hands over the next ones at once.
    #[test]
    fn a_caller_that_hears_that_a_connection_ended_may_publish_at_once() {
        let (told, heard) = channel();
        // Run this in its own thread, because a deadlock would never end.
        thread::spawn(move || {
            let forwarder = Arc::new(Forwarder::new());
            let mut taking = forwarder.outbox.connect();
            let next = Arc::clone(&forwarder);
            let reply = PublishReply::calling(move |first| {
                let reply = PublishReply::calling(move |second| told.send([first.err(), second.err()]).unwrap());
                next.publish(message(), reply);
            });
            forwarder.publish(message(), reply);
            assert!(taking.next().now_or_never().flatten().is_some());
            drop(Ending(&forwarder));
        });
        let outcomes = heard.recv_timeout(Duration::from_secs(10)).expect("both are answered");
        assert_eq!(outcomes, [Some(PublishError::LeaderLost), Some(PublishError::NotLeader)]);
    }

    #[test]
    fn a_message_that_was_not_sent_when_the_connection_ended_is_certainly_not_stored() {
        for ends_first in [false, true] {
            let forwarder = Forwarder::new();
            let mut taking = forwarder.outbox.connect();
            let [sent, unsent] = [(); 2].map(|()| {
                let (reply, outcome) = PublishReply::one();
                forwarder.publish(message(), reply);
                outcome
            });
            assert!(taking.next().now_or_never().flatten().is_some());
            if ends_first {
                // The task of the connection may end first.
                drop(taking);
            }
            drop(Ending(&forwarder));
            let outcomes = [sent, unsent].map(|mut outcome| outcome.try_recv().unwrap().unwrap_err());
            assert_eq!(outcomes, [PublishError::LeaderLost, PublishError::NotLeader]);
        }
    }
}
