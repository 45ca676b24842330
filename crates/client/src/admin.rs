//! Requests of administrators: which servers form the cluster, what is wrong, and why a partition does not commit.
//! This module chooses the server for each request; `convert` translates the answers.

mod cluster_status;
mod convert;
mod explain;
mod explained_partition;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_proto::v1 as wire;
use liftbridge_types::PartitionId;
use tonic::{Code, Request, Response, Status};

use crate::client::Client;
use crate::cluster::{Address, AdminClient};
use crate::error::{CallError, ElectLeaderError, PartitionName, PreferLeaderError, RemoveMemberError};

pub use cluster_status::{
    ClusterStatus, ClusterSurvey, HealthFindings, HealthSurvey, Member, MemberState, MemberVote, PartitionCounts,
    ReplicaStorage, StorageTroubles, Stranger, SurveyedServer, TroubledPage, TroubledPartition, TroubledReplica,
};
pub use explained_partition::{ExplainedLog, ExplainedPartition, ExplainedReplica};

/// How long the client waits for the answer of a member that the other members do not hear from. Such a member is
/// probably down.
const FENCED_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for the other members, if the member that listed them is cut off. It cannot know which of them are down.
const UNCERTAIN_TIMEOUT: Duration = Duration::from_secs(3);

impl TroubledPage {
    fn request(self) -> wire::ClusterStatusRequest {
        wire::ClusterStatusRequest { troubled_max: self.max, troubled_skipped: self.skipped }
    }
}

impl Client {
    /// The members of the cluster, and which of its partitions are in trouble.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn cluster_status(&self, page: TroubledPage) -> Result<ClusterStatus, CallError> {
        self.cluster_status_from(page).await.map(|(response, _)| convert::cluster_status(response))
    }

    /// Like [`Client::cluster_status`], and also asks every member for the state of its own files, which the other
    /// members do not know. The client asks all members at the same time.
    ///
    /// # Errors
    /// When no broker answers, or the first broker that answers refuses.
    pub async fn survey_cluster(&self, page: TroubledPage) -> Result<ClusterSurvey, CallError> {
        Ok(self.survey_health(page).await?.survey)
    }

    /// Like [`Client::survey_cluster`], with what the members have found out about the cluster's health.
    ///
    /// # Errors
    /// When no broker answers, or the first broker that answers refuses.
    pub async fn survey_health(&self, page: TroubledPage) -> Result<HealthSurvey, CallError> {
        let (first, source) = self.cluster_status_from(page).await?;
        let mut status = convert::cluster_status(first.clone());
        let is_reachable = |member: &&Member| member.port != 0 || member.id == status.answered_by;
        let asked = (status.members.iter().filter(is_reachable))
            .map(async |member| (member.id.clone(), self.ask_member(member, &first, &source, page).await));
        let strangers = join_all(self.router().cache().seeds().iter().map(|seed| self.stranger(seed, &status, page)));
        let (answers, strangers) = tokio::join!(join_all(asked), strangers);
        let mut servers = Vec::new();
        let mut findings = BTreeMap::new();
        let mut best_rank = rank(&first);
        for (id, answer) in answers {
            findings.extend(answer.as_ref().ok().and_then(convert::health_findings).map(|found| (id.clone(), found)));
            if let Ok(other) = &answer
                && rank(other) > best_rank
                && other.cluster_id == status.cluster_id
            {
                best_rank = rank(other);
                status = convert::cluster_status(other.clone());
            }
            servers.push(SurveyedServer { id, storage: answer.map(|it| convert::cluster_status(it).storage) });
        }
        let strangers = strangers.into_iter().flatten().collect();
        Ok(HealthSurvey { survey: ClusterSurvey { status, servers, strangers }, findings })
    }

    /// The server at `address`, if it answers and does not belong to the cluster with this `status`.
    async fn stranger(&self, address: &Address, status: &ClusterStatus, page: TroubledPage) -> Option<Stranger> {
        let call = self.router().call_at(address, page.request(), ask_status);
        let cluster_id = tokio::time::timeout(FENCED_TIMEOUT, call).await.ok()?.ok()?.cluster_id;
        (cluster_id != status.cluster_id).then(|| Stranger { address: address.to_string(), cluster_id })
    }

    /// The answer of a member that the `first` answer, which came from `source`, has listed.
    async fn ask_member(
        &self,
        member: &Member,
        first: &wire::ClusterStatusResponse,
        source: &Address,
        page: TroubledPage,
    ) -> Result<wire::ClusterStatusResponse, CallError> {
        if member.id == first.answered_by {
            return Ok(first.clone());
        }
        let address = Address::new(&member.host, member.port).or_host_of(source);
        let call = self.router().call_at(&address, page.request(), ask_status);
        let timeout = match member.state {
            MemberState::Fenced => FENCED_TIMEOUT,
            _ if first.cut_off => UNCERTAIN_TIMEOUT,
            _ => return call.await,
        };
        let answer = tokio::time::timeout(timeout, call).await;
        answer.unwrap_or_else(|_| Err(CallError::timed_out(&address.to_string(), "no answer in time")))
    }

    /// The id of the server at `address`.
    pub(crate) async fn id_of_server(&self, address: &Address) -> Result<String, CallError> {
        let request = TroubledPage { skipped: 0, max: 1 }.request();
        Ok(self.router().call_at(address, request, ask_status).await?.answered_by)
    }

    async fn cluster_status_from(
        &self,
        page: TroubledPage,
    ) -> Result<(wire::ClusterStatusResponse, Address), CallError> {
        self.router().call_any(page.request(), ask_status).await
    }

    /// Removes a server that will never come back from the cluster.
    ///
    /// The cluster refuses when only this server has all committed messages of some partitions. With `force` it
    /// removes the server all the same, and those partitions lose these messages.
    ///
    /// # Errors
    /// When there is no such member, it still runs, other servers need it, or no broker answers.
    pub async fn remove_member(&self, id: &str, force: bool) -> Result<(), RemoveMemberError> {
        let request = wire::RemoveMemberRequest { id: id.to_owned(), force };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.remove_member(request).await });
        call.await.map(|_| ()).map_err(|error| match error.code {
            Code::NotFound => RemoveMemberError::NotFound { id: id.to_owned() },
            Code::FailedPrecondition => RemoveMemberError::Refused { id: id.to_owned(), reason: error.message },
            _ => RemoveMemberError::Call(error),
        })
    }
}

