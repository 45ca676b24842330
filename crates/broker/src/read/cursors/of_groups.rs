//! Positions of consumer groups. They pass between the leader of the partition that a group reads and the server
//! that keeps the position. `group_position` decides which positions count.
//!
//! The leader of a partition has the position stored at which a group begins to read
//! ([`Broker::correct_position`]). Existing clients commit only after some seconds. A member that takes over before
//! that would otherwise skip to the newest messages.
//!
//! No position stays beyond the end of its partition for long. A new position is compared with the end. A position
//! that is beyond the end because files were lost is corrected when the group begins to read.

use std::collections::BTreeMap;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka_offset;
use liftbridge_groups::cursors::{
    CursorError, CursorName, Cursors, GroupPartition, PartitionExtent, PositionCorrection, SetCursor,
};
use liftbridge_groups::view::GroupView;
use liftbridge_metadata_raft::LogIndex;
use liftbridge_types::{GroupId, Offset, PartitionId, StreamId, cursor_of_group, group_of_cursor};

use super::Decided;
use crate::broker::CursorCalls;
use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::peers::calls::{AskExtent, StoredPosition};
use crate::streams::{CURSORS, LocalStream};

/// The extent of a partition that does not exist.
const NOTHING: PartitionExtent = PartitionExtent { log_end: Offset::ZERO, given: None };

/// The positions of groups that one broker keeps.
#[derive(Debug, Default)]
pub(crate) struct KeptPositions {
    /// The groups by id, without their members.
    pub(crate) groups: BTreeMap<String, GroupView>,
    /// For each partition of `__cursors`, whether all its positions are among them.
    is_read: Vec<bool>,
}

impl KeptPositions {
    /// Whether this broker knows any position at all, or that there is none.
    pub(crate) fn covers_any(&self) -> bool {
        self.is_read.contains(&true)
    }

    /// Whether the group's position in this partition would be among the positions, if it had one.
    pub(crate) fn covers(&self, group: &str, stream: &str, partition: PartitionId) -> bool {
        let name =
            CursorName { cursor: cursor_of_group(group), stream: stream.to_owned(), partition: partition.to_wire() };
        self.is_read.get(name.kept_in(self.is_read.len())) == Some(&true)
    }
}

