//! An operator's questions about the positions of a group of either protocol: where a move would lead, and what lag a
//! position has. The gate carries a move out, because it records each new position.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_groups::cursors::GroupPartition;
use liftbridge_groups::kafka::{KAFKA_GROUP_BYTES_MAX, KafkaGroupsError};
use liftbridge_metadata_raft::REPAIRS_LEVEL;
use liftbridge_types::{GroupId, LogPosition, Offset, PartitionId};

use crate::broker::AdminCalls;
use crate::errors::SeekError;
use crate::peers::calls::AskReport;
use crate::read::{CurrentPositions, PartitionMove, ReaderKind, Seek, SeekMode, chosen_partitions};
use crate::reports::{GroupName, KeptGroup, ReportTopic};

/// The most partitions of one move.
const PARTITIONS_MAX: usize = 20_000;

/// Move a group without members. One that does not exist is created.
#[derive(Clone, Debug)]
pub struct SeekGroup {
    /// The group.
    pub group: GroupName,
    /// The streams in which it moves.
    pub streams: BTreeSet<String>,
    /// `None` = all their partitions.
    pub partition: Option<u32>,
    /// Its next message.
    pub to: LogPosition,
    /// Whether the move is made.
    pub mode: SeekMode,
}

/// How far a reader is behind in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    /// The partition.
    pub partition: PartitionId,
    /// The offset after its newest message.
    pub end: Offset,
    /// The messages that wait. `None` if the position is beyond the end of the partition.
    pub messages: Option<u64>,
}

impl AdminCalls<'_> {
    /// Checks that every leader reports the ends of its messages beside open transactions. An older one tells those
    /// only to clients, which can then ask it themselves.
    ///
    /// # Errors
    /// While the cluster may have an older server.
    pub fn check_leaders_report_ends(self) -> Result<(), SeekError> {
        self.broker.check_level(REPAIRS_LEVEL).map_err(|_| SeekError::LevelNotReached)
    }

    /// The lag of a reader with these positions, in each partition whose leader answers.
    ///
    /// # Errors
    /// When there is no such stream.
    #[boxed]
    pub async fn lags_at(
        self,
        _request: &Authorized<()>,
        stream: &str,
        position_in: &(dyn Fn(PartitionId) -> Option<Offset> + Sync),
    ) -> Result<Vec<PartitionLag>, SeekError> {
        let reading = self.broker.reading();
        let agreed = reading.stream_named(stream).await?;
        // In an outage, an operator must not wait for each stream that lacks a leader.
        let led = agreed.numbered_partitions().filter(|(_, partition)| partition.leader.is_some());
        let partitions = Vec::from_iter(led.map(|(id, _)| id));
        let logs = reading.committed_offsets(agreed.id, &partitions).await;
        let lags = logs.into_iter().map(|(partition, log)| {
            let messages = self.node.lag(stream, partition, &log, position_in(partition));
            PartitionLag { partition, end: log.message_end, messages }
        });
        Ok(lags.collect())
    }

    /// Plans the move of a group. It changes no position.
    ///
    /// # Errors
    /// See [`SeekError`].
    #[boxed]
    pub async fn plan_group_seek(
        self,
        question: &Authorized<()>,
        request: &SeekGroup,
    ) -> Result<Vec<PartitionMove>, SeekError> {
        let GroupName { id, is_kafka } = &request.group;
        check_id(&request.group)?;
        let group = self.ask_coordinators(&request.group).await.ok_or(SeekError::NoCoordinator)?;
        let member_count = if *is_kafka {
            group.members.len()
        } else {
            self.broker.groups().describe_members(question, id).map_or(0, |(_, members)| members.len())
        };
        // The coordinator checks this again when it stores the positions. Here a dry run gets the same answer.
        if member_count > 0 {
            return Err(SeekError::HasMembers(member_count));
        }
        let seek = Seek { reader: ReaderKind::Group, to: request.to, mode: request.mode };
        let mut moves = Vec::new();
        for name in &request.streams {
            let stream = self.broker.reading().stream_named(name).await?;
            let partitions = chosen_partitions(&stream, request.partition)?;
            if moves.len() + partitions.len() > PARTITIONS_MAX {
                return Err(SeekError::Invalid(format!("one move has at most {PARTITIONS_MAX} partitions")));
            }
            let current = positions_in(&group, name, partitions);
            moves.extend(self.broker.reading().plan_moves(&stream, &current, seek).await?);
        }
        Ok(moves)
    }

    /// The positions of a group, and its members if it is Kafka's. `None` unless all its coordinators answer.
    ///
    /// Fetching the cursors would not do: after a move, a coordinator names them only to its own clients.
    async fn ask_coordinators(self, name: &GroupName) -> Option<KeptGroup> {
        let member = &self.node.member;
        let coordinators = BTreeSet::from_iter(self.coordinators_of(name)?.into_values());
        let question = AskReport { topic: ReportTopic::Group(name.clone()), index: member.agreement.carried_out() };
        let asking = Vec::from_iter(coordinators.iter().map(|coordinator| member.ask(coordinator, question.clone())));
        let mut group = KeptGroup::default();
        for answer in join_all(asking).await {
            let report = answer.ok()??;
            // An older release has the offsets only in its lags.
            for lag in &report.lags {
                let partition = GroupPartition { stream: lag.stream.to_string(), partition: lag.partition.to_wire() };
                group.offsets.extend(lag.position.map(|position| (partition, position)));
            }
            let kept = report.group?;
            group.offsets.extend(kept.offsets);
            group.members.extend(kept.members);
        }
        Some(group)
    }
}

fn check_id(GroupName { id, is_kafka }: &GroupName) -> Result<(), SeekError> {
    if !is_kafka {
        GroupId::new(id).map_err(|error| SeekError::Invalid(format!("the id of the group: {error}")))?;
    } else if !(1..=KAFKA_GROUP_BYTES_MAX).contains(&id.len()) {
        return Err(KafkaGroupsError::IllegalId.into());
    }
    Ok(())
}

fn positions_in(group: &KeptGroup, stream: &str, partitions: Vec<PartitionId>) -> CurrentPositions {
    let mut positions = BTreeMap::new();
    for partition in partitions {
        let key = GroupPartition { stream: stream.to_owned(), partition: partition.to_wire() };
        positions.insert(partition, group.offsets.get(&key).copied());
    }
    positions
}
