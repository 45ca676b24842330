//! Who holds the memory of the groups, and whether a request may take more of it.
//!
//! A group itself, each member, each offset and the assignments of a group count for one owner: the last one that has
//! made the entry larger. So a user cannot fill the share of another user, even in a group that both use. A request
//! that makes nothing larger is never refused.

use liftbridge_auth::{Owner, Share};
use liftbridge_coordinator::SharedTable;

/// The memory of a group, a member or an offset without its texts. An estimate.
pub(super) const ENTRY_BYTES: usize = 256;

pub(super) const MEMORY: SharedTable = SharedTable {
    label: "kafka_groups",
    name: "the memory for Kafka's groups in a partition of `__kafka_groups`",
    unit: "bytes",
    remedy: "stop its consumers, and remove groups with `liftbridge-admin groups delete --kafka`",
};

pub(super) const GROUP_RECORD: SharedTable = SharedTable {
    label: "kafka_group_record",
    name: "the one message that has all members of a Kafka group",
    unit: "bytes",
    remedy: "use fewer members or smaller subscriptions, or raise `clustering.replication.max.bytes`",
};

pub(super) const CONSUMER_RECORD: SharedTable = SharedTable {
    label: GROUP_RECORD.label,
    name: "the one message that has the topics and partitions of a member of a Kafka group",
    unit: "bytes",
    remedy: "subscribe to fewer topics in each member",
};

/// The memory of an entry, and the owner for which it counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Held {
    pub(super) owner: Option<Owner>,
    pub(super) bytes: usize,
}

/// The share of a request's owner, with what the request has taken so far.
#[derive(Debug)]
pub(super) struct OwnerBudget {
    pub(super) owner: Option<Owner>,
    pub(super) share: Share,
    /// The table that has refused the request.
    pub(super) refusal: Option<&'static SharedTable>,
}

impl OwnerBudget {
    /// The entry with its new size. `None` if the request's owner has no room for it.
    pub(super) fn resize(&mut self, before: &Held, bytes: usize) -> Option<Held> {
        if bytes <= before.bytes {
            return Some(Held { owner: before.owner.clone().or_else(|| self.owner.clone()), bytes });
        }
        let more = (if before.owner == self.owner { bytes - before.bytes } else { bytes }) as u64;
        if !self.share.allows(more) {
            self.refusal = Some(&MEMORY);
            return None;
        }
        self.share.used += more;
        self.share.held += more;
        Some(Held { owner: self.owner.clone(), bytes })
    }
}
