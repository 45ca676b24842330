//! Decides whether a client may make a request, and names the actions as access policies do.

use thiserror::Error;

use crate::{Authorized, Identity};

/// What a request wants to do. The names are those used in access policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Create a stream.
    CreateStream,
    /// Delete a stream.
    DeleteStream,
    /// Change settings of a stream.
    AlterStream,
    /// Remove the beginning of a partition.
    TrimPartition,
    /// Choose which replica leads a partition.
    PreferLeader,
    /// Choose which servers keep partitions.
    MoveReplicas,
    /// Elect a leader that may lack committed messages.
    ElectLeader,
    /// Pause partitions of a stream.
    PauseStream,
    /// Make partitions of a stream read-only or writable.
    SetStreamReadonly,
    /// Read from a stream.
    Subscribe,
    /// List brokers and streams.
    FetchMetadata,
    /// Ask a partition's leader about the partition.
    FetchPartitionMetadata,
    /// Write to a stream, one message at a time or pipelined.
    Publish,
    /// Write to every stream on a subject.
    PublishToSubject,
    /// List the cluster's members and its partitions in trouble.
    ClusterStatus,
    /// Take a server out of the cluster.
    RemoveMember,
    /// Find out why a partition commits messages or does not.
    ExplainPartition,
    /// Set a cursor.
    SetCursor,
    /// Look a cursor up.
    FetchCursor,
    /// Join a consumer group.
    JoinConsumerGroup,
    /// Leave a consumer group.
    LeaveConsumerGroup,
    /// Ask which partitions to read as a member of a consumer group.
    FetchConsumerGroupAssignments,
    /// Report that a consumer group's coordinator does not answer.
    ReportConsumerGroupCoordinator,
    /// List the consumer groups and which member reads which partitions.
    DescribeConsumerGroups,
    /// List the names of a server's master keys, or change the keys.
    MasterKeys,
}

impl Action {
    /// The action's name in policies.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CreateStream => "CreateStream",
            Self::DeleteStream => "DeleteStream",
            Self::AlterStream => "AlterStream",
            Self::TrimPartition => "TrimPartition",
            Self::PreferLeader => "PreferLeader",
            Self::MoveReplicas => "MoveReplicas",
            Self::ElectLeader => "ElectLeader",
            Self::PauseStream => "PauseStream",
            Self::SetStreamReadonly => "SetStreamReadonly",
            Self::Subscribe => "Subscribe",
            Self::FetchMetadata => "FetchMetadata",
            Self::FetchPartitionMetadata => "FetchPartitionMetadata",
            Self::Publish => "Publish",
            Self::PublishToSubject => "PublishToSubject",
            Self::ClusterStatus => "ClusterStatus",
            Self::RemoveMember => "RemoveMember",
            Self::ExplainPartition => "ExplainPartition",
            Self::SetCursor => "SetCursor",
            Self::FetchCursor => "FetchCursor",
            Self::JoinConsumerGroup => "JoinConsumerGroup",
            Self::LeaveConsumerGroup => "LeaveConsumerGroup",
            Self::FetchConsumerGroupAssignments => "FetchConsumerGroupAssignments",
            Self::ReportConsumerGroupCoordinator => "ReportConsumerGroupCoordinator",
            Self::DescribeConsumerGroups => "DescribeConsumerGroups",
            Self::MasterKeys => "MasterKeys",
        }
    }
}

/// The access policy does not allow the request.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("The client is not authorized to call {action} on resource {resource}")]
pub struct Denied {
    /// The action's name.
    pub action: &'static str,
    /// The stream or subject the client asked for, or `*`.
    pub resource: String,
}

/// Decides whether a client may make a request.
///
/// Without an access policy every client that can connect may do everything. A server that is configured with a
/// policy refuses to start until this version can enforce one.
#[derive(Clone, Debug, Default)]
pub struct Authorizer {
    _private: (),
}

impl Authorizer {
    /// The authorizer of a server without an access policy.
    pub fn allow_all() -> Self {
        Self::default()
    }

    /// Authorizes `request` for `identity`. `resource` returns the stream or subject that the request concerns.
    ///
    /// # Errors
    /// [`Denied`] when the policy does not allow `action` on the resource.
    #[inline]
    pub fn authorize<T>(
        &self,
        identity: &Identity,
        _action: Action,
        request: T,
        _resource: impl FnOnce(&T) -> &str,
    ) -> Result<Authorized<T>, Denied> {
        Ok(Authorized::new(request, identity.clone()))
    }

    /// Authorizes a question about `resource` for `identity`.
    ///
    /// # Errors
    /// [`Denied`] when the policy does not allow `action` on the resource.
    pub fn authorize_question(
        &self,
        identity: &Identity,
        action: Action,
        resource: &str,
    ) -> Result<Authorized<()>, Denied> {
        let question = self.authorize(identity, action, resource, |resource| resource)?;
        Ok(Authorized::new((), question.identity().clone()))
    }
}
