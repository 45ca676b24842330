//! The producers that have a name.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{ProducerEpoch, ProducerId, ProducerName};

use crate::command::OpenProducer;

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

    /// The newest epoch of each id. `None` = its name has another id by now.
    pub fn epochs(&self) -> &Arc<BTreeMap<ProducerId, Option<ProducerEpoch>>> {
        &self.epochs
    }

    pub(crate) fn insert(&mut self, producer: NamedProducer) {
        self.remove(&producer.opened.name);
        let epochs = Arc::make_mut(&mut self.epochs);
        epochs.extend(producer.former_id.map(|id| (id, None)));
        epochs.insert(producer.id, Some(producer.epoch));
        self.by_name.insert(producer.opened.name.clone(), producer);
    }

    pub(crate) fn remove(&mut self, name: &ProducerName) {
        let Some(removed) = self.by_name.remove(name) else { return };
        for id in removed.former_id.into_iter().chain([removed.id]) {
            Arc::make_mut(&mut self.epochs).remove(&id);
        }
    }
}
