//! What the rules of one world remember.

use std::collections::BTreeMap;

use liftbridge_types::{Offset, Timestamp};

use crate::cluster::checkers::producers::{Duplicates, History, SentMessages, Tables};
use crate::cluster::checkers::{
    AckedMessages, Ages, AgreedOrder, Bookmarks, Bursts, Changes, DecidedEnds, Decisions, DeletedKeys, GroupEpochs,
    LastCopies, Leaders, Memberships, Offsets, OwnCommits, Positions, Processed, PublishedActivity, QueuedMessages,
    ReadMessages, Replicas, Schemas, Transactions, Watermarks, WholeCopies,
};
use crate::cluster::words::PartitionKey;

/// All rules.
#[derive(Debug, Default)]
pub(super) struct Rules {
    pub(super) acked: AckedMessages,
    pub(super) activity: PublishedActivity,
    pub(super) ages: Ages,
    pub(super) agreed: AgreedOrder,
    pub(super) bookmarks: Bookmarks,
    pub(super) bursts: Bursts,
    pub(super) changes: Changes,
    pub(super) copies: WholeCopies,
    pub(super) decided_ends: DecidedEnds,
    pub(super) decisions: Decisions,
    pub(super) deleted_keys: DeletedKeys,
    pub(super) duplicates: Duplicates,
    pub(super) groups: GroupEpochs,
    pub(super) history: History,
    pub(super) last_copies: LastCopies,
    pub(super) leaders: Leaders,
    pub(super) memberships: Memberships,
    /// Those of the stream that has an Iceberg table.
    pub(super) message_times: BTreeMap<PartitionKey, BTreeMap<Offset, Timestamp>>,
    pub(super) offsets: Offsets,
    pub(super) own_commits: OwnCommits,
    pub(super) positions: Positions,
    pub(super) processed: Processed,
    pub(super) queued: QueuedMessages,
    pub(super) readers: ReadMessages,
    pub(super) replicas: Replicas,
    pub(super) schemas: Schemas,
    pub(super) sent: SentMessages,
    pub(super) tables: Tables,
    pub(super) transactions: Transactions,
    pub(super) watermarks: Watermarks,
}
