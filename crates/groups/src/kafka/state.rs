//! All groups of one partition of `__kafka_groups`, with their timers and their memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Holdings, Machine, Millis, Refused, SharedTable, TableUse, Ticket};
use liftbridge_kafka_codec::messages::{heartbeat, join_group, sync_group};
use liftbridge_kafka_codec::{DecodeError, ErrorCode};
use liftbridge_partition::{JoinTicket, Joins, Marker};
use liftbridge_types::{Header, ProducerId, StreamId};

use super::consumer::{Catalog, Consumer, Partition};
use super::fencing::Committer;
use super::group::{Deferred, Group, Joiner, Phase, Step};
use super::heartbeats::{ConsumerHeartbeat, HeartbeatResult};
use super::owner_budget::{MEMORY, OwnerBudget};
use super::record::{Committed, GroupRecord, KeptOffset, StoredEpoch, StoredGroup, owners_in, pending_in};
use super::rules::GroupRules;
use crate::copies::{CopiedPosition, is_copy};
use crate::outputs::OutputIds;
use crate::pending::{KeepsPositions, Transaction};

/// How long a marker is remembered at least. An offset whose join takes longer may have to be sent again.
const MARKERS_KEPT_MS: Millis = 10_000;

/// An offset that an operator or a restore sets. `None` deletes it.
#[derive(Clone, Debug)]
pub(super) struct OffsetChange {
    pub(super) group: String,
    pub(super) place: (String, i32),
    pub(super) committed: Option<Committed>,
}

#[derive(Debug, Default)]
struct Entry {
    group: Group,
    /// Its place in `timers`. Heartbeats do not move it, so nothing may be due then.
    timer: Option<Millis>,
    holdings: Holdings,
    transactions: BTreeSet<Transaction>,
}

#[derive(Debug)]
pub struct Groups {
    rules: GroupRules,
    entries: BTreeMap<String, Entry>,
    timers: BTreeSet<(Millis, String)>,
    /// The groups in which each producer has pending offsets.
    producers: BTreeSet<(ProducerId, String)>,
    /// The latest markers, and when the older ones were last forgotten.
    joins: Joins,
    swept_at: Millis,
    pub(super) holdings: Holdings,
    now: Millis,
    pub(super) effects: Effects<Deferred>,
}

impl Machine for Groups {
    type Answer = Deferred;

    const TABLE: &'static SharedTable = &MEMORY;
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    /// After the loading, the groups are ahead of their records: members that join are in none.
    const FOLLOWS_LOG: bool = false;

    fn replay(&mut self, Record { key, value, headers, .. }: &Record) -> Result<(), String> {
        self.take_in(key.as_deref().unwrap_or_default(), value, headers).map_err(|error| error.to_string())
    }

    /// Starts the sessions and timers of the groups that the log had.
    fn begin(&mut self, now: Millis) {
        self.now = now;
        for id in Vec::from_iter(self.entries.keys().cloned()) {
            self.change(&id, |group, step| {
                group.members.values_mut().for_each(|member| member.heard_at = now);
                group.resume_consumers(step);
            });
        }
    }

    /// Ends the sessions, rebalances and groups that are due.
    fn pass_time(&mut self, now: Millis) {
        self.now = self.now.max(now);
        if self.now - self.swept_at >= MARKERS_KEPT_MS {
            self.joins.sweep(|_| false);
            self.swept_at = self.now;
        }
        while let Some((_, id)) = self.timers.first().filter(|(due, _)| *due <= self.now).cloned() {
            self.change(&id, Group::pass_time);
        }
    }

    fn deadline(&self) -> Option<Millis> {
        self.timers.first().map(|(due, _)| *due)
    }

    fn effects(&mut self) -> &mut Effects<Deferred> {
        &mut self.effects
    }

    fn table_use(&self) -> TableUse {
        self.holdings.table_use(self.rules.bytes_max as u64)
    }
}

