//! Whose producers one partition has.
//!
//! The log has no owners. So only the leader that let a producer in knows its owner, and only while the state stays in
//! memory. The other producers have no owner here.

use std::collections::BTreeMap;

use liftbridge_auth::Owner;
use liftbridge_replication::ProducerTable;
use liftbridge_types::ProducerId;

/// How many entries may be outdated, besides one for each producer in the table.
const SLACK: usize = 16;

/// The producers of each owner. The lists may have producers that the table has forgotten.
#[derive(Debug, Default)]
pub(super) struct Owners {
    ids: BTreeMap<Owner, Vec<ProducerId>>,
    count: usize,
}

impl Owners {
    /// Notes a producer that is about to get into the table.
    pub(super) fn note(&mut self, id: ProducerId, owner: &Owner, table: &ProducerTable) {
        if self.count > 2 * table.len() + SLACK {
            self.tidy(table);
        }
        self.ids.entry(owner.clone()).or_default().push(id);
        self.count += 1;
    }

    /// Adds the bytes of each owner's producers to `held`.
    pub(super) fn add_to(&mut self, held: &mut BTreeMap<Option<Owner>, usize>, table: &ProducerTable) {
        self.tidy(table);
        let each = table.bytes() / table.len().max(1);
        for (owner, ids) in &self.ids {
            *held.entry(Some(owner.clone())).or_default() += each * ids.len();
        }
        *held.entry(None).or_default() += each * table.len().saturating_sub(self.count);
    }

    /// The producers of all owners but these, sorted.
    pub(super) fn of_others(&self, owners: &[&Owner]) -> Vec<ProducerId> {
        let others = self.ids.iter().filter(|(owner, _)| !owners.contains(owner));
        let mut ids = Vec::from_iter(others.flat_map(|(_, ids)| ids.iter().copied()));
        ids.sort_unstable();
        ids
    }

    fn tidy(&mut self, table: &ProducerTable) {
        self.ids.retain(|_, ids| {
            ids.retain(|id| table.knows(*id));
            ids.sort_unstable();
            ids.dedup();
            ids.shrink_to(2 * ids.len());
            !ids.is_empty()
        });
        self.count = self.ids.values().map(Vec::len).sum();
    }
}
