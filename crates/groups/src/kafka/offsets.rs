//! The offsets of one group.

use liftbridge_auth::Owner;
use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};

use super::group::{ENTRY_BYTES, Group, Step};
use super::record::{Committed, GroupRecord, with_owners};
use super::room::{Held, Room};

/// The most bytes of the text that a client stores with an offset. Kafka has the same limit.
pub const METADATA_BYTES_MAX: usize = 4096;
/// So much of that text is part of each offset's memory. A short text can then change its length without any room.
const METADATA_BYTES_INCLUDED: usize = 64;

/// An offset in memory.
#[derive(Clone, Debug)]
pub struct KeptOffset {
    pub committed: Committed,
    pub(super) owner: Option<Owner>,
}

impl KeptOffset {
    fn held(&self, topic: &str) -> Held {
        Held { owner: self.owner.clone(), bytes: offset_bytes(topic, &self.committed) }
    }
}

fn offset_bytes(topic: &str, committed: &Committed) -> usize {
    ENTRY_BYTES + topic.len() + committed.metadata.len().saturating_sub(METADATA_BYTES_INCLUDED)
}

impl Group {
    pub(super) fn commit(
        &mut self,
        place: (String, i32),
        committed: Committed,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        if committed.metadata.len() > METADATA_BYTES_MAX {
            return Err(ErrorCode::OFFSET_METADATA_TOO_LARGE);
        }
        let itself = self.room_for_itself(&self.protocol_type, &mut step.room);
        let (itself, Held { owner, .. }) = itself
            .and_then(|itself| Some((itself, self.room_for_offset(&place, &committed, &mut step.room)?)))
            .ok_or(ErrorCode::INVALID_COMMIT_OFFSET_SIZE)?;
        self.owner = itself.owner;
        self.store_offset(place, Some(KeptOffset { committed, owner }), step);
        Ok(())
    }

    pub(super) fn room_for_offset(
        &self,
        place: &(String, i32),
        committed: &Committed,
        room: &mut Room,
    ) -> Option<Held> {
        let before = self.offsets.get(place).map(|kept| kept.held(&place.0)).unwrap_or_default();
        room.resize(&before, offset_bytes(&place.0, committed))
    }

    /// Sets or deletes an offset without any check. Its retention begins now.
    pub(super) fn store_offset(&mut self, place: (String, i32), mut kept: Option<KeptOffset>, step: &mut Step<'_>) {
        if kept.is_some() || self.offsets.contains_key(&place) {
            kept.iter_mut().for_each(|kept| kept.committed.at = step.now);
            let committed = kept.as_ref().map(|kept| kept.committed.clone());
            let record = GroupRecord::Offset(self.id.clone(), place.clone(), committed).encode();
            step.effects.records.push(with_owners(record, kept.iter().map(|kept| kept.owner.as_ref())));
            self.set_offset(place, kept);
        }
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
        topics.sort_unstable();
        Some(topics)
    }

    pub(super) fn set_offset(&mut self, place: (String, i32), kept: Option<KeptOffset>) {
        if let Some(Held { owner, bytes }) = self.offsets.remove(&place).map(|before| before.held(&place.0)) {
            self.offsets_held.remove(owner.as_ref(), bytes as u64);
        }
        let Some(KeptOffset { committed, owner }) = kept else { return };
        let owner = owner.map(|owner| self.offsets_held.shared(owner));
        self.offsets_held.add(owner.as_ref(), offset_bytes(&place.0, &committed) as u64);
        // A group that never had members has no record of its own.
        self.owner = self.owner.take().or_else(|| owner.clone());
        self.used_at = self.used_at.max(committed.at);
        self.offsets.insert(place, KeptOffset { committed, owner });
    }
}