impl KeepsPositions for Groups {
    fn open_transactions(&self) -> Vec<Transaction> {
        let ids = BTreeSet::from_iter(self.producers.iter().map(|(_, id)| id));
        let open = ids.into_iter().filter_map(|id| self.entries.get(id)).flat_map(|entry| &entry.transactions);
        BTreeSet::from_iter(open).into_iter().copied().collect()
    }

    fn end_transaction(&mut self, marker: &Marker, outputs: &OutputIds, is_deleted: impl Fn(StreamId) -> bool) {
        // A late marker is refused here, but it still ends the offsets of its own transaction.
        let _ = self.joins.admit_marker(marker, false);
        let producer = marker.producer.id;
        let groups = self.producers.range((producer, String::new())..).take_while(|(it, _)| *it == producer);
        for (_, id) in Vec::from_iter(groups.cloned()) {
            self.change(&id, |group, step| group.end_transaction(marker, outputs, &is_deleted, step));
        }
    }
}

impl Groups {
    pub fn new(rules: GroupRules, now: Millis) -> Self {
        let (entries, timers, producers, joins, holdings, effects) = Default::default();
        Self { rules, entries, timers, producers, joins, swept_at: now, holdings, now, effects }
    }

    pub(super) fn take_in(&mut self, key: &[u8], value: &[u8], headers: &[Header]) -> Result<(), DecodeError> {
        let (now, mut owners) = (self.now, owners_in(headers));
        match GroupRecord::decode(key, value)? {
            Some(GroupRecord::Group(id, stored)) => {
                self.entry(&id).group.restore(stored.unwrap_or_else(StoredGroup::default), owners, now)
            }
            Some(GroupRecord::Offset(id, place, committed)) => {
                let kept = committed.map(|committed| KeptOffset {
                    committed,
                    is_copy: is_copy(headers),
                    outputs: OutputIds::in_headers(headers),
                    owner: owners.next().flatten(),
                });
                let group = &mut self.entry(&id).group;
                group.set_pending(&place, pending_in(headers)?);
                group.set_offset(place, kept);
            }
            Some(GroupRecord::Epoch(id, stored)) => {
                let group = &mut self.entry(&id).group;
                group.consumers.is_used = stored.is_some();
                if let Some(StoredEpoch { epoch, at }) = stored {
                    (group.generation, group.used_at) = (epoch, at);
                    (group.owner, group.assignments_held.owner) = (owners.next().flatten(), owners.next().flatten());
                }
            }
            Some(GroupRecord::Consumer(id, slot, stored)) => {
                let members = &mut self.entry(&id).group.consumers.members;
                members.remove(&slot);
                members.extend(stored.map(|it| (slot, Consumer::restored(slot, *it, owners.next().flatten()))));
            }
            None => {}
        }
        Ok(())
    }

    pub fn get(&self, id: &str) -> Option<&Group> {
        self.entries.get(id).map(|entry| &entry.group)
    }

