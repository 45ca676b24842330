//! The access check for all requests, and the measurement of their duration.
//!
//! This module defines the action and the resource of each request. A request reaches the broker only after the gate
//! has admitted it.

use std::future::Future;

use liftbridge_auth::{Action, Authorized, Authorizer, Denied, Identity};
use liftbridge_broker::{
    AlterStream, AppendBatches, ChangeKeys, CreateStream, DeleteStream, ElectLeader, Fetch, FetchAssignments,
    FetchCursor, JoinGroup, LeaveGroup, MoveReplicas, PauseStream, PreferLeader, Publish, PublishToSubject,
    RemoveMember, ReportCoordinator, SetCursor, SetStreamReadonly, Subscribe, TrimPartition,
};
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::metrics;

/// The resource that means the whole cluster in access policies.
pub(crate) const EVERYTHING: &str = "*";

/// A request that access policies cover.
pub(crate) trait Governed {
    /// The action of the request.
    const ACTION: Action;

    /// The resource that the request acts on.
    fn resource(&self) -> &str;
}

macro_rules! governed {
    ($($request:ident: $action:ident on $resource:expr;)*) => {$(
        impl Governed for $request {
            const ACTION: Action = Action::$action;

            fn resource(&self) -> &str {
                let resource: fn(&Self) -> &str = $resource;
                resource(self)
            }
        }
    )*};
}

governed! {
    CreateStream: CreateStream on |request| request.name.as_str();
    DeleteStream: DeleteStream on |request| &request.name;
    AlterStream: AlterStream on |request| &request.name;
    TrimPartition: TrimPartition on |request| &request.stream;
    PreferLeader: PreferLeader on |request| &request.stream;
    MoveReplicas: MoveReplicas on |request| request.stream().unwrap_or(EVERYTHING);
    ElectLeader: ElectLeader on |request| &request.stream;
    PauseStream: PauseStream on |request| &request.name;
    SetStreamReadonly: SetStreamReadonly on |request| &request.name;
    Publish: Publish on |request| &request.stream;
    AppendBatches: Publish on |request| &request.stream;
    PublishToSubject: PublishToSubject on |request| &request.subject;
    Subscribe: Subscribe on |request| &request.stream;
    Fetch: Subscribe on |request| request.stream.as_str();
    RemoveMember: RemoveMember on |_request| EVERYTHING;
    ChangeKeys: MasterKeys on |_request| EVERYTHING;
    SetCursor: SetCursor on |request| &request.name.stream;
    FetchCursor: FetchCursor on |request| &request.name.stream;
    JoinGroup: JoinConsumerGroup on |request| request.group.as_str();
    LeaveGroup: LeaveConsumerGroup on |request| request.group.as_str();
    FetchAssignments: FetchConsumerGroupAssignments on |request| request.group.as_str();
    ReportCoordinator: ReportConsumerGroupCoordinator on |request| request.group.as_str();
}

/// Checks requests against the access policy.
#[derive(Clone, Debug)]
pub(crate) struct Gate {
    authorizer: Authorizer,
}

impl Gate {
    /// A gate that uses this authorizer.
    pub(crate) fn new(authorizer: Authorizer) -> Self {
        Self { authorizer }
    }

    /// Admits a request, or refuses it.
    pub(crate) fn admit<T: Governed>(&self, identity: &Identity, request: T) -> Result<Authorized<T>, Denied> {
        self.authorizer.authorize(identity, T::ACTION, request, T::resource)
    }

    /// Admits a read of `resource`, or refuses it.
    pub(crate) fn admit_question(
        &self,
        identity: &Identity,
        action: Action,
        resource: &str,
    ) -> Result<Authorized<()>, Denied> {
        self.authorizer.authorize_question(identity, action, resource)
    }
}

/// The identity of the client that sent a request, as its connection has established it.
pub(crate) fn identity_of<T>(request: &tonic::Request<T>) -> Identity {
    request.extensions().get::<Identity>().cloned().unwrap_or_default()
}

/// Runs a call within its deadline, and records its duration and result.
///
/// At the deadline the call's future is dropped. This is the same as a client that disconnects, and every call must
/// handle it. Everything that was stored or committed to the metadata log by then stays so, but the client gets no
/// answer.
pub(crate) async fn timed<T>(
    rpc: &'static str,
    deadline: Option<Instant>,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let started = Instant::now();
    let result = match deadline {
        None => call.await,
        Some(deadline) => tokio::time::timeout_at(deadline, call)
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("context deadline exceeded"))),
    };
    let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
    metrics::request_finished(rpc, code, started.elapsed());
    result
}
