//! Service `liftbridge.v1.Peer`: passes the messages and calls of other servers to the [`Inbox`], within their
//! deadlines.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use liftbridge_listener::deadline;
use liftbridge_proto::v1;
use liftbridge_proto::v1::peer_server::Peer;
use liftbridge_types::BrokerId;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::forwarded::{Outcomes, take_in};
use crate::greeting::session;
use crate::inbox::Inbox;
use crate::links::Links;
use crate::pairs::Pairs;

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

#[tonic::async_trait]
impl Peer for PeerService {
    type LinkStream = LinkEnds;
    type PublishStream = Outcomes;

    async fn link(&self, request: Request<Streaming<v1::LinkMessage>>) -> Result<Response<LinkEnds>, Status> {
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
                }
                Ok(v1::LinkEnd {})
            };
            stopping.run_until_cancelled(reading).await.unwrap_or_else(|| Err(stopped()))
        };
        Ok(Response::new(stream::once(read).boxed()))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinAnswer>, Status> {
        let from = caller(&request)?;
        within_deadline(request, |request| async move { self.inbox.join(&from, request).await }).await
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Result<Response<v1::HeartbeatAnswer>, Status> {
        let from = caller(&request)?;
        within_deadline(request, |request| async move { self.inbox.heartbeat(&from, &request).await }).await
    }

    async fn propose(&self, request: Request<v1::ProposeRequest>) -> Result<Response<v1::ProposeAnswer>, Status> {
        caller(&request)?;
        within_deadline(request, |request| async move { self.inbox.propose(request).await }).await
    }

    async fn log_end(&self, request: Request<v1::LogEndRequest>) -> Result<Response<v1::LogEndAnswer>, Status> {
        caller(&request)?;
        Ok(Response::new(self.inbox.log_end(&request.into_inner())))
    }

    async fn correct_position(
        &self,
        request: Request<v1::CorrectPositionRequest>,
    ) -> Result<Response<v1::CorrectPositionAnswer>, Status> {
        caller(&request)?;
        within_deadline(request, |request| async move { self.inbox.correct_position(request).await }).await
    }

    async fn set_cursor(
        &self,
        request: Request<v1::ForwardedSetCursor>,
    ) -> Result<Response<v1::SetCursorAnswer>, Status> {
        caller(&request)?;
        within_deadline(request, |request| async move { self.inbox.set_cursor(request).await }).await
    }

    async fn fetch_cursor(
        &self,
        request: Request<v1::ForwardedFetchCursor>,
    ) -> Result<Response<v1::FetchCursorAnswer>, Status> {
        caller(&request)?;
        within_deadline(request, |request| async move { self.inbox.fetch_cursor(request).await }).await
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<v1::FetchAnswer>, Status> {
        caller(&request)?;
        let answering = within_deadline(request, |request| async move { self.inbox.fetch(&request).await });
        self.stopping.run_until_cancelled(answering).await.unwrap_or_else(|| Err(stopped()))
    }

    async fn tell_unread(&self, request: Request<v1::UnreadPartitions>) -> Result<Response<v1::UnreadAnswer>, Status> {
        caller(&request)?;
        self.inbox.on_unread(&request.into_inner());
        Ok(Response::new(v1::UnreadAnswer {}))
    }

    async fn fetch_access_standing(
        &self,
        request: Request<v1::AccessStandingRequest>,
    ) -> Result<Response<v1::AccessStanding>, Status> {
        caller(&request)?;
        let standing = self.inbox.access_standing(request.into_inner().version_min).await;
        Ok(Response::new(standing.ok_or_else(|| Status::unavailable("the server is starting"))?))
    }

    async fn fetch_committed(
        &self,
        request: Request<v1::CommittedRequest>,
    ) -> Result<Response<v1::CommittedAnswer>, Status> {
        caller(&request)?;
        Ok(Response::new(self.inbox.committed(request.into_inner())))
    }

    async fn fetch_group_streams(
        &self,
        request: Request<v1::GroupStreamsRequest>,
    ) -> Result<Response<v1::GroupStreamsAnswer>, Status> {
        caller(&request)?;
        Ok(Response::new(self.inbox.group_streams().await))
    }

    async fn change_kafka_offsets(
        &self,
        request: Request<v1::KafkaOffsetChanges>,
    ) -> Result<Response<v1::KafkaOffsetChangesAnswer>, Status> {
        caller(&request)?;
        Ok(Response::new(self.inbox.change_kafka_offsets(request.into_inner()).await))
    }

    async fn report(&self, request: Request<v1::ReportRequest>) -> Result<Response<v1::ServerReport>, Status> {
        caller(&request)?;
        let report = self.inbox.report(request.into_inner().with_use).await;
        Ok(Response::new(report.ok_or_else(|| Status::unavailable("the server is starting or stopping"))?))
    }

    async fn publish(&self, request: Request<Streaming<v1::ForwardedPublish>>) -> Result<Response<Outcomes>, Status> {
        caller(&request)?;
        let taken_in = take_in(self.inbox.clone(), request.into_inner(), self.stopping.clone());
        Ok(Response::new(taken_in))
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
    F: Future<Output = A>,
{
    let deadline = deadline(&request)?;
    let answering = answer(request.into_inner());
    let answered = match deadline {
        None => Some(answering.await),
        Some(deadline) => tokio::time::timeout_at(deadline, answering).await.ok(),
    };
    answered.map(Response::new).ok_or_else(|| Status::deadline_exceeded("the caller's time is over"))
}

/// The status of a call that the server does not finish because it stops.
pub(crate) fn stopped() -> Status {
    Status::unavailable("server is shutting down")
}
