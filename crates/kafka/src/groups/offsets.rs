//! The offsets of one group.

use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};

use super::group::{ENTRY_BYTES, Group, Step};
use super::record::{Committed, GroupRecord};

/// The most bytes of the text that a client stores with an offset. Kafka has the same limit.
pub(crate) const METADATA_BYTES_MAX: usize = 4096;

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
        if !step.has_room && !self.offsets.contains_key(&place) {
            return Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
        }
        self.store_offset(place, Some(committed), step);
        Ok(())
    }

    /// Sets or deletes an offset without any check. Its retention begins now.
    pub(super) fn store_offset(&mut self, place: (String, i32), committed: Option<Committed>, step: &mut Step<'_>) {
        if committed.is_some() || self.offsets.contains_key(&place) {
            let committed = committed.map(|committed| Committed { at: step.now, ..committed });
            step.effects.records.push(GroupRecord::Offset(self.id.clone(), place.clone(), committed.clone()).encode());
            self.set_offset(place, committed);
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

    pub(super) fn set_offset(&mut self, place: (String, i32), committed: Option<Committed>) {
        let place_bytes = ENTRY_BYTES + place.0.len();
        let bytes = |committed: &Option<Committed>| committed.as_ref().map_or(0, |it| place_bytes + it.metadata.len());
        self.offsets_bytes += bytes(&committed);
        let before = match committed {
            Some(committed) => {
                self.used_at = self.used_at.max(committed.at);
                self.offsets.insert(place, committed)
            }
            None => self.offsets.remove(&place),
        };
        self.offsets_bytes -= bytes(&before);
    }
}
