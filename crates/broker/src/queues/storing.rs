//! The way to the states in `__queues`, and the upkeep of those that this server keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_commitlog::kafka_time;
use liftbridge_coordinator::{CoordinatorError, Holdings, Shard};
use liftbridge_queues::{
    AskProgress, IfMissing, MEMORY, QueueError, State, StateId, Store, StoreAction, StoreAnswer, StoreCall,
    store_partition_of,
};
use liftbridge_types::PartitionId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::definitions::QUEUE_NAMES;
use crate::broker::{Broker, QueueCalls};
use crate::node::Node;
use crate::own_streams::NoTable;
use crate::streams::{QUEUES, definition_of};

const TICK: Duration = Duration::from_millis(500);
/// The ticks between two looks for dead letters that wait, and for the states of deleted queues and streams.
const SWEEP_TICKS: u64 = 4;
/// With less room than this, a queue delivers no new messages.
const FREE_BYTES_MIN: u64 = 1024;
/// How long a replay waits for the lease that another one has, and how often it looks.
const LEASE_WAIT_MAX: Duration = Duration::from_secs(2);
const LEASE_PAUSE: Duration = Duration::from_millis(10);

/// What a sweep of a store looks for.
#[derive(Clone, Copy)]
enum Sweep {
    /// Only messages that wait for their dead letters.
    DeadLetters,
    /// Also the states of deleted queues and streams.
    Full,
}

fn unavailable(error: CoordinatorError) -> QueueError {
    QueueError::unavailable(format_args!("`{}` is not available: {error}", QUEUES.name))
}

impl QueueCalls<'_> {
    /// Creates `__queues` when the first queue needs it.
    pub(crate) async fn make_store(self) -> Result<(), QueueError> {
        let definition = definition_of(QUEUES, self.node.replicas.clock.now());
        self.broker.own_streams().make_table(definition).await.map(drop).map_err(|error| match error {
            NoTable::Taken => {
                let reason = "a user's stream has the name `__queues`: delete it first. But if it was the internal stream \
                              until its replicas were changed, keep it and finalize the upgrade";
                QueueError::Invalid(reason.to_owned())
            }
            NoTable::NotYet => QueueError::unavailable("the stream `__queues` cannot be created now"),
        })
    }

    /// Makes a request to the store that has the states of a queue, on whichever server that is.
    pub(crate) async fn ask_store(
        self,
        queue: u64,
        action: StoreAction,
        states: Vec<State>,
    ) -> Result<StoreAnswer, QueueError> {
        let coordinator = self.broker.own_streams().coordinator_of(QUEUES, store_partition_of(queue));
        let coordinator =
            coordinator.ok_or_else(|| QueueError::unavailable(format_args!("`{}` has no leader", QUEUES.name)))?;
        self.node
            .member
            .ask(&coordinator, StoreCall { queue, action, states })
            .await
            .map_err(QueueError::unavailable)?
    }

    /// The same on the store's server.
    pub(crate) async fn store_here(
        self,
        StoreCall { queue, action, states }: StoreCall,
    ) -> Result<StoreAnswer, QueueError> {
        let owner = self.wait_for_version(queue, queue).await?.creator.clone();
        let answer = |store: &mut Store| {
            let now = kafka_time(self.node.replicas.clock.now());
            if action == StoreAction::Load && states.iter().any(|state| store.is_leased(state.head.id, now)) {
                return None;
            }
            let is_full = self.node.queues.memory.room(owner.as_ref(), 0, store.page_bytes_of(queue)) < FREE_BYTES_MIN;
            // A full store creates no state. It still takes all writes, because acks are what frees its memory.
            let if_missing = if is_full { IfMissing::Skip } else { IfMissing::Create };
            let mut answer = StoreAnswer { is_full, ..StoreAnswer::default() };
            for state in states.iter().filter(|state| state.head.id.queue == queue) {
                match action {
                    StoreAction::Load => {
                        answer.states.extend(store.load(state.head, owner.as_ref(), if_missing));
                        store.begin_lease(state.head.id, now);
                    }
                    StoreAction::Save => {
                        let is_saved = store.save(state);
                        if is_saved {
                            answer.states.push(State { head: state.head, pages: Vec::new() });
                        }
                    }
                    StoreAction::Read | StoreAction::Describe => answer.states.extend(store.read(state.head.id)),
                }
            }
            if action == StoreAction::Describe {
                answer.progress = store.progress(queue, now);
            }
            Some(answer)
        };
        let store = self.store(store_partition_of(queue)).await?;
        let deadline = Instant::now() + LEASE_WAIT_MAX;
        loop {
            match store.with(answer).await.map_err(unavailable)? {
                Some(answer) => return Ok(answer),
                None if Instant::now() < deadline => sleep(LEASE_PAUSE).await,
                None => return Err(QueueError::unavailable("another replay of the queue is running: try again")),
            }
        }
    }

    pub(super) async fn store(self, partition: PartitionId) -> Result<Arc<Shard<Store>>, QueueError> {
        self.broker.own_streams().kept(&self.node.coordinators.queues, QUEUES, partition).await.map_err(unavailable)
    }

    /// The partitions of `__queues` that this server leads.
    pub(super) fn local_store_partitions(self) -> impl Iterator<Item = PartitionId> {
        let is_led = move |id: &PartitionId| {
            self.broker.own_streams().coordinator_of(QUEUES, *id).as_ref() == Some(self.broker.id())
        };
        (0..QUEUES.partitions).filter_map(PartitionId::new).filter(is_led)
    }

    /// Deletes the states of a store that belong to nothing. Has the leaders load those in which dead letters wait:
    /// after a change of leader, a queue without workers would otherwise never publish them.
    async fn sweep(self, partition: PartitionId, sweep: Sweep) -> Result<(), QueueError> {
        let store = self.store(partition).await?;
        let look = |store: &mut Store| {
            let ids = match sweep {
                Sweep::Full => Vec::from_iter(store.ids()),
                Sweep::DeadLetters => Vec::new(),
            };
            (ids, Vec::from_iter(store.with_dead_lettering()))
        };
        let ((mut ids, wanted), _) = store.apply(look).await.map_err(unavailable)?;
        ids.retain(|id| self.is_deleted(*id));
        if !ids.is_empty() {
            store.with(|store| ids.iter().for_each(|id| store.remove(*id))).await.map_err(unavailable)?;
        }

        let leaders = BTreeSet::from_iter(
            wanted.iter().filter_map(|id| Some((self.leader_of(id.stream_partition).ok()?, id.queue))),
        );
        join_all(
            leaders
                .iter()
                .map(|(leader, queue)| self.node.member.ask(leader, AskProgress { queue: *queue, activates: true })),
        )
        .await;
        Ok(())
    }

    /// Whether the queue or the stream of a state is gone, or the stream was taken out of the queue.
    fn is_deleted(self, StateId { queue, generation, stream_partition }: StateId) -> bool {
        // Each id is an index of the metadata log. A server that has not applied that index yet would take a new queue
        // for a deleted one, and delete its acks.
        if self.node.member.agreement.carried_out().get() < queue.max(generation).max(stream_partition.stream.get()) {
            return false;
        }
        let Some((queue, stream)) =
            self.with_id(queue).zip(self.node.replicas.streams.get_by_id(stream_partition.stream))
        else {
            return true;
        };
        generation != StateId::REPLAYS && queue.streams.get(&stream.name).is_none_or(|it| it.generation != generation)
    }
}

