//! `--follow-deletes`: a mirror removes the messages that a client has deleted in its source.
//!
//! A deletion is a `TrimPartition` in the metadata, and retention is not. The offset travels with the pieces, so only
//! a log that agrees with the source's is trimmed.

use liftbridge_metadata_raft::{Command, PartitionName, TrimPartition};
use liftbridge_proto::v1::CopyWant;
use liftbridge_types::{Offset, PartitionId};

use crate::Links;
use crate::fetcher::Fetcher;
use crate::state::CopyStatus;
use crate::stored::Stream;

/// How far a mirror has followed the deletions in its source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    /// Nothing more can be done before the next piece.
    Followed,
    /// The rest waits until the strays are published.
    WaitsForStrays,
}

impl Links {
    /// The offset before which clients have deleted the messages of a partition. 0 for a caller that has not asked.
    pub(crate) fn deleted_before(&self, want: &CopyWant, stream: &Stream, partition: PartitionId) -> Offset {
        if !want.follows_deletes {
            return Offset::ZERO;
        }
        let trimmed_to = self.trimmed_to(stream, partition);
        // After a switch, a mirror that began late must not take the older messages from its former source.
        if trimmed_to.get() <= self.partition_state(stream, partition).stored.first_copied {
            return Offset::ZERO;
        }
        trimmed_to
    }

    fn trimmed_to(&self, stream: &Stream, partition: PartitionId) -> Offset {
        let found = self.local().state(|state| {
            let present = state.streams().get(stream.name()).filter(|it| it.id == stream.agreed.id)?;
            Some(present.partition(partition)?.trimmed_to)
        });
        found.unwrap_or_default()
    }
}

impl Fetcher {
    /// Removes the messages before `deleted`, once the log, which ends at `end`, has reached that offset.
    pub(crate) async fn follow_deletion(&self, deleted: Offset, end: Offset) -> Result<Deletion, CopyStatus> {
        if deleted == Offset::ZERO || deleted > end {
            return Ok(Deletion::Followed);
        }
        // The source has never had the strays, so its clients cannot have meant them.
        let strays = self.links.partition_state(&self.stream, self.assignment.partition).stored.strays;
        let start = strays.iter().map(|range| Offset::new(range.start)).fold(deleted, Offset::min);
        self.trim(start).await?;
        Ok(if start < deleted { Deletion::WaitsForStrays } else { Deletion::Followed })
    }

    /// Lets the partition begin at `start`, unless it begins there or later.
    pub(crate) async fn trim(&self, start: Offset) -> Result<(), CopyStatus> {
        let agreed = &self.stream.agreed;
        let partition = self.assignment.partition;
        if start <= self.links.trimmed_to(&self.stream, partition) {
            return Ok(());
        }
        let partition = PartitionName { stream: agreed.name.clone(), stream_id: agreed.id, partition };
        Ok(self.links.local().commit(Command::TrimPartition(TrimPartition::new(partition, start))).await?)
    }
}