    /// All groups, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.entries.values().map(|entry| &entry.group)
    }

    pub fn join(&mut self, request: &join_group::Request, joiner: &Joiner, catalog: &dyn Catalog, ticket: Ticket) {
        self.change_for(joiner.owner.as_ref(), &request.group_id, |group, step| {
            group.join(request, joiner, catalog, ticket, step)
        });
    }

    pub fn sync(&mut self, request: &sync_group::Request, owner: Option<&Owner>, ticket: Ticket) {
        self.change_for(owner, &request.group_id, |group, step| group.sync(request, ticket, step));
    }

    /// The caller has checked [`ConsumerHeartbeat::broken_rule`].
    pub fn consumer_heartbeat(
        &mut self,
        beat: &ConsumerHeartbeat,
        catalog: &dyn Catalog,
    ) -> Result<HeartbeatResult, ErrorCode> {
        self.change_for(beat.joiner.owner.as_ref(), &beat.request.group_id, |group, step| {
            group.beat(beat, catalog, step)
        })
    }

    pub fn heartbeat(&mut self, request: &heartbeat::Request, catalog: &dyn Catalog) -> Result<(), ErrorCode> {
        let group = &mut self.entries.get_mut(&request.group_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?.group;
        if group.consumers.is_used {
            return self.change(&request.group_id, |group, step| group.heartbeat_mixed(request, catalog, step));
        }
        group.hear((&request.member_id, request.group_instance_id.as_deref()), request.generation_id, self.now)?;
        if group.phase == Phase::PreparingRebalance { Err(ErrorCode::REBALANCE_IN_PROGRESS) } else { Ok(()) }
    }

    /// Returns the outcome for each member, which is named by its id and its instance.
    pub fn leave<'a>(&mut self, id: &str, members: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Vec<ErrorCode> {
        self.change(id, |group, step| {
            members.map(|(member, instance)| ErrorCode::of(&group.leave(member, instance, step))).collect()
        })
    }

    /// Call this before a transaction's coordinator is asked to add this partition.
    pub fn join_ticket(&mut self) -> JoinTicket {
        self.joins.ticket()
    }

    /// Refuses the coordinator's answer if the marker has overtaken it. A repetition of the marker would put the
    /// transaction's offsets over newer ones. Clients try again after the code, and then hear the coordinator.
    pub fn check_not_ended(&mut self, ticket: JoinTicket, transaction: Transaction) -> Result<(), ErrorCode> {
        let joined = self.joins.join(ticket, transaction.producer, transaction.serial, None);
        joined.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
    }

    /// Returns the outcome for each offset.
    pub fn commit(
        &mut self,
        id: &str,
        committer: Committer<'_>,
        offsets: Vec<((String, i32), Committed)>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.change_for(committer.owner, id, |group, step| {
            let partitions =
                offsets.iter().map(|((_, number), it)| Partition { stream_id: it.stream_id, number: *number });
            group.check_commit(committer, partitions, step.now)?;
            Ok(offsets
                .into_iter()
                .map(|(place, committed)| ErrorCode::of(&group.commit(place, committed, committer.transaction, step)))
                .collect())
        })
    }

    /// Returns the outcome for each offset.
    pub fn delete_offsets(&mut self, id: &str, places: Vec<(String, i32)>) -> Result<Vec<ErrorCode>, ErrorCode> {
        let subscribed = self.get(id).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?.subscribed_topics();
        let subscribed = subscribed.ok_or(ErrorCode::NON_EMPTY_GROUP)?;
        Ok(self.change(id, |group, step| {
            places.into_iter().map(|place| ErrorCode::of(&group.delete_offset(place, &subscribed, step))).collect()
        }))
    }

    /// Makes the changes without any check, as a restore needs it. Members wait for the offsets of a stream that is
    /// being restored, and the offsets have fitted into the memory of the old cluster.
    /// Each gets an owner at its next commit.
    pub(super) fn store_offsets(&mut self, changes: Vec<OffsetChange>) {
        for OffsetChange { group, place, committed } in changes {
            let kept = committed.map(|committed| KeptOffset { is_copy: true, ..KeptOffset::new(committed, None) });
            self.change(&group, |group, step| group.store_offset(place, kept, step));
        }
    }

    /// Makes all of an operator's changes, or none. Deletes a group that is left without an offset that `counts`.
    pub(super) fn move_offsets(
        &mut self,
        changes: Vec<OffsetChange>,
        owner: Option<&Owner>,
        copy: Option<&CopiedPosition>,
        counts: impl Fn(&str, &Committed) -> bool,
    ) -> Result<(), ErrorCode> {
        let (mut emptied, mut room, mut checked) = (BTreeSet::new(), self.room_of(owner), Vec::new());
        let mut founded = BTreeSet::new();
        for OffsetChange { group: id, place, committed } in changes {
            let new = Group { id: id.clone(), ..Group::default() };
            let group = self.get(&id).unwrap_or(&new);
            if group.phase != Phase::Empty {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            }
            let is_own = |kept: &KeptOffset| !kept.is_copy && counts(&place.0, &kept.committed);
            let has_own = group.is_pending(&place) || group.offsets.get(&place).is_some_and(is_own);
            if has_own && copy.is_some_and(|copy| !copy.terms.replaces_own) {
                continue;
            }
            let Some(committed) = committed else {
                emptied.insert(id.clone());
                checked.push((id, place, None));
                continue;
            };
            let is_there = !group.is_void() || !founded.insert(id.clone());
            let has_room = is_there || group.room_for_itself("", &mut room).is_some();
            let Some(held) = group.room_for_offset(&place, &committed, &mut room).filter(|_| has_room) else {
                self.note_refusal(room);
                return Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
            };
            let outputs = copy.map(|copy| copy.outputs.clone()).unwrap_or_default();
            checked.push((
                id,
                place,
                Some(KeptOffset { committed, is_copy: copy.is_some(), outputs, owner: held.owner }),
            ));
        }
        for (id, place, kept) in checked {
            self.change(&id, |group, step| group.store_offset(place, kept, step));
        }
        for id in emptied {
            let has_offset = |group: &Group| group.offsets.iter().any(|((topic, _), it)| counts(topic, &it.committed));
            if self.get(&id).is_some_and(|group| !has_offset(group) && group.pending.is_empty()) {
                self.change(&id, Group::delete);
            }
        }
        Ok(())
    }

    pub fn delete(&mut self, id: &str) -> Result<(), ErrorCode> {
        if self.get(id).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?.phase != Phase::Empty {
            return Err(ErrorCode::NON_EMPTY_GROUP);
        }
        self.change(id, Group::delete);
        Ok(())
    }

    fn entry(&mut self, id: &str) -> &mut Entry {
        let new = || Entry { group: Group { id: id.to_owned(), ..Group::default() }, ..Entry::default() };
        self.entries.entry(id.to_owned()).or_insert_with(new)
    }

    fn room_of(&self, owner: Option<&Owner>) -> OwnerBudget {
        OwnerBudget {
            owner: owner.cloned(),
            share: self.holdings.share(owner, self.rules.bytes_max as u64),
            refusal: None,
        }
    }

    fn note_refusal(&mut self, OwnerBudget { owner, refusal, .. }: OwnerBudget) {
        self.effects.refusals.extend(refusal.map(|table| Refused { table, owner }));
    }

    /// A change that takes no room.
    fn change<T>(&mut self, id: &str, change: impl FnOnce(&mut Group, &mut Step<'_>) -> T) -> T {
        self.change_for(None, id, change)
    }

    /// Changes a group, which need not exist. Then brings its type, its timer, its memory and its producers up to date.
    fn change_for<T>(
        &mut self,
        owner: Option<&Owner>,
        id: &str,
        change: impl FnOnce(&mut Group, &mut Step<'_>) -> T,
    ) -> T {
        let Entry { mut group, timer, holdings, transactions } = std::mem::take(self.entry(id));
        let mut step =
            Step { now: self.now, room: self.room_of(owner), rules: &self.rules, effects: &mut self.effects };
        let result = change(&mut group, &mut step);
        group.maybe_become_classic(&mut step);
        let Step { room, .. } = step;
        self.note_refusal(room);
        self.holdings.remove_all(&holdings);
        timer.map(|due| self.timers.remove(&(due, id.to_owned())));
        for transaction in transactions {
            self.producers.remove(&(transaction.producer.id, id.to_owned()));
        }
        if group.is_void() {
            self.entries.remove(id);
        } else {
            let entry = Entry {
                timer: group.deadline(&self.rules),
                holdings: group.holdings(),
                transactions: group.transactions(),
                group,
            };
            self.producers.extend(entry.transactions.iter().map(|it| (it.producer.id, id.to_owned())));
            self.holdings.add_all(&entry.holdings);
            self.timers.extend(entry.timer.map(|due| (due, id.to_owned())));
            *self.entry(id) = entry;
        }
        result
    }
}
