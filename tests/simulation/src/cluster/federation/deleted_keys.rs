//! Keys that are set and deleted in a mirrored stream that removes its tombstones. Their values have no number, so the
//! other rules pass them over.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use liftbridge_types::{Offset, PartitionId};

use super::site::Site;
use super::{Federation, STREAM};
use crate::cluster::process::KeyChange;
use crate::cluster::replica::Replica;
use crate::read_back::read;

/// How many keys change in one step.
const CHANGE_COUNT: usize = 4;

impl Federation {
    pub(super) fn change_keys(&mut self) -> String {
        let Some(site) = self.sites.iter().find(|site| site.is_writer()) else { return "no writer".to_owned() };
        let Some(leader) = leader_in(site) else { return "no leader".to_owned() };
        let changes = [(); CHANGE_COUNT].map(|()| KeyChange::roll(&mut self.dice, &mut self.key_count));
        for change in changes {
            let target = leader.target();
            site.serve(leader.server, |client| client.change_key(target, change));
        }
        format!("{changes:?} in site {}", site.index)
    }

    /// Checks that a mirror has a value for the same keys as its source.
    pub(super) fn check_deleted_keys(mirror: &Site, source: &Site) -> Result<(), String> {
        let own = live_keys(mirror)?;
        let theirs = live_keys(source)?;
        if let Some(key) = own.difference(&theirs).next() {
            return Err(format!("15: a deleted key returns: site {} has {key:?}", mirror.index));
        }
        theirs.difference(&own).next().map_or(Ok(()), |key| Err(format!("15: site {} lacks {key:?}", mirror.index)))
    }

    /// How many clusters have let tombstones go.
    pub(super) fn removing_site_count(&self) -> u64 {
        let tombstones = self.sites.iter().filter_map(|site| site.stream()?.partitions[0].tombstones.as_ref());
        tombstones.filter(|it| it.removable_end > Offset::ZERO).count() as u64
    }
}

fn leader_in(site: &Site) -> Option<&Replica> {
    site.leaders().find(|it| it.target().name.as_str() == STREAM && it.target().key.partition == PartitionId::default())
}

/// The keys whose last record is no tombstone.
fn live_keys(site: &Site) -> Result<BTreeSet<Bytes>, String> {
    let view = leader_in(site).and_then(Replica::view).ok_or_else(|| format!("site {} has no leader", site.index))?;
    let records = read(view, Offset::ZERO, Offset::MAX)?.seen.into_iter();
    let last = BTreeMap::from_iter(records.filter(|it| KeyChange::is_key(&it.key)).map(|it| (it.key, it.value)));
    Ok(last.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, _)| key).collect())
}
