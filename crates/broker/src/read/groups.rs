//! Consumer groups: the requests to join, to leave, to ask which partitions to read, and to report a coordinator
//! that does not answer. This module checks the requests and answers for the coordinator. The metadata state
//! machine assigns the partitions to the members.

mod errors;
mod reading;
mod silent_members;
mod unread;

use std::collections::BTreeSet;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Command, Group, LogIndex};
use liftbridge_partition::MetadataUnavailable;
use liftbridge_types::{GroupEpoch, GroupId, StreamName};

use crate::broker::GroupCalls;
use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::config::GroupTimeouts;
use crate::node::Node;

use liftbridge_groups::members::{
    FetchAssignments, FetchAssignmentsError, GroupAssignment, GroupDescription, JoinGroup, LeaveGroup, MEMBERS,
    ReportCoordinator,
};
use liftbridge_groups::view::MemberView;

pub use errors::{JoinGroupError, LeaveGroupError, ReportCoordinatorError};
pub(crate) use silent_members::put_out_the_silent;
pub(crate) use unread::tell_of_the_unread;

impl GroupCalls<'_> {
    /// How long members and their coordinator wait for each other.
    pub fn group_timeouts(self) -> GroupTimeouts {
        self.node.group_timeouts
    }

    /// Adds a consumer to a group, and creates the group if needed.
    ///
    /// # Errors
    /// See [`JoinGroupError`].
    #[boxed]
    pub async fn join_group(self, request: Authorized<JoinGroup>) -> Result<GroupDescription, JoinGroupError> {
        let owner = request.owner().cloned();
        let JoinGroup { group, consumer, streams, replaces } = request.into_request();
        if !self.node.member.lifecycle.is_running() {
            return Err(JoinGroupError::Metadata(MetadataUnavailable::ShuttingDown));
        }
        // A stream cannot have an invalid name, so it does not exist.
        let streams: Result<BTreeSet<StreamName>, _> = streams.iter().map(|name| StreamName::new(name)).collect();
        let streams = streams.map_err(|_| JoinGroupError::StreamNotFound)?;
        // The timeout that this server tells the consumer. It applies whichever broker coordinates the group.
        let timeout = Some(self.node.group_timeouts.consumer);
        let join = metadata::JoinGroup { group: group.clone(), consumer: consumer.clone(), streams, timeout, replaces };
        let joined_at = GroupEpoch::new(self.join_within_share(join, owner.as_ref()).await?.get());
        let state = self.node.member.metadata.state();
        let joined = state.groups().get(group.as_str()).ok_or(JoinGroupError::GroupNotFound)?;
        match joined.members.get(&consumer) {
            Some(member) if member.joined_at == joined_at => Ok(describe(joined)),
            // Another consumer has joined under the same id since. With this answer, the caller would take that
            // membership for its own.
            Some(_) => Err(JoinGroupError::AlreadyInGroup),
            None => Err(JoinGroupError::GroupNotFound),
        }
    }

    /// Commits a join if its owner has room for it. If this is cancelled, the room stays taken for a while, because
    /// the join may still be committed.
    async fn join_within_share(
        self,
        join: metadata::JoinGroup,
        owner: Option<&Owner>,
    ) -> Result<LogIndex, JoinGroupError> {
        let ticket = {
            let (now, state) = (self.node.replicas.clock.elapsed(), self.node.member.metadata.state());
            self.node.memberships.lock().claim(now, &state, &join, owner)
        };
        let Some(ticket) = ticket else {
            self.node.shared_tables.refused(&MEMBERS, owner);
            return Err(JoinGroupError::Full);
        };
        let joined = self.broker.reach_at(Command::JoinGroup(join)).await.map_err(JoinGroupError::from);
        if !matches!(joined, Err(JoinGroupError::Metadata(_))) {
            self.node.memberships.lock().settle(ticket);
        }
        joined
    }

    /// Removes a consumer from its group. Its partitions go to the other members.
    ///
    /// # Errors
    /// See [`LeaveGroupError`].
    #[boxed]
    pub async fn leave_group(self, request: Authorized<LeaveGroup>) -> Result<(), LeaveGroupError> {
        let LeaveGroup { group, consumer, joined_at } = request.into_request();
        if !self.node.member.lifecycle.is_running() {
            return Err(LeaveGroupError::Metadata(MetadataUnavailable::ShuttingDown));
        }
        let leave = metadata::LeaveGroup { group, consumer, silent_at: None, joined_at };
        Ok(self.broker.reach(Command::LeaveGroup(leave)).await?)
    }

    /// Tells a member which partitions to read, if this broker coordinates its group and both know the same epoch
    /// of it. A member that was put out for its silence and does not rejoin by itself becomes a member again,
    /// whichever server it asks.
    ///
    /// # Errors
    /// See [`FetchAssignmentsError`].
    #[boxed]
    pub async fn fetch_assignments(
        self,
        request: Authorized<FetchAssignments>,
    ) -> Result<GroupAssignment, FetchAssignmentsError> {
        let (owner, fetch) = (request.owner().cloned(), request.into_request());
        if !self.node.member.lifecycle.is_running() {
            return Err(FetchAssignmentsError::ShuttingDown);
        }
        // An epoch is the index of a change that another server may have applied earlier.
        self.node.member.agreement.catch_up_to(LogIndex::new(fetch.epoch.get()), CATCHING_UP_TIMEOUT).await;
        if fetch.joined_at.is_none() {
            self.let_in_again(&fetch, owner.as_ref()).await;
        }
        if let Some(owner) = &owner {
            self.node.memberships.lock().hear(&fetch.group, &fetch.consumer, owner);
        }
        // If the session with the controller has lapsed, another broker may coordinate the group by now.
        let is_lapsed = !self.node.member.has_opened() || self.node.replicas.host.is_session_lapsed();
        self.node.member_sessions.answer(
            self.node.replicas.clock.elapsed(),
            &self.node.member.metadata.state(),
            is_lapsed,
            &fetch,
        )
    }

    /// Makes a consumer a member again if it was put out for its silence.
    async fn let_in_again(self, FetchAssignments { group, consumer, .. }: &FetchAssignments, owner: Option<&Owner>) {
        let Some(join) = self.node.member.metadata.state().groups().put_out(group, consumer).cloned() else { return };
        match self.join_within_share(metadata::JoinGroup::clone(&join), owner).await {
            Ok(_) => {
                tracing::info!(%group, %consumer, "an evicted consumer is active again and has rejoined its group")
            }
            // The consumer's next request tries again.
            Err(error) => {
                tracing::debug!(%group, %consumer, ?error, "a consumer that was put out has not joined again")
            }
        }
    }

    /// Notes that a member cannot reach its coordinator. When most members have reported that, another broker
    /// becomes the coordinator.
    ///
    /// # Errors
    /// See [`ReportCoordinatorError`].
    #[boxed]
    pub async fn report_coordinator(
        self,
        request: Authorized<ReportCoordinator>,
    ) -> Result<(), ReportCoordinatorError> {
        let ReportCoordinator { group, consumer, coordinator, epoch } = request.into_request();
        if !self.node.member.lifecycle.is_running() {
            return Err(ReportCoordinatorError::Metadata(MetadataUnavailable::ShuttingDown));
        }
        let (at, lifetime) = (self.node.replicas.clock.now(), self.node.group_timeouts.coordinator);
        let command = metadata::ReportCoordinator {
            group: group.clone(),
            consumer: consumer.clone(),
            coordinator: coordinator.clone(),
            epoch,
            at,
            lifetime,
        };
        let reached = self.broker.reach(Command::ReportCoordinator(command)).await;
        reached.map_err(|error| errors::report_refused(error, group, consumer, coordinator, epoch))
    }

    /// A group; `None` if there is none with this id.
    pub fn describe_group(self, _request: &Authorized<()>, id: &str) -> Option<GroupDescription> {
        self.node.member.metadata.state().groups().get(id).map(|group| describe(group))
    }

    /// The groups that are `wanted`, in order of their ids, `count_max` at most.
    pub fn describe_groups(
        self,
        _request: &Authorized<()>,
        wanted: impl Fn(&str) -> bool,
        count_max: usize,
    ) -> Vec<GroupDescription> {
        let state = self.node.member.metadata.state();
        let behind = state.groups().iter().filter(|group| wanted(group.id.as_str()));
        behind.take(count_max).map(|group| describe(group)).collect()
    }

    /// A group and its members in order of their ids; `None` if there is no group with this id.
    pub fn describe_members(self, _request: &Authorized<()>, id: &str) -> Option<(GroupDescription, Vec<MemberView>)> {
        // Clone the group first, so that the state is not borrowed while the members are described.
        let group = self.node.member.metadata.state().groups().get(id).cloned()?;
        Some((describe(&group), MemberView::all_of(&group)))
    }
}

impl Node {
    /// Updates the coordinator and the readers after a change of the group `changed`. `None` = any group may have
    /// changed.
    pub(crate) fn follow_groups(&self, changed: Option<&GroupId>) {
        let (now, state) = (self.replicas.clock.elapsed(), self.member.metadata.state());
        match changed {
            Some(group) => self.member_sessions.follow(now, group, &state),
            None => self.member_sessions.follow_all(now, &state),
        }
        self.memberships.lock().follow(&state, changed);
        self.group_readers.follow(&state, changed);
    }
}

fn describe(group: &Group) -> GroupDescription {
    GroupDescription {
        id: group.id.clone(),
        epoch: group.epoch,
        coordinator: group.coordinator.clone(),
        member_count: group.members.len(),
    }
}