/// Does what queues need without a request, until the node is dropped.
pub(crate) async fn maintain_stores(node: Weak<Node>) {
    watch_tables(&node);
    let mut sweeping = JoinSet::new();
    let mut swept = BTreeMap::new();
    for tick in 1.. {
        let Some(broker) = Node::after(&node, TICK).await.map(Broker::of) else { return };
        let queues = broker.queues();
        let mut stored = Holdings::default();
        for holdings in broker.node.coordinators.queues.look(|store| store.holdings().clone()).values() {
            stored.add_all(holdings);
        }
        broker.node.queues.memory.note_stored(stored);
        if tick % SWEEP_TICKS != 0 || !broker.node.member.has_opened() {
            continue;
        }
        // No worker ever joins a queue with reports, so nothing else would start its task.
        for queue in queues.all().iter().filter(|queue| queue.settings().reports) {
            if queues.leaders_of(queue).contains_key(&Some(broker.id().clone())) {
                queues.activate(queue);
            }
        }
        // A sweep looks at all states again if the metadata has changed since the last one that has succeeded.
        while let Some(ended) = sweeping.try_join_next() {
            swept.extend(ended.ok().flatten());
        }
        if !sweeping.is_empty() {
            continue;
        }
        let index = broker.node.member.agreement.carried_out();
        for partition in queues.local_store_partitions() {
            let broker = broker.clone();
            let sweep = if swept.get(&partition) == Some(&index) { Sweep::DeadLetters } else { Sweep::Full };
            sweeping
                .spawn(async move { broker.queues().sweep(partition, sweep).await.ok().map(|()| (partition, index)) });
        }
    }
}

fn watch_tables(node: &Weak<Node>) {
    let Some(strong) = node.upgrade() else { return };
    let for_memory = Weak::clone(node);
    let for_names = Weak::clone(node);
    // This replaces the look of the coordinator, which knows only its own part.
    strong
        .shared_tables
        .watch(&MEMORY, move || Vec::from_iter(for_memory.upgrade().map(|it| it.queues.memory.table_use())));
    strong.shared_tables.watch(&QUEUE_NAMES, move || {
        // All servers know the table, and only the controller shows it.
        let node = for_names.upgrade().filter(|node| node.member.controller().as_ref() == Some(&node.member.id));
        Vec::from_iter(node.map(|node| {
            let state = node.member.metadata.state();
            let owner = state.queues().largest_owner();
            liftbridge_coordinator::TableUse { share: state.queues().share(owner), owner: owner.cloned() }
        }))
    });
}
