//! Service `liftbridge.v1.Peer`: passes the messages and calls of other servers to the [`Inbox`], within their
//! deadlines.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use liftbridge_broker::calls::{
    AskAccessStatus, AskCommitted, AskExtent, AskGroupStreams, AskReport, ForCoordinator, ForLeader, Prepare, Propose,
    WriteMarkers,
};
use liftbridge_broker::{FetchCursor, Heartbeat, KafkaOffsetChanges, PositionCorrection, SetCursor, UnreadPartitions};
use liftbridge_listener::deadline;
use liftbridge_proto::v1;
use liftbridge_proto::v1::peer_server::Peer;
use liftbridge_transactions::{AskOutcome, ChangeName, EndTransaction, JoinTransaction, ListNames, OpenName};
use liftbridge_types::BrokerId;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::forwarded::{Outcomes, take_in};
use crate::greeting::session;
use crate::inbox::Inbox;
use crate::links::Links;
use crate::pairs::Pairs;
use crate::wire_calls::{WireCall, rpcs};

/// Answers other servers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PeerService {
    pub(crate) inbox: Inbox,
    pub(crate) pairs: Arc<Pairs>,
    pub(crate) links: Arc<Links>,
    /// Cancelled when the server starts to stop. Ends calls that would otherwise never end.
    pub(crate) stopping: CancellationToken,
}

/// The answer to a link's call. It has only the end.
type LinkEnds = Pin<Box<dyn Stream<Item = Result<v1::LinkEnd, Status>> + Send>>;

macro_rules! service {
    ($($name:ident $rpc:ident: $call:ty;)*) => {
        #[tonic::async_trait]
        impl Peer for PeerService {
            type LinkStream = LinkEnds;
            type PublishStream = Outcomes;

            async fn link(&self, request: Request<Streaming<v1::LinkMessage>>) -> Result<Response<LinkEnds>, Status> {
                self.read_link(request)
            }

            async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinAnswer>, Status> {
                let from = caller(&request)?;
                within_deadline(request, |request| async move { Ok(self.inbox.join(&from, request).await) }).await
            }

            async fn publish(
                &self,
                request: Request<Streaming<v1::ForwardedPublish>>,
            ) -> Result<Response<Outcomes>, Status> {
                caller(&request)?;
                Ok(Response::new(take_in(self.inbox.clone(), request.into_inner(), self.stopping.clone())))
            }

            $(async fn $rpc(
                &self,
                request: Request<<$call as WireCall>::Request>,
            ) -> Result<Response<<$call as WireCall>::Response>, Status> {
                self.answer::<$call>(request).await
            })*
        }
    };
}
rpcs!(service);

impl PeerService {
    fn read_link(&self, request: Request<Streaming<v1::LinkMessage>>) -> Result<Response<LinkEnds>, Status> {
        let from = caller(&request)?;
        let incoming = Incoming::begin(&self.pairs, from);
        // The peer is up again, so this server can connect to it, too.
        self.links.heard(&incoming.from);
        let inbox = self.inbox.clone();
        let mut messages = request.into_inner();
        let stopping = self.stopping.clone();
        let read = async move {
            let reading = async {
                while let Some(message) = messages.message().await? {
                    inbox.on_message(&incoming.from, message);
                    // After a restart the buffer has messages of all partitions, and heartbeats need this thread too.
                    tokio::task::consume_budget().await;
                }
                Ok(v1::LinkEnd {})
            };
            stopping.run_until_cancelled(reading).await.unwrap_or_else(|| Err(stopped()))
        };
        Ok(Response::new(stream::once(read).boxed()))
    }

    async fn answer<C: WireCall>(&self, request: Request<C::Request>) -> Result<Response<C::Response>, Status> {
        let from = caller(&request)?;
        let answering = within_deadline(request, |wire| async move {
            let answer = match C::from_wire(&from, wire) {
                Ok(call) => {
                    let answer = self.inbox.answer(call).await.or_else(|| C::not_done(None));
                    answer.ok_or_else(|| Status::unavailable("the server is starting or stopping"))
                }
                Err(malformed) => C::not_done(Some(malformed)).ok_or(Status::invalid_argument(malformed.to_string())),
            };
            answer.map(C::wire_answer)
        });
        match C::IS_LONG {
            true => self.stopping.run_until_cancelled(answering).await.unwrap_or_else(|| Err(stopped())),
            false => answering.await,
        }
    }
}

impl fmt::Debug for PeerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerService").finish_non_exhaustive()
    }
}

/// The connection from a peer, while this server reads from it.
struct Incoming {
    pairs: Arc<Pairs>,
    from: BrokerId,
}

impl Incoming {
    fn begin(pairs: &Arc<Pairs>, from: BrokerId) -> Self {
        pairs.incoming_begins(&from);
        Self { pairs: Arc::clone(pairs), from }
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.pairs.incoming_ends(&self.from);
    }
}

/// The id of the server that sent a call. The connection only accepts calls from known servers.
fn caller<T>(request: &Request<T>) -> Result<BrokerId, Status> {
    let caller = session(request)?.caller().cloned();
    caller.ok_or_else(|| Status::unauthenticated("a greeting comes first"))
}

/// Answers within the caller's deadline. At the deadline the call's future is dropped.
async fn within_deadline<T, A, F>(request: Request<T>, answer: impl FnOnce(T) -> F) -> Result<Response<A>, Status>
where
    F: Future<Output = Result<A, Status>>,
{
    let deadline = deadline(request.metadata())?;
    let answering = answer(request.into_inner());
    let answered = match deadline {
        None => Some(answering.await),
        Some(deadline) => tokio::time::timeout_at(deadline, answering).await.ok(),
    };
    answered.ok_or_else(|| Status::deadline_exceeded("the caller's time is over"))?.map(Response::new)
}

/// The status of a call that the server does not finish because it stops.
pub(crate) fn stopped() -> Status {
    Status::unavailable("server is shutting down")
}
