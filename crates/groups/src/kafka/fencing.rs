//! Which clients may commit and fetch the offsets of a group.

use liftbridge_auth::Owner;
use liftbridge_coordinator::Millis;
use liftbridge_kafka_codec::ErrorCode;

use super::consumer::Partition;
use super::group::{Group, Phase};
use crate::pending::Transaction;

/// The client that commits offsets. A client that is no member has the generation -1.
#[derive(Clone, Copy, Debug, Default)]
pub struct Committer<'a> {
    /// In a group of the type `consumer`, the member's epoch.
    pub generation: i32,
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    pub owner: Option<&'a Owner>,
    /// The offsets are pending until it ends.
    pub transaction: Option<Transaction>,
    /// Whether the version of the request is too old for members with epochs.
    pub is_classic_only: bool,
}

impl Group {
    pub(super) fn check_commit(
        &mut self,
        Committer { generation, member_id, instance_id, transaction, is_classic_only, .. }: Committer<'_>,
        mut partitions: impl Iterator<Item = Partition>,
        now: Millis,
    ) -> Result<(), ErrorCode> {
        // Older producers do not know the member for which they commit.
        let is_bare_producer = transaction.is_some() && member_id.is_empty() && instance_id.is_none();
        if generation < 0 && (self.phase == Phase::Empty || is_bare_producer) {
            return Ok(());
        }
        if transaction.is_some() && self.is_void() {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }
        if !self.consumers.is_used {
            self.hear((member_id, instance_id), generation, now)?;
            // Members commit before they join again, so only the second half of a rebalance refuses commits.
            // Producers do not expect the code.
            let is_refused = self.phase == Phase::CompletingRebalance && transaction.is_none();
            return if is_refused { Err(ErrorCode::REBALANCE_IN_PROGRESS) } else { Ok(()) };
        }
        let member = self.consumers.find(member_id, instance_id)?;
        if is_classic_only && !member.profile.is_classic() {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        // A commit may cross the heartbeat that raises the member's epoch.
        let has_kept = |partition| member.has_since(partition).is_some_and(|since| since <= generation);
        if generation < member.epoch && partitions.all(has_kept) { Ok(()) } else { member.check_epoch(generation) }
    }

    /// Checks a client that names itself as a member when it fetches offsets. Only the type `consumer` does so.
    pub fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        if !self.consumers.is_used || (member_id.is_empty() && epoch < 0) {
            return Ok(());
        }
        self.consumers.find(member_id, None)?.check_epoch(epoch)
    }
}
