//! The producers that have a name.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use liftbridge_auth::{Owner, Share};
use liftbridge_types::{ProducerEpoch, ProducerId, ProducerName};

use crate::command::{ChosenNames, OpenProducer, PRODUCER_NAMES_MAX};

/// A name, and the process that has it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedProducer {
    /// The command that opened the name last.
    pub opened: OpenProducer,
    /// The id for stamps.
    pub id: ProducerId,
    /// The epoch for stamps.
    pub epoch: ProducerEpoch,
    /// The id that the name had before its epochs ran out.
    pub former_id: Option<ProducerId>,
}

/// All producers that have a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    by_name: BTreeMap<ProducerName, NamedProducer>,
    /// Follows from `by_name`. The partitions share it.
    epochs: Arc<BTreeMap<ProducerId, Option<ProducerEpoch>>>,
    /// Follows from `by_name`. It has the former ids, too.
    by_id: BTreeMap<ProducerId, ProducerName>,
    /// Follows from `by_name`: how many names each owner has.
    counts: BTreeMap<Owner, u32>,
}

impl Producers {
    /// The producer with this name.
    pub fn get(&self, name: &ProducerName) -> Option<&NamedProducer> {
        self.by_name.get(name)
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &NamedProducer> {
        self.by_name.values()
    }

    /// The producer that has this id, or had it before its epochs ran out.
    pub fn with_id(&self, id: ProducerId) -> Option<&NamedProducer> {
        self.by_name.get(self.by_id.get(&id)?)
    }

    /// Those whose names come after this one.
    pub fn after(&self, name: Option<&ProducerName>) -> impl Iterator<Item = &NamedProducer> {
        let start = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_name.range::<ProducerName, _>((start, Bound::Unbounded)).map(|(_, producer)| producer)
    }

    /// Those with these names.
    pub fn chosen(&self, names: &ChosenNames) -> Vec<&NamedProducer> {
        match names {
            ChosenNames::One(name) => Vec::from_iter(self.get(name)),
            ChosenNames::AllOf(owner) => self.iter().filter(|it| it.opened.holder().as_ref() == Some(owner)).collect(),
        }
    }

    /// How many names an owner has.
    pub fn count_of(&self, owner: Option<&Owner>) -> u32 {
        owner.and_then(|owner| self.counts.get(owner)).copied().unwrap_or(0)
    }

    /// The owner that has the most names.
    pub fn largest_owner(&self) -> Option<&Owner> {
        self.counts.iter().max_by_key(|(_, count)| **count).map(|(owner, _)| owner)
    }

    /// An owner's part of the names.
    pub fn share(&self, owner: Option<&Owner>) -> Share {
        Share { size: PRODUCER_NAMES_MAX.into(), used: self.by_name.len() as u64, held: self.count_of(owner).into() }
    }

    /// The newest epoch of each id. `None` = its name has another id by now.
    pub fn epochs(&self) -> &Arc<BTreeMap<ProducerId, Option<ProducerEpoch>>> {
        &self.epochs
    }

    pub(crate) fn insert(&mut self, producer: NamedProducer) {
        self.remove(&producer.opened.name);
        let epochs = Arc::make_mut(&mut self.epochs);
        epochs.extend(producer.former_id.map(|id| (id, None)));
        epochs.insert(producer.id, Some(producer.epoch));
        let ids = producer.former_id.into_iter().chain([producer.id]);
        self.by_id.extend(ids.map(|id| (id, producer.opened.name.clone())));
        if let Some(owner) = producer.opened.holder() {
            *self.counts.entry(owner).or_default() += 1;
        }
        self.by_name.insert(producer.opened.name.clone(), producer);
    }

    pub(crate) fn remove(&mut self, name: &ProducerName) {
        let Some(removed) = self.by_name.remove(name) else { return };
        for id in removed.former_id.into_iter().chain([removed.id]) {
            Arc::make_mut(&mut self.epochs).remove(&id);
            self.by_id.remove(&id);
        }
        let Some(owner) = removed.opened.holder() else { return };
        match self.counts.get_mut(&owner) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.counts.remove(&owner)),
        }
    }
}
