//! The rules that must hold in a whole cluster, each in its own file. They judge answers, the records that are
//! read, and the contents of logs.

mod acked;
mod activity;
mod ages;
mod agreed;
mod bookmarks;
mod bursts;
mod changes;
mod copies;
mod decided_ends;
mod decisions;
mod durable;
mod groups;
pub(super) mod jetstream;
mod last_copies;
mod leaders;
mod limits;
mod memberships;
pub(super) mod mqtt;
mod offsets;
mod own_commits;
mod positions;
mod processed;
pub(super) mod producers;
mod queues;
mod racks;
mod readers;
pub(super) mod removals;
mod replicas;
mod schemas;
pub(super) mod tables;
mod tombstones;
mod transactions;
mod watermark;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use liftbridge_types::{GroupId, LeaderEpoch, Offset};

pub(super) use acked::AckedMessages;
pub(super) use activity::PublishedActivity;
pub(super) use ages::{Ages, LeaderClock, Stamp};
pub(super) use agreed::AgreedOrder;
pub(super) use bookmarks::Bookmarks;
pub(super) use bursts::Bursts;
pub(super) use changes::{Change, Changes};
pub(super) use copies::WholeCopies;
pub(super) use decided_ends::DecidedEnds;
pub(super) use decisions::{Decisions, USERS};
pub(super) use durable::check_vouched;
pub(super) use groups::GroupEpochs;
pub(super) use last_copies::{Holding, LastCopies, Written};
pub(super) use leaders::Leaders;
pub(super) use limits::{Limit, Promise, Remainder};
pub(super) use memberships::{Commit, Memberships, members};
pub(super) use offsets::Offsets;
pub(super) use own_commits::OwnCommits;
pub(super) use positions::Positions;
pub(super) use processed::Processed;
pub(super) use queues::{DeliveredMessage, Exchange, Handle, Position, QueuedMessages, RETRY, ShareSession, TRIES};
pub(super) use racks::{check_racks, rack_count};
pub(super) use readers::ReadMessages;
pub(super) use replicas::Replicas;
pub(super) use schemas::{Draft, FLEETING, SUBJECTS, Sample, Schemas, Version};
pub(super) use tombstones::{DeletedKeys, TombstoneCounts};
pub(super) use transactions::Transactions;
pub(super) use watermark::Watermarks;

use super::excuse::Excuse;
use super::words::{PartitionKey, key_of};

/// `Err` = the text of a broken rule.
pub(super) type Verdict = Result<(), String>;

/// A rule about the history `H` of a whole run, and the circumstances in which it need not hold.
pub(super) struct Rule<H> {
    pub(super) check: fn(&H) -> Verdict,
    pub(super) excuses: &'static [Excuse],
}

/// A partition that a consumer group reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupPartition {
    pub(super) group: GroupId,
    pub(super) partition: PartitionKey,
}

impl fmt::Display for GroupPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.group, self.partition)
    }
}

/// The contents of a log.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    /// The first offset and the end of the log.
    pub(super) offsets: Range<Offset>,
    pub(super) records: Vec<(Offset, Vec<u8>)>,
    /// The ranges that the log reports as damaged. There are some only if bits were flipped.
    pub(super) damaged: Vec<Range<Offset>>,
    /// Whether compaction removes all but the newest message of each key.
    pub(super) is_compacted: bool,
}

impl Contents {
    /// Whether the message `value`, which was at `offset`, may have been removed because a later one has its key.
    fn is_superseded(&self, offset: Offset, value: &[u8]) -> bool {
        let has_its_key = |(later, other): &(Offset, Vec<u8>)| *later > offset && key_of(other) == key_of(value);
        // The key of a damaged message is not known, so it may be this one.
        let is_there = || self.records.iter().any(has_its_key) || self.damaged.iter().any(|range| range.end > offset);
        self.is_compacted && is_there()
    }
}

/// Messages that must not be lost, each with the leadership under which it was seen.
type Kept = BTreeMap<Offset, (LeaderEpoch, Vec<u8>)>;

/// Checks that a log has all messages of `kept`. With `before`, only those that were seen before that leadership
/// count. `what` describes them in the error.
fn check_kept(kept: &Kept, contents: &Contents, before: Option<LeaderEpoch>, what: &str) -> Verdict {
    let found: BTreeMap<Offset, &Vec<u8>> = contents.records.iter().map(|(offset, value)| (*offset, value)).collect();
    for (offset, (epoch, value)) in kept.range(contents.offsets.start..) {
        if before.is_some_and(|before| *epoch >= before) {
            continue;
        }
        match found.get(offset) {
            Some(there) if *there == value => {}
            Some(_) => return Err(format!("offset {offset}, {what} in epoch {epoch}, holds another message")),
            None if contents.damaged.iter().any(|range| range.contains(offset)) => {}
            None if contents.is_superseded(*offset, value) => {}
            None => {
                let Range { start, end } = contents.offsets;
                return Err(format!("offset {offset}, {what} in epoch {epoch}, is lost: the log is {start}..{end}"));
            }
        }
    }
    Ok(())
}
