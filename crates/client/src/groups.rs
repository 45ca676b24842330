//! Consumer groups as an administrator sees them: which groups there are, which member reads which partition, and the
//! positions. A group's position is stored as a cursor. The module `consumer` implements members.

use std::collections::BTreeSet;
use std::ops::Range;

use liftbridge_proto::api::Consumer;
use liftbridge_proto::v1 as wire;
use liftbridge_types::{Offset, PartitionId, cursor_of_group};
use tonic::Code;

use crate::client::Client;
use crate::cluster::{AdminClient, Read};
use crate::convert;
use crate::cursors::{CURSORS, CursorPosition, InTransaction};
use crate::error::{CallError, CursorError, PartitionName};
use crate::retry::RetryFor;

/// The cursor of a group that starts at offset 0. A cursor holds the offset before the next message. For offset 0
/// that would be -1, which means that there is no cursor. Clients and servers take every other negative number as the
/// beginning.
const BEFORE_THE_FIRST: i64 = -2;

/// A consumer group that has members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupInfo {
    /// Its id.
    pub id: String,
    /// The epoch of its members, coordinator and assignment.
    pub epoch: u64,
    /// The broker that coordinates it; `None` while no broker can.
    pub coordinator: Option<String>,
    /// How many members it has.
    pub member_count: u32,
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMemberInfo {
    /// Its id in the group.
    pub id: String,
    /// The streams it wants to read.
    pub streams: Vec<String>,
    /// The partitions it reads.
    pub partitions: Vec<PartitionName>,
}

/// The position of a group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupPosition {
    /// The next message that it processes; `None` = it has committed nothing.
    pub(crate) next: Option<Offset>,
    /// The id of the stream that has the name now; 0 = not known.
    pub(crate) stream_id: u64,
}

