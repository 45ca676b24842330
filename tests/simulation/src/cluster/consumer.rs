//! A member of a consumer group, with its knowledge of the group and of the partitions that it reads.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use liftbridge_broker::{FetchAssignmentsError, GroupAssignment, GroupReader};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Offset, PartitionId, StreamId, StreamName};
use tokio::sync::{mpsc, oneshot};

use super::process::Given;
use super::words::PartitionKey;

/// A consumer, over all its memberships.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) group: GroupId,
    pub(super) id: ConsumerId,
    pub(super) membership: Membership,
    /// Its open request about its membership.
    pub(super) call: Option<GroupCall>,
    /// Until then it does nothing: it is frozen, or has died and not started again.
    pub(super) still_until: Duration,
    pub(super) next_fetch: Duration,
    /// The time of the coordinator's last answer.
    pub(super) heard_at: Duration,
    pub(super) readings: BTreeMap<(StreamName, PartitionId), Reading>,
}

/// Whether the consumer is in its group, as far as it knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    Out,
    /// A member since the group had this epoch.
    In(GroupEpoch),
}

/// A request to join, or one to the coordinator.
#[derive(Debug)]
pub(super) struct GroupCall {
    pub(super) answer: oneshot::Receiver<GroupAnswer>,
    pub(super) give_up_at: Duration,
}

/// The answer to such a request.
#[derive(Debug)]
pub(super) enum GroupAnswer {
    /// `None` = it may not have joined.
    Joined(Option<GroupEpoch>),
    Assigned(Result<GroupAssignment, FetchAssignmentsError>),
}

/// A partition that the consumer reads.
#[derive(Debug)]
pub(super) struct Reading {
    /// The epoch in which the membership began, and the group's epoch when the consumer got the partition.
    pub(super) since: GroupEpoch,
    pub(super) epoch: GroupEpoch,
    /// The stream that the position is in, from the server's answer.
    pub(super) stream: Option<StreamId>,
    /// The end of the processed messages, and of the committed ones.
    pub(super) processed: Offset,
    pub(super) committed: Offset,
    /// The end of the messages that it has received and not processed.
    pub(super) in_hand: Option<Offset>,
    /// Its open request about the position.
    pub(super) asked: Option<Asked>,
    /// The request with which it found out where to begin.
    pub(super) begun_by: Option<u64>,
    pub(super) source: Option<Source>,
}

/// A request about a position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    pub(super) request: u64,
    pub(super) give_up_at: Duration,
    /// The end of the committed messages if the request succeeds; `None` = the request asks where to begin.
    pub(super) next: Option<Offset>,
}

/// The server from which a partition is read.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) server: u64,
    pub(super) partition: PartitionKey,
    /// Its subscription there, and the delivered messages that it has not taken in hand.
    pub(super) subscription: mpsc::Receiver<Given>,
    pub(super) delivered: VecDeque<Offset>,
}

impl Consumer {
    /// A consumer that has not joined.
    pub(super) fn new(group: GroupId, id: ConsumerId) -> Self {
        Self {
            group,
            id,
            membership: Membership::Out,
            call: None,
            still_until: Duration::ZERO,
            next_fetch: Duration::ZERO,
            heard_at: Duration::ZERO,
            readings: BTreeMap::new(),
        }
    }

    /// The identity with which it reads and commits.
    pub(super) fn reader(&self, epoch: GroupEpoch) -> GroupReader {
        GroupReader { group: self.group.clone(), consumer: self.id.clone(), epoch }
    }
}

impl Reading {
    /// A partition whose first message is not known yet.
    pub(super) fn new(since: GroupEpoch, epoch: GroupEpoch) -> Self {
        let (processed, committed) = (Offset::ZERO, Offset::ZERO);
        let (in_hand, asked, begun_by, source) = (None, None, None, None);
        Self { since, epoch, stream: None, processed, committed, in_hand, asked, begun_by, source }
    }
}
