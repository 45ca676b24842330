//! Streams that belong to the servers, such as `__activity`: how they are created, awaited and written.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{Command, CreateStream, Part, ProposeError, Rejection, Stream};
use liftbridge_partition::{Publish, PublishError, PublishOutcome, PublishReply};
use liftbridge_types::{AckPolicy, Message, PartitionId, Subject};
use tokio::time::Instant;

use crate::broker::OwnStreamCalls;
use crate::node::Node;

/// The subject of a stream that belongs to the servers, `NAMESPACE.KIND`. `None` if the namespace cannot be part of
/// a subject.
pub(crate) fn own_subject(namespace: &str, kind: &str) -> Option<Subject> {
    let subject = Subject::new(&format!("{namespace}.{kind}"));
    if subject.is_err() {
        tracing::error!(namespace, kind, "a stream is not made: the namespace cannot be part of a subject");
    }
    subject.ok()
}

/// Creates a stream, unless it exists.
pub(crate) async fn make_own_stream(node: &Node, stream: CreateStream) -> Result<(), ProposeError> {
    if node.member.metadata.state().streams().get(stream.name.as_str()).is_some() {
        return Ok(());
    }
    match node.member.agreement.reach(Command::CreateStream(stream)).await {
        Ok(()) | Err(ProposeError::Rejected(Rejection::StreamExists)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Waits until a stream exists, for `timeout` at most. Waits only if this server has to create it, because it is
/// the controller or alone. The server is reported as ready after this, and its clients may need the stream.
pub(crate) async fn wait_for_own_stream(node: &Node, is_there: impl Fn(&Node) -> bool, timeout: Duration) {
    let end = Instant::now() + timeout;
    let makes_it =
        || node.member.raft_status.borrow().part == Part::Controller || node.member.raft_status.borrow().alone;
    let mut done = node.member.agreement.carried_out();
    while makes_it() && !is_there(node) {
        match tokio::time::timeout_at(end, node.member.agreement.carried_out_after(done)).await {
            Ok(Some(further)) => done = further,
            Ok(None) | Err(_) => return,
        }
    }
}

/// Why a table of the servers cannot be used.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NoTable {
    /// A user's stream has its name.
    Taken,
    /// The cluster cannot create it now, or another server has and this one has not heard of that yet.
    NotYet,
}

impl OwnStreamCalls<'_> {
    /// The stream of a table. Creates it when it is first needed.
    pub(crate) async fn make_table(self, definition: CreateStream) -> Result<Arc<Stream>, NoTable> {
        let name = definition.name.clone();
        let made = make_own_stream(self.node, definition).await;
        made.inspect_err(|error| tracing::debug!(%error, "`{name}` was not created")).map_err(|_| NoTable::NotYet)?;
        let stream = self.broker.agreed(name.as_str()).ok_or(NoTable::NotYet)?;
        self.broker.is_servers_stream(name.as_str()).then_some(stream).ok_or(NoTable::Taken)
    }

    /// Publishes a message to a stream of the servers, whichever broker leads it, and waits for the
    /// acknowledgement.
    pub(crate) async fn publish_own(
        self,
        stream: &str,
        partition: PartitionId,
        message: Message,
        ack_policy: AckPolicy,
    ) -> PublishOutcome {
        let (reply, outcome) = PublishReply::one();
        let request = Publish::new(Arc::from(stream), partition.to_wire(), message, ack_policy);
        self.broker.publishing().publish(Authorized::internal(request), reply).await;
        outcome.await.unwrap_or(Err(PublishError::Closed))
    }
}