impl CursorCalls<'_> {
    /// Waits a moment until this server knows the metadata that the client of `set` knows. Returns the extent of
    /// the partition that the position is in, if the position is one of a group and the partition's leader answers.
    pub(super) async fn hear_of_position(self, set: &SetCursor) -> Option<PartitionExtent> {
        let SetCursor { name, position, stream, member, .. } = set;
        // The id of a stream is the index of its creation, and an epoch is the index of a change. Other servers may
        // have applied them earlier.
        let named = stream.map(StreamId::get).max(member.as_ref().map(|member| member.epoch.get()));
        self.node.member.agreement.catch_up_to(LogIndex::new(named.unwrap_or(0)), CATCHING_UP_TIMEOUT).await;
        let group = group_of_cursor(&name.cursor).filter(|_| *position != -1)?;
        self.node.replicas.hear_of_stream(&name.stream).await;
        match self.node.replicas.streams.get(&name.stream).zip(PartitionId::from_wire(name.partition)) {
            Some((stream, partition)) => self.extent_of(&stream, partition, GroupId::new(group).ok()).await,
            None => Some(NOTHING),
        }
    }

    /// The ids of the consumer groups that have positions in this partition of `__cursors`, in order from the first
    /// one after `after`, `count_max` at most. This broker must lead the partition.
    ///
    /// # Errors
    /// See [`CursorError`].
    #[boxed]
    pub async fn groups_with_positions(
        self,
        _request: &Authorized<()>,
        cursors_partition: PartitionId,
        after: &str,
        sees: &(dyn Fn(&str) -> bool + Sync),
        count_max: usize,
    ) -> Result<Vec<String>, CursorError> {
        let groups = self.look(cursors_partition, |cursors| cursors.groups(after)).await?;
        Ok(groups.into_iter().filter(|group| sees(group)).take(count_max).collect())
    }

    /// The partitions in which a consumer group has positions, as far as this partition of `__cursors` keeps them,
    /// `count_max` at most. This broker must lead the partition of `__cursors`.
    ///
    /// # Errors
    /// See [`CursorError`].
    #[boxed]
    pub async fn partitions_of_group(
        self,
        _request: &Authorized<()>,
        cursors_partition: PartitionId,
        group: &str,
        count_max: usize,
    ) -> Result<Vec<GroupPartition>, CursorError> {
        let places = self.look(cursors_partition, |cursors| cursors.places(group)).await?;
        Ok(places.into_iter().take(count_max).collect())
    }

    /// The positions of groups in existing streams that this broker keeps, `count_max` at most.
    pub(crate) async fn positions_of_groups(self, count_max: usize) -> KeptPositions {
        let (streams, mut kept) = (&self.node.replicas.streams, KeptPositions::default());
        let Some(cursors) = streams.get(CURSORS.name) else { return kept };
        kept.is_read = vec![false; cursors.partitions.len()];
        let mut room = count_max;
        for (led, is_read) in cursors.partitions.iter().zip(&mut kept.is_read) {
            let gather = |cursors: &Cursors| {
                Vec::from_iter(cursors.positions(|name| streams.get(name).map(|stream| stream.id)).take(room))
            };
            let Ok(positions) = self.look(led.route().partition, gather).await else { continue };
            room -= positions.len();
            *is_read = room > 0;
            for (group, GroupPartition { stream, partition }, next) in positions {
                kept.groups.entry(group).or_default().place(&stream, partition, kafka_offset(next));
            }
        }
        kept
    }

    /// Looks at the committed cursors in this partition of `__cursors`.
    pub(crate) async fn look<T>(self, partition: PartitionId, look: impl Fn(&Cursors) -> T) -> Result<T, CursorError> {
        if partition.get() as usize >= self.partition_count().await? {
            return Err(CursorError::NoStream);
        }
        self.ask(partition, |cursors| Decided { result: Ok(look(cursors)), waits: false }).await
    }

    /// Finds and stores the position at which a group begins to read a partition that this broker leads.
    pub(crate) async fn correct_position(self, correction: PositionCorrection) -> StoredPosition {
        // No `__cursors`, no positions.
        if self.node.replicas.streams.get(CURSORS.name).is_none() {
            return StoredPosition::Nowhere;
        }
        let Some(name) = self.name_of(&correction) else { return StoredPosition::Unknown };
        let Some((coordinator, _)) = self.coordinator_of(&name) else { return StoredPosition::Unknown };
        self.node.member.ask(&coordinator, correction).await.unwrap_or(StoredPosition::Unknown)
    }

    /// The same, on the server that keeps the position.
    pub(crate) async fn correct_position_here(self, correction: PositionCorrection) -> StoredPosition {
        self.node.member.agreement.catch_up_to(LogIndex::new(correction.stream.get()), CATCHING_UP_TIMEOUT).await;
        let Some(name) = self.name_of(&correction) else { return StoredPosition::Unknown };
        let beginning =
            |cursors: &mut Cursors| Decided::about(&name, cursors.begin_reading(&name, &correction), cursors);
        match async { self.ask(self.home_of(&name).await?, beginning).await }.await {
            Ok(next) => StoredPosition::Next(next),
            Err(error) => {
                tracing::debug!(group = %correction.group, %error, "the position where a group begins was not written down");
                StoredPosition::Unknown
            }
        }
    }

    fn name_of(self, correction: &PositionCorrection) -> Option<CursorName> {
        let stream = self.node.replicas.streams.get_by_id(correction.stream)?;
        Some(CursorName {
            cursor: cursor_of_group(correction.group.as_str()),
            stream: stream.name.to_string(),
            partition: correction.partition.to_wire(),
        })
    }

    /// The extent of a partition, from its leader; `None` if it does not answer.
    async fn extent_of(self, stream: &LocalStream, id: PartitionId, group: Option<GroupId>) -> Option<PartitionExtent> {
        let Some(partition) = stream.partition(id) else { return Some(NOTHING) };
        self.node.member.ask(&partition.leader()?, AskExtent { stream: stream.id, partition: id, group }).await.ok()?
    }
}
