//! Why a consumer group refuses a request.

use liftbridge_metadata_raft::Rejection;
use liftbridge_partition::{MetadataUnavailable, classes};
use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId};
use thiserror::Error;

use crate::errors::NotAgreed;

/// Why a consumer did not join.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JoinGroupError {
    /// The group already has a member with this id.
    #[error("consumer is already a member of the consumer group")]
    AlreadyInGroup,
    /// One of the streams that the consumer wants to read does not exist.
    #[error("stream does not exist")]
    StreamNotFound,
    /// The consumer has joined, but the group or its membership was removed again at once.
    #[error("consumer group does not exist")]
    GroupNotFound,
    /// The members of this user take all the memory that they may.
    #[error(
        "this user has used up its share of the 256 MiB for members of consumer groups: stop some of its consumers"
    )]
    Full,
    /// The cluster rejected the request for another reason.
    #[error("{0}")]
    Refused(Rejection),
    /// The change could not be committed to the metadata log.
    #[error("{0}")]
    Metadata(MetadataUnavailable),
}

classes!(JoinGroupError, metadata Metadata {
    Self::AlreadyInGroup => WrongState.because("already-in-group"),
    Self::StreamNotFound => WrongState.because("no-stream"),
    Self::GroupNotFound => NotFound.because("no-group"),
    Self::Full => Full.because("too-many-members"),
    Self::Refused(_) => WrongState.because("rejected"),
});

/// Why a consumer did not leave.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LeaveGroupError {
    /// The group does not exist.
    #[error("consumer group does not exist")]
    GroupNotFound,
    /// The consumer is not in the group.
    #[error("consumer is not a member of the consumer group")]
    NotInGroup,
    /// The cluster rejected the request for another reason.
    #[error("{0}")]
    Refused(Rejection),
    /// The change could not be committed to the metadata log.
    #[error("{0}")]
    Metadata(MetadataUnavailable),
}

classes!(LeaveGroupError, metadata Metadata {
    Self::GroupNotFound => NotFound.because("no-group"),
    Self::NotInGroup => WrongState.because("not-in-group"),
    Self::Refused(_) => WrongState.because("rejected"),
});

/// Why a report about a coordinator does not count.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReportCoordinatorError {
    /// The group does not exist.
    #[error("No such consumer group {group}")]
    GroupNotFound {
        /// The id in the request.
        group: GroupId,
    },
    /// The group has another coordinator or another epoch.
    #[error(
        "Coordinator generation mismatch, current coordinator: {} epoch: {current_epoch}, got coordinator: {reported} epoch: \
         {reported_epoch}",
        current.as_ref().map_or("", BrokerId::as_str)
    )]
    OtherCoordinator {
        /// The present coordinator.
        current: Option<BrokerId>,
        /// The present epoch of the group.
        current_epoch: GroupEpoch,
        /// The coordinator in the report.
        reported: BrokerId,
        /// The epoch in the report.
        reported_epoch: GroupEpoch,
    },
    /// The consumer is not in the group. Only members can report.
    #[error("Consumer {consumer} is not a member of consumer group {group}")]
    NotInGroup {
        /// The consumer that reported.
        consumer: ConsumerId,
        /// The group.
        group: GroupId,
    },
    /// No other broker could become the coordinator.
    #[error("No group coordinator candidates")]
    NoCoordinator,
    /// The cluster rejected the report for another reason.
    #[error("{0}")]
    Refused(Rejection),
    /// The report could not be committed to the metadata log.
    #[error("{0}")]
    Metadata(MetadataUnavailable),
}

classes!(ReportCoordinatorError, metadata Metadata {
    Self::GroupNotFound { .. } => WrongState.because("no-group"),
    Self::OtherCoordinator { .. } => WrongState.because("other-epoch"),
    Self::NotInGroup { .. } => WrongState.because("not-in-group"),
    Self::NoCoordinator => WrongState.because("no-coordinator"),
    Self::Refused(_) => WrongState.because("rejected"),
});

impl From<NotAgreed> for JoinGroupError {
    fn from(error: NotAgreed) -> Self {
        match error {
            NotAgreed::Unavailable(reason) => Self::Metadata(reason),
            NotAgreed::Rejected(Rejection::AlreadyInGroup) => Self::AlreadyInGroup,
            NotAgreed::Rejected(Rejection::StreamNotFound) => Self::StreamNotFound,
            NotAgreed::Rejected(rejection) => Self::Refused(rejection),
        }
    }
}

impl From<NotAgreed> for LeaveGroupError {
    fn from(error: NotAgreed) -> Self {
        match error {
            NotAgreed::Unavailable(reason) => Self::Metadata(reason),
            NotAgreed::Rejected(Rejection::GroupNotFound) => Self::GroupNotFound,
            NotAgreed::Rejected(Rejection::NotInGroup) => Self::NotInGroup,
            NotAgreed::Rejected(rejection) => Self::Refused(rejection),
        }
    }
}

/// Why a report from `consumer` about `reported` does not count.
pub(super) fn report_refused(
    error: NotAgreed,
    group: GroupId,
    consumer: ConsumerId,
    reported: BrokerId,
    reported_epoch: GroupEpoch,
) -> ReportCoordinatorError {
    match error {
        NotAgreed::Unavailable(reason) => ReportCoordinatorError::Metadata(reason),
        NotAgreed::Rejected(Rejection::GroupNotFound) => ReportCoordinatorError::GroupNotFound { group },
        NotAgreed::Rejected(Rejection::NotInGroup) => ReportCoordinatorError::NotInGroup { consumer, group },
        NotAgreed::Rejected(Rejection::NoCoordinator) => ReportCoordinatorError::NoCoordinator,
        NotAgreed::Rejected(Rejection::OtherCoordinator { coordinator: current, epoch: current_epoch }) => {
            ReportCoordinatorError::OtherCoordinator { current, current_epoch, reported, reported_epoch }
        }
        NotAgreed::Rejected(rejection) => ReportCoordinatorError::Refused(rejection),
    }
}
