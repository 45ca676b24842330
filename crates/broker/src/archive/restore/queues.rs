//! Restores queues with their states. A state names its queue and its stream by their ids, so it is stored anew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use liftbridge_metadata_raft::{DELAYS_LEVEL, Queue, QueuedStream};
use liftbridge_queues::{Head, Page, QueueError, State, StateId, Store, StoreAction, StreamPartition};
use liftbridge_types::{ArchivePointer, LeaderEpoch, Offset, StreamId, StreamName};
use tokio::time::{Instant, sleep};

use super::plan::{Plan, Planned};
use crate::broker::QueueCalls;
use crate::links::QueueDefinition;
use crate::queues::targets_of;

/// How long a restore waits for the leaders of `__queues`, which may be new.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The restored streams by their old names, each with its new id.
pub(super) type Restored<'a> = BTreeMap<&'a str, (&'a Planned, StreamId)>;

impl QueueCalls<'_> {
    /// Restores the queues that read a restored stream. Returns notes for the operator.
    pub(super) async fn restore(
        self,
        plan: &Plan,
        streams: &Restored<'_>,
        stores: &[Store],
    ) -> Result<Vec<String>, QueueError> {
        let mut notes = Vec::new();
        let mut states = BTreeMap::<_, Vec<_>>::new();
        for state in stores.iter().flat_map(|store| store.ids().filter_map(|id| store.read(id))) {
            states.entry(state.head.id.queue).or_default().push(state);
        }

        for old in &plan.catalogue.queues {
            let has_stream = old.streams.keys().any(|name| streams.contains_key(name.as_str()));
            if !(has_stream || old.streams.is_empty() && plan.restores_rights()) {
                continue;
            }
            let queue = match self.restore_definition(plan, old, streams, &mut notes).await {
                Err(error @ (QueueError::LevelNotReached | QueueError::Invalid(_) | QueueError::Full(_))) => {
                    notes.push(format!("the queue `{}` is left out: {error}", old.name.as_str().escape_debug()));
                    continue;
                }
                restored => restored?,
            };
            let own = states.remove(&old.id).into_iter().flatten();
            let mut own = try_join_all(own.filter_map(|state| remap_state(plan, state, old, &queue, streams))).await?;
            if self.broker.check_level(DELAYS_LEVEL).is_err() {
                own.iter_mut().for_each(cut_before_deferred);
            }
            notes.extend(missing_dead_letters_note(old, &own, streams));
            let deadline = Instant::now() + STORE_TIMEOUT;
            while let Err(error) = self.replace_states(queue.id, &own).await {
                if Instant::now() >= deadline {
                    return Err(error);
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(notes)
    }

    /// A queue that exists keeps its settings and its streams. So a copy of a stream under another name does not make
    /// it work through the same messages again.
    async fn restore_definition(
        self,
        plan: &Plan,
        old: &Queue,
        streams: &Restored<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Arc<Queue>, QueueError> {
        self.check_level()?;
        self.make_store().await?;
        let renamed = |name: &StreamName| streams.get(name.as_str()).map(|(it, _)| it.stream.definition.name.clone());
        let has_renamed_stream = old.streams.keys().any(|name| renamed(name).is_some_and(|new| new != *name));
        if old.is_jetstream_consumer() && has_renamed_stream {
            return Err(QueueError::Invalid("it is a JetStream consumer, and its stream has another name".to_owned()));
        }
        if old.settings().reports && has_renamed_stream {
            return Err(QueueError::Invalid("its reports name the streams by their old names".to_owned()));
        }

        let present = self.known(old.name.as_str());
        let new = || Queue::new(old.name.clone(), old.creator.clone(), old.has_kafka_defaults());
        let mut queue = present.as_deref().cloned().unwrap_or_else(new);
        for (name, queued) in &old.streams {
            let restored = streams.get(name.as_str());
            let name = renamed(name).unwrap_or_else(|| name.clone());
            if present.as_ref().is_some_and(|present| restored.is_none() || !present.streams.contains_key(&name)) {
                continue;
            }
            let restored = restored.filter(|(planned, _)| planned.stream.id == queued.stream_id);
            let (stream_id, pointers) =
                restored.map_or((StreamId::new(0), &[][..]), |(planned, id)| (*id, &planned.stream.pointers));
            let cut = |(pointer, start)| agreed_end(plan, pointer, LeaderEpoch::new(queued.generation), start);
            let starts = try_join_all(pointers.iter().zip(queued.starts.iter().copied()).map(cut)).await?;
            queue.streams.insert(name, QueuedStream { generation: 0, stream_id, starts });
        }
        if present.is_none() {
            let definition = QueueDefinition::of(old);
            if definition.needs_delays_level() && self.broker.check_level(DELAYS_LEVEL).is_err() {
                let reason = format!("`order` and `paused` need feature level {DELAYS_LEVEL}: finalize the upgrade");
                return Err(QueueError::Invalid(reason));
            }
            let mut texts = definition.settings;
            if let Some(target) = old.settings().dead_letter.as_ref().and_then(renamed) {
                texts.insert("dead-letter".to_owned(), target.to_string());
            }
            queue.set_texts(texts)?;
            queue.is_share_group = old.is_share_group;
            queue.assigned_owner.clone_from(&old.assigned_owner);

            let missing = targets_of(&queue).into_iter().filter(|target| self.broker.agreed(target).is_none());
            notes.extend(missing.map(|target| {
                format!(
                    "the queue `{}` needs the stream `{target}`: restore or create it",
                    old.name.as_str().escape_debug()
                )
            }));
        } else if queue.settings().dead_letter.as_ref().is_some_and(|target| renamed(target).as_ref() == Some(target)) {
            // Otherwise the restored letters would count as those of a deleted queue with the same name.
            queue.set_created_at(old.created_at());
        }
        self.commit(queue).await?.ok_or_else(|| QueueError::unavailable("the queue is being changed"))
    }

    /// Stores states from a backup or from another cluster. A state with which workers have begun here is kept.
    pub(crate) async fn replace_states(self, queue: u64, states: &[State]) -> Result<(), QueueError> {
        let loaded = self.ask_store(queue, StoreAction::Load, states.iter().map(claim_of).collect()).await?;
        let present = BTreeMap::from_iter(loaded.states.iter().map(|state| (state.head.id, state)));
        let changes =
            Vec::from_iter(states.iter().filter_map(|state| replacement(present.get(&state.head.id)?, state)));
        let change_count = changes.len();
        let saved = self.ask_store(queue, StoreAction::Save, changes).await?;
        if present.len() == states.len() && saved.states.len() == change_count {
            Ok(())
        } else if loaded.is_full {
            Err(QueueError::Full("the states do not fit: raise `limits.queues.bytes`".to_owned()))
        } else {
            Err(QueueError::unavailable("a leader has loaded the queue meanwhile"))
        }
    }
}

/// A claim is stored without pages, and stays if a crash follows. So it must not pass a message that a page lists.
fn claim_of(state: &State) -> State {
    let mut claim = State { head: state.head, pages: Vec::new() };
    if let Some(first) = state.pages.first() {
        claim.cut_at(Page::span(first.number).start);
    }
    claim
}

/// The write that turns a state that was just loaded into the wanted one.
fn replacement(loaded: &State, wanted: &State) -> Option<State> {
    if loaded.head.totals.delivered > wanted.head.totals.delivered {
        return None;
    }
    let mut pages = BTreeMap::from_iter(loaded.pages.iter().map(|it| (it.number, Page::with_pending(it.number, []))));
    pages.extend(wanted.pages.iter().map(|page| (page.number, page.clone())));
    Some(State { head: Head { term: loaded.head.term, write: 1, ..wanted.head }, pages: pages.into_values().collect() })
}

/// An earlier release cannot read a page with delayed or blocked messages. The queue begins anew at the first such
/// page.
fn cut_before_deferred(state: &mut State) {
    if let Some(first) = state.pages.iter().find(|page| page.has_deferred()) {
        state.cut_at(Page::span(first.number).start);
    }
}

/// A dead letter stream that is not tiered has its letters only in backups.
fn missing_dead_letters_note(old: &Queue, states: &[State], streams: &Restored<'_>) -> Option<String> {
    let target = old.settings().dead_letter.as_ref()?;
    let stored: u64 = streams.get(target.as_str())?.0.stream.pointers.iter().map(|pointer| pointer.end.get()).sum();
    let dead: u64 = states.iter().flat_map(|state| state.head.totals.dead).sum();
    let name = old.name.as_str().escape_debug();
    (stored < dead).then(|| {
        format!(
            "the queue `{name}` has made {dead} dead letters, and `{target}` is restored with {stored}. `queues seek` \
             redelivers their messages"
        )
    })
}

/// A leader cuts a state to its log only when it loads it. So a state can be ahead: see [`Head::known_epoch`].
async fn agreed_end(
    plan: &Plan,
    pointer: &ArchivePointer,
    epoch: LeaderEpoch,
    next_offset: Offset,
) -> Result<Offset, QueueError> {
    plan.archives.end_of_epoch(pointer, epoch, next_offset).await.map_err(QueueError::unavailable)
}

/// A state under the new ids, cut to the restored messages. `None` if its stream is not restored for this queue.
fn remap_state(
    plan: &Plan,
    mut state: State,
    old: &Queue,
    queue: &Queue,
    streams: &Restored<'_>,
) -> Option<impl Future<Output = Result<State, QueueError>>> {
    let StateId { generation, stream_partition: StreamPartition { stream, partition }, .. } = state.head.id;
    let (Planned { old_name, stream: restored, .. }, stream) =
        *streams.values().find(|(it, _)| it.stream.id == stream)?;
    let (generation, epoch) = match generation {
        // Replays note no epoch.
        StateId::REPLAYS => (generation, LeaderEpoch::new(u64::MAX)),
        _ if old.streams.get(old_name.as_str())?.generation != generation => return None,
        _ => (queue.streams.get(&restored.definition.name)?.generation, state.head.known_epoch()),
    };
    let pointer = restored.pointers.get(partition.get() as usize)?;
    let id = StateId { queue: queue.id, generation, stream_partition: StreamPartition { stream, partition } };
    Some(async move {
        // New messages will get the offsets after the restored ones, and must not count as done.
        state.cut_at(agreed_end(plan, pointer, epoch, state.head.next_offset).await?);
        state.release_locks();
        let head = Head { totals: state.head.totals, ..Head::new(id, LeaderEpoch::default(), state.head.next_offset) };
        Ok(State { head, pages: state.pages })
    })
}

#[cfg(test)]
mod tests {
    use liftbridge_queues::IfMissing;
    use liftbridge_types::PartitionId;

    use super::*;

    fn state_with_pending(offset: u64) -> State {
        let stream_partition = StreamPartition { stream: StreamId::new(1), partition: PartitionId::default() };
        let id = StateId { queue: 2, generation: 3, stream_partition };
        let offset = Offset::new(offset);
        let pages = vec![Page::with_pending(Page::number_of(offset), [offset])];
        State { head: Head::new(id, LeaderEpoch::default(), Offset::new(9000)), pages }
    }

    #[test]
    fn a_crash_after_the_claim_skips_no_message() {
        assert_eq!(claim_of(&state_with_pending(3000)).head.next_offset, Offset::new(2048));
    }

    #[test]
    fn a_replacement_leaves_no_former_page() {
        let mut store = Store::default();
        for wanted in [state_with_pending(5), state_with_pending(3000)] {
            let loaded = store.load(claim_of(&wanted).head, None, IfMissing::Create).unwrap();
            assert!(store.save(&replacement(&loaded, &wanted).unwrap()));
            let stored = store.read(wanted.head.id).unwrap();
            assert_eq!(stored.pages, wanted.pages);
            assert_eq!(stored.head.next_offset, wanted.head.next_offset);
        }
    }

    #[test]
    fn a_state_with_which_workers_have_begun_is_kept() {
        let mut loaded = state_with_pending(5);
        loaded.head.totals.delivered = 1;
        assert_eq!(replacement(&loaded, &state_with_pending(3000)), None);
    }
}