impl Client {
    /// All consumer groups that have members, ordered by id.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn list_groups(&self) -> Result<Vec<GroupInfo>, CallError> {
        let mut groups: Vec<GroupInfo> = Vec::new();
        loop {
            let after = groups.last().map(|group| group.id.clone()).unwrap_or_default();
            let call = self
                .router()
                .call_any(wire::ListGroupsRequest { after }, |mut admin: AdminClient, request| async move {
                    admin.list_groups(request).await
                });
            let (page, _) = call.await?;
            if page.groups.is_empty() {
                return Ok(groups);
            }
            groups.extend(page.groups.into_iter().map(group_info));
        }
    }

    /// The ids of all consumer groups that have a position in any partition, with or without members.
    ///
    /// # Errors
    /// When the leader of a partition that keeps cursors does not answer, or refuses.
    pub async fn list_groups_with_positions(&self) -> Result<BTreeSet<String>, CursorError> {
        let mut groups = BTreeSet::new();
        for cursors_partition in self.cursors_partitions().await? {
            let mut after = String::new();
            loop {
                let request = wire::ListGroupPositionsRequest { cursors_partition, after, group: None };
                let page = self.list_positions(request).await?.groups;
                let Some(last) = page.last() else { break };
                after = last.clone();
                groups.extend(page);
            }
        }
        Ok(groups)
    }

    /// The partitions in which a consumer group has a position, ordered by stream and partition. The streams may have
    /// been deleted.
    ///
    /// # Errors
    /// As [`list_groups_with_positions`](Self::list_groups_with_positions).
    pub async fn list_group_positions(&self, group: &str) -> Result<Vec<PartitionName>, CursorError> {
        let mut places = BTreeSet::new();
        for cursors_partition in self.cursors_partitions().await? {
            let (after, group) = (String::new(), Some(group.to_owned()));
            let request = wire::ListGroupPositionsRequest { cursors_partition, after, group };
            let listed = self.list_positions(request).await?.places.into_iter();
            places.extend(listed.filter_map(|place| Some((place.stream, PartitionId::from_wire(place.partition)?))));
        }
        Ok(places.into_iter().map(|(stream, partition)| PartitionName { stream, partition }).collect())
    }

    /// The numbers of the partitions that keep cursors.
    async fn cursors_partitions(&self) -> Result<Range<u32>, CursorError> {
        let cursors = self.router().stream(CURSORS).await?;
        Ok(0..cursors.map_or(0, |stream| u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX)))
    }

    async fn list_positions(
        &self,
        request: wire::ListGroupPositionsRequest,
    ) -> Result<wire::ListGroupPositionsResponse, CursorError> {
        let place = (CURSORS, request.cursors_partition);
        let call = |mut admin: AdminClient, request| async move { admin.list_group_positions(request).await };
        self.ask_coordinator(place, request, call).await
    }

    /// Asks the leader of a partition of a stream that belongs to the servers.
    pub(crate) async fn ask_coordinator<
        Q: Clone + Send + Sync,
        A: Send,
        F: Future<Output = Result<tonic::Response<A>, tonic::Status>> + Send,
    >(
        &self,
        (stream, partition): (&str, u32),
        request: Q,
        call: impl Fn(AdminClient, tonic::Request<Q>) -> F + Send + Sync,
    ) -> Result<A, CursorError> {
        let partition = PartitionId::new(partition).unwrap_or_default();
        let mut tries = self.router().limits().tries(RetryFor::Full);
        loop {
            let asked = async {
                let leader = self.router().read_address(stream, partition, Read::Leader).await?;
                Ok::<_, CursorError>(
                    self.router().call_within(tries.time_left(), &leader, request.clone(), &call).await?,
                )
            };
            match asked.await {
                Err(error) if error.retryable() && tries.go_on() => {}
                answer => return answer,
            }
            tries.pause().await;
            // If this fails, the next attempt reports the error.
            let _ = self.router().refresh(stream).await;
        }
    }

    /// A consumer group and its members, ordered by id; `None` when the group has no members.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn describe_group(&self, id: &str) -> Result<Option<(GroupInfo, Vec<GroupMemberInfo>)>, CallError> {
        let request = wire::DescribeGroupRequest { id: id.to_owned() };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.describe_group(request).await });
        match call.await {
            Ok((described, _)) => {
                let members = described.members.into_iter().map(member_info).collect();
                Ok(described.group.map(|group| (group_info(group), members)))
            }
            Err(error) if error.code == Code::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The offset of the next message that a consumer group processes in a partition; `None` when it has committed
    /// nothing.
    ///
    /// # Errors
    /// As [`Client::fetch_cursor`].
    pub async fn fetch_group_position(
        &self,
        group: &str,
        stream: &str,
        partition: PartitionId,
    ) -> Result<Option<Offset>, CursorError> {
        Ok(self.find_group_position(group, (stream, partition), None, RetryFor::Full).await?.next)
    }

    /// The same, with the id of the stream. `reader` is the member of the group that continues there, if it is one.
    pub(crate) async fn find_group_position(
        &self,
        group: &str,
        place: (&str, PartitionId),
        reader: Option<Consumer>,
        retry_for: RetryFor,
    ) -> Result<GroupPosition, CursorError> {
        let found = self.find_cursor(&cursor_of_group(group), place, reader, retry_for).await?;
        let CursorPosition { offset: last, stream_id, .. } = found;
        let next = match u64::try_from(last) {
            Ok(last) => Some(Offset::new(last).next()),
            Err(_) if last == -1 => None,
            Err(_) => Some(Offset::ZERO),
        };
        Ok(GroupPosition { next, stream_id })
    }

    /// Sets the position of a consumer group without members: it continues with the message at `next`, which may be
    /// ahead or back.
    ///
    /// # Errors
    /// As [`Client::set_cursor`]. Also when the group has members, and when the partition ends before `next`.
    pub async fn set_group_position(
        &self,
        group: &str,
        stream: &str,
        partition: PartitionId,
        next: Offset,
    ) -> Result<(), CursorError> {
        let place = CursorPosition { reset: true, ..CursorPosition::of(last_before(next)) };
        self.place_cursor(&cursor_of_group(group), (stream, partition), place, None, RetryFor::Full).await
    }

    /// Commits that the next message of a member is the one at `next`. Does nothing if the group is further ahead
    /// already, or if the stream that the member has read was deleted. The server refuses a consumer that is not a
    /// member any more.
    pub(crate) async fn commit_group_position(
        &self,
        member: Consumer,
        partition: (&str, PartitionId),
        next: Offset,
        stream_id: u64,
        transaction: Option<InTransaction>,
        retry_for: RetryFor,
    ) -> Result<(), CursorError> {
        let place = CursorPosition { offset: last_before(next), stream_id, reset: false, transaction };
        self.place_cursor(&cursor_of_group(&member.group_id), partition, place, Some(member), retry_for).await
    }

    /// Deletes the position of a consumer group without members in a partition.
    ///
    /// # Errors
    /// As [`Client::set_cursor`]. Also when the group has members.
    pub async fn delete_group_position(
        &self,
        group: &str,
        stream: &str,
        partition: PartitionId,
    ) -> Result<(), CursorError> {
        let place = CursorPosition { reset: true, ..CursorPosition::of(-1) };
        self.place_cursor(&cursor_of_group(group), (stream, partition), place, None, RetryFor::Full).await
    }
}

/// The cursor of a group whose next message is the one at `next`.
fn last_before(next: Offset) -> i64 {
    next.previous().map_or(BEFORE_THE_FIRST, convert::signed)
}

fn group_info(group: wire::GroupSummary) -> GroupInfo {
    let wire::GroupSummary { id, epoch, coordinator, members: member_count } = group;
    GroupInfo { id, epoch, coordinator: Some(coordinator).filter(|id| !id.is_empty()), member_count }
}

pub(crate) fn member_info(member: wire::GroupMember) -> GroupMemberInfo {
    let of_stream = |read: wire::ReadPartitions| {
        let numbers = read.partitions.into_iter().filter_map(PartitionId::from_wire);
        numbers.map(|partition| PartitionName::new(&read.stream, partition)).collect::<Vec<_>>()
    };
    let partitions = member.partitions.into_iter().flat_map(of_stream).collect();
    GroupMemberInfo { id: member.id, streams: member.streams, partitions }
}
