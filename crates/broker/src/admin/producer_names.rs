//! What operators see of the names and the memory of producers, and how they take a name from its owner.

use std::sync::Arc;

use liftbridge_auth::{Authorized, Owner, check_name};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ChosenNames, Command, NamedProducer, OWNERS_LEVEL, ReleaseProducerNames};
use liftbridge_partition::ProducerMemoryUse;
use liftbridge_types::ProducerName;

use crate::admin::OperationError;
use crate::broker::AdminCalls;
use crate::node::Node;
use crate::publish::PRODUCER_NAMES;
use liftbridge_coordinator::{SharedTable, SharedTables, TableUse};

/// How many names one answer lists.
const LISTED_MAX: usize = 1000;

const MEMORY: SharedTable = SharedTable {
    label: "producers",
    name: "the memory for producers",
    unit: "bytes",
    remedy: "use fewer producers, or raise `limits.producers.bytes`",
};

/// Give names of producers to another user, or free them.
#[derive(Clone, Debug)]
pub struct ReleaseNames {
    /// One name. Empty if `all_of` is not.
    pub name: String,
    /// An owner, as in `user:ada`.
    pub all_of: String,
    /// The user who gets the names. `None` = they are freed.
    pub new_user: Option<String>,
}

impl ReleaseNames {
    fn checked(self) -> Result<ReleaseProducerNames, String> {
        let names = match (self.name.as_str(), self.all_of.as_str()) {
            (name, "") => ChosenNames::One(ProducerName::new(name).map_err(|error| format!("producer: {error}"))?),
            ("", owner) => ChosenNames::AllOf(Owner::parse(owner).ok_or("an owner begins with `user:` or `address:`")?),
            _ => return Err("give either a name or an owner, not both".to_owned()),
        };
        self.new_user.as_deref().map(check_name).transpose().map_err(|error| error.to_string())?;
        Ok(ReleaseProducerNames { names, new_user: self.new_user })
    }
}

impl AdminCalls<'_> {
    /// A page of the producers that have a name.
    pub fn producer_names(self, _request: &Authorized<()>, after: Option<&ProducerName>) -> Vec<NamedProducer> {
        self.node.member.metadata.state().producers().after(after).take(LISTED_MAX).cloned().collect()
    }

    /// Takes names from their owner. Returns how many there were.
    ///
    /// # Errors
    /// See [`OperationError`].
    #[boxed]
    pub async fn release_producer_names(self, request: Authorized<ReleaseNames>) -> Result<u32, OperationError> {
        let release = request.into_request().checked().map_err(OperationError::Invalid)?;
        self.broker.check_level(OWNERS_LEVEL)?;
        let count = self.node.member.metadata.state().producers().chosen(&release.names).len();
        if count == 0 {
            return Err(OperationError::NoProducerName);
        }
        let reached = self.broker.reach(Command::ReleaseProducerNames(release)).await;
        reached.map_err(|error| error.translate(OperationError::Metadata, |_| None))?;
        Ok(u32::try_from(count).unwrap_or(u32::MAX))
    }
}

impl Node {
    /// Shows the names and the memory of producers in health, the metrics and the log.
    pub(crate) fn watch_producers(self: &Arc<Self>) {
        let (of_names, of_memory) = (Arc::downgrade(self), Arc::downgrade(self));
        self.shared_tables
            .watch(&PRODUCER_NAMES, move || Vec::from_iter(of_names.upgrade().map(|node| node.names_use())));
        self.shared_tables.watch(&MEMORY, move || {
            let present = of_memory.upgrade().map(|node| node.replicas.host.producer_memory_use());
            Vec::from_iter(present.map(|ProducerMemoryUse { owner, share }| TableUse { owner, share }))
        });
        // A log worker must not hold the node, so these refusals are counted and logged without it.
        let refusals = SharedTables::default();
        self.replicas.host.on_refused_producer(move |owner| refusals.refused(&MEMORY, owner));
    }

    fn names_use(&self) -> TableUse {
        let state = self.member.metadata.state();
        let owner = state.producers().largest_owner();
        TableUse { share: state.producers().share(owner), owner: owner.cloned() }
    }
}
