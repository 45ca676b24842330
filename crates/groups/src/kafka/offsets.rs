//! The offsets of one group.

use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};

use super::group::{Group, Step};
use super::owner_budget::{ENTRY_BYTES, Held, OwnerBudget};
use super::record::{Committed, GroupRecord, KeptOffset, with_owners, with_pending};
use crate::copies::copy_header;
use crate::outputs::OutputIds;
use crate::pending::Transaction;

/// The most bytes of the text that a client stores with an offset. Kafka has the same limit.
pub const METADATA_BYTES_MAX: usize = 4096;
/// So much of that text is part of each offset's memory. A short text can then change its length without any room.
const METADATA_BYTES_INCLUDED: usize = 64;

impl KeptOffset {
    pub(super) fn held(&self, topic: &str) -> Held {
        Held { owner: self.owner.clone(), bytes: offset_bytes(topic, &self.committed) }
    }
}

pub(super) fn offset_bytes(topic: &str, committed: &Committed) -> usize {
    ENTRY_BYTES + topic.len() + committed.metadata.len().saturating_sub(METADATA_BYTES_INCLUDED)
}

impl Group {
    pub(super) fn commit(
        &mut self,
        place: (String, i32),
        committed: Committed,
        transaction: Option<Transaction>,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        if committed.metadata.len() > METADATA_BYTES_MAX {
            return Err(ErrorCode::OFFSET_METADATA_TOO_LARGE);
        }
        let no_room = ErrorCode::INVALID_COMMIT_OFFSET_SIZE;
        let itself = self.room_for_itself(&self.protocol_type, &mut step.room).ok_or(no_room)?;
        if let Some(transaction) = transaction {
            self.add_pending(place, committed, transaction, step)?;
        } else {
            let Held { owner, .. } = self.room_for_offset(&place, &committed, &mut step.room).ok_or(no_room)?;
            self.store_offset(place, Some(KeptOffset::new(committed, owner)), step);
        }
        self.owner = itself.owner;
        Ok(())
    }

    pub(super) fn room_for_offset(
        &self,
        place: &(String, i32),
        committed: &Committed,
        room: &mut OwnerBudget,
    ) -> Option<Held> {
        let before = self.offsets.get(place).map(|kept| kept.held(&place.0)).unwrap_or_default();
        room.resize(&before, offset_bytes(&place.0, committed))
    }

    /// Sets or deletes an offset without any check, and drops the pending ones. Its retention begins now.
    pub(super) fn store_offset(&mut self, place: (String, i32), mut kept: Option<KeptOffset>, step: &mut Step<'_>) {
        if kept.is_some() || self.offsets.contains_key(&place) || self.is_pending(&place) {
            if let Some(kept) = &mut kept {
                kept.committed.at = step.wall_time();
                kept.outputs = self.outputs_for(&place, &kept.committed).with_copied(&kept.outputs);
            }
            self.set_pending(&place, Vec::new());
            self.set_offset(place.clone(), kept);
            self.write_offset(place, step);
        }
    }

    /// The outputs that the next offset of a partition inherits. They end with its stream.
    pub(super) fn outputs_for(&self, place: &(String, i32), next: &Committed) -> OutputIds {
        let present = self.offsets.get(place).filter(|kept| kept.committed.stream_id == next.stream_id);
        present.map(|kept| kept.outputs.clone()).unwrap_or_default()
    }

    /// Writes the offset of a partition, and its pending ones, as they are in memory.
    pub(super) fn write_offset(&self, place: (String, i32), step: &mut Step<'_>) {
        let (kept, pending) = (self.offsets.get(&place), self.pending.get(&place));
        let record = GroupRecord::Offset(self.id.clone(), place, kept.map(|kept| kept.committed.clone())).encode();
        let mut record = with_pending(record, pending.map_or(&[], Vec::as_slice));
        record.headers.extend(kept.is_some_and(|kept| kept.is_copy).then(copy_header));
        record.headers.extend(kept.and_then(|kept| kept.outputs.header()));
        step.effects.records.push(with_owners(record, kept.map(|kept| kept.owner.as_ref())));
    }

    /// Removes an offset, unless a member has subscribed to its topic.
    pub(super) fn delete_offset(
        &mut self,
        place: (String, i32),
        subscribed: &[String],
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        if subscribed.binary_search(&place.0).is_ok() {
            return Err(ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC);
        }
        self.store_offset(place, None, step);
        Ok(())
    }

    /// The topics that the members read, ascending. `None` if the members are no consumers.
    pub(super) fn subscribed_topics(&self) -> Option<Vec<String>> {
        if !self.members.is_empty() && self.protocol_type != consumer_protocol::PROTOCOL_TYPE {
            return None;
        }
        let subscriptions = self.members.values().filter_map(|member| member.protocols.first());
        let mut topics =
            Vec::from_iter(subscriptions.filter_map(|(_, it)| consumer_protocol::subscribed_topics(it)).flatten());
        topics.extend(self.consumers.members.values().flat_map(|it| it.profile.topic_names()).map(str::to_owned));
        topics.sort_unstable();
        Some(topics)
    }

    pub(super) fn set_offset(&mut self, place: (String, i32), kept: Option<KeptOffset>) {
        if let Some(before) = self.offsets.remove(&place) {
            self.uncount_offset(&place.0, &before);
        }
        let Some(mut kept) = kept else { return };
        kept.owner = kept.owner.map(|owner| self.offsets_held.shared(owner));
        self.count_offset(&place.0, &kept);
        self.offsets.insert(place, kept);
    }

    pub(super) fn count_offset(&mut self, topic: &str, KeptOffset { committed, owner, outputs, .. }: &KeptOffset) {
        self.offsets_held.add(owner.as_ref(), (offset_bytes(topic, committed) + outputs.heap_bytes()) as u64);
        // A group that never had members has no record of its own.
        self.owner = self.owner.take().or_else(|| owner.clone());
        self.used_at = self.used_at.max(committed.at);
    }

    pub(super) fn uncount_offset(&mut self, topic: &str, KeptOffset { committed, owner, outputs, .. }: &KeptOffset) {
        self.offsets_held.remove(owner.as_ref(), (offset_bytes(topic, committed) + outputs.heap_bytes()) as u64);
    }
}
