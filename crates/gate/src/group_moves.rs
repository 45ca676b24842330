//! Moves and deletes the positions of a group of either protocol. The command line, HTTP and the console come here.

use liftbridge_auth::Action;
use liftbridge_boxed::boxed;
use liftbridge_broker::{
    Broker, CursorName, GroupName, GroupPartition, KafkaMove, MoveKafkaGroup, PartitionMove, SeekError, SeekGroup,
    SeekMode, SetCursor, cursor_for_next,
};
use liftbridge_types::{Offset, StreamId, cursor_of_group};
use thiserror::Error;

use crate::caller::Caller;
use crate::needs::Need;
use crate::refusal::Refusal;

/// The most streams of one move.
const STREAMS_MAX: usize = 1000;

/// Why the positions of a group were not changed.
#[derive(Clone, Debug, Error)]
pub enum SeekRefusal {
    /// The gate has not let the request pass.
    #[error(transparent)]
    Gate(#[from] Refusal),
    /// The broker has not carried it out.
    #[error(transparent)]
    Seek(#[from] SeekError),
}

/// The change of one position.
struct PositionChange {
    partition: GroupPartition,
    /// `None` for a deletion, whose stream may be gone.
    stream_id: Option<StreamId>,
    /// `None` deletes the position.
    next: Option<Offset>,
}

impl Caller {
    /// Moves a group without members, and returns its positions before and after.
    ///
    /// # Errors
    /// See [`SeekRefusal`]. If a coordinator fails, some partitions may have moved, and the request can be repeated.
    #[boxed]
    pub async fn seek_group(&self, broker: &Broker, request: &SeekGroup) -> Result<Vec<PartitionMove>, SeekRefusal> {
        let question = self.ask(Need::on(Action::DescribeConsumerGroups, &request.group.id))?;
        if !(1..=STREAMS_MAX).contains(&request.streams.len()) {
            return Err(SeekError::Invalid(format!("a move names 1 to {STREAMS_MAX} streams")).into());
        }
        for stream in &request.streams {
            self.confirm(&Need::on(Action::Subscribe, stream))?;
        }
        let moves = broker.admin().plan_group_seek(&question, request).await?;
        if request.mode == SeekMode::Apply {
            let change = |planned: &PartitionMove| PositionChange {
                partition: GroupPartition {
                    stream: planned.stream.to_string(),
                    partition: planned.partition.to_wire(),
                },
                stream_id: Some(planned.stream_id),
                next: Some(planned.to),
            };
            let changes = moves.iter().map(change).collect();
            self.change_positions(broker, &request.group, changes).await?;
        }
        Ok(moves)
    }

    /// Deletes positions of a group without members.
    ///
    /// # Errors
    /// See [`SeekRefusal`].
    #[boxed]
    pub async fn delete_positions(
        &self,
        broker: &Broker,
        group: &GroupName,
        partitions: Vec<GroupPartition>,
    ) -> Result<(), SeekRefusal> {
        let deletions =
            partitions.into_iter().map(|partition| PositionChange { partition, stream_id: None, next: None });
        self.change_positions(broker, group, deletions.collect()).await
    }

    /// The rights for all changes are checked before the first one.
    async fn change_positions(
        &self,
        broker: &Broker,
        group: &GroupName,
        changes: Vec<PositionChange>,
    ) -> Result<(), SeekRefusal> {
        if group.is_kafka {
            let moves = changes.into_iter().map(PositionChange::for_kafka).collect();
            let request = MoveKafkaGroup { group: group.id.clone(), moves };
            self.change(request, |request| broker.kafka().move_group(request)).await?.map_err(SeekError::from)?;
        } else {
            let cursors = changes.into_iter().map(|change| change.for_cursor(&group.id)).collect();
            self.reset_group(broker, &group.id, cursors).await?.map_err(SeekError::from)?;
        }
        Ok(())
    }
}

impl PositionChange {
    fn for_kafka(self) -> KafkaMove {
        let GroupPartition { stream, partition } = self.partition;
        KafkaMove { stream, partition, offset: self.next }
    }

    fn for_cursor(self, group: &str) -> SetCursor {
        let GroupPartition { stream, partition } = self.partition;
        SetCursor {
            name: CursorName { cursor: cursor_of_group(group), stream, partition },
            position: cursor_for_next(self.next),
            stream: self.stream_id,
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        }
    }
}