impl Client {
    /// Makes a server the preferred leader of a partition that it keeps. If the server is in sync, it takes over now.
    /// Otherwise it takes over as soon as it is in sync. Returns when the preference is committed to the metadata
    /// log; the leadership moves a moment later.
    ///
    /// # Errors
    /// When there is no such partition, the server does not keep it, or no broker answers.
    pub async fn prefer_leader(
        &self,
        stream: &str,
        partition: PartitionId,
        leader: &str,
    ) -> Result<(), PreferLeaderError> {
        let (stream_name, leader) = (stream.to_owned(), leader.to_owned());
        let request = wire::PreferLeaderRequest { stream: stream_name, partition: partition.to_wire(), leader };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.prefer_leader(request).await });
        let name = || PartitionName::new(stream, partition);
        call.await.map(|_| ()).map_err(|error| match error.code {
            Code::NotFound => PreferLeaderError::NotFound(name()),
            Code::FailedPrecondition => PreferLeaderError::Refused { partition: name(), reason: error.message },
            _ => PreferLeaderError::Call(error),
        })
    }

    /// Deletes the messages that a server keeps of a partition although its leader lacks them, for example after a
    /// forced election. They may be the only copy. Returns how many copies of the partition were deleted.
    ///
    /// # Errors
    /// When there is no such partition or server, the server keeps no such messages, or no broker answers.
    pub async fn discard_copies(&self, stream: &str, partition: PartitionId, server: &str) -> Result<u32, CallError> {
        let request = wire::DiscardCopiesRequest {
            stream: stream.to_owned(),
            partition: partition.to_wire(),
            server: server.to_owned(),
        };
        let call = |mut admin: AdminClient, request| async move { admin.discard_copies(request).await };
        let (response, _) = self.router().call_any(request, call).await?;
        Ok(response.count)
    }

    /// Elects a replica as leader of a partition that has none. Committed messages that this replica lacks are lost.
    ///
    /// `leader` is a server that keeps the partition, or `None` for any live one. Returns the new leader, or `None`
    /// when it is gone again.
    ///
    /// # Errors
    /// When there is no such partition, it has a leader, the replica cannot lead it, or no broker answers.
    pub async fn elect_leader(
        &self,
        stream: &str,
        partition: PartitionId,
        leader: Option<&str>,
    ) -> Result<Option<String>, ElectLeaderError> {
        let (stream_name, leader) = (stream.to_owned(), leader.map(str::to_owned));
        let request = wire::ElectLeaderRequest { stream: stream_name, partition: partition.to_wire(), leader };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.elect_leader(request).await });
        let name = || PartitionName::new(stream, partition);
        let (response, _) = call.await.map_err(|error| match error.code {
            Code::NotFound => ElectLeaderError::NotFound(name()),
            Code::FailedPrecondition => ElectLeaderError::Refused { partition: name(), reason: error.message },
            _ => ElectLeaderError::Call(error),
        })?;
        Ok(Some(response.leader).filter(|leader| !leader.is_empty()))
    }
}

/// The higher the rank, the more an answer tells. A member without a controller knows only the past, and one of an
/// earlier release reports no outages.
fn rank(answer: &wire::ClusterStatusResponse) -> u8 {
    if answer.controller.is_empty() || answer.cut_off { 0 } else { 1 + u8::from(answer.findings.is_some()) }
}

async fn ask_status(
    mut admin: AdminClient,
    request: Request<wire::ClusterStatusRequest>,
) -> Result<Response<wire::ClusterStatusResponse>, Status> {
    admin.cluster_status(request).await
}

#[cfg(test)]
mod tests;
