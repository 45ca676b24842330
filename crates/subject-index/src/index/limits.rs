//! What the settings of a stream take away: its oldest messages, and those that newer ones of their subject replace.

use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset, Timestamp};

use super::{Detail, IndexedMessage, SubjectIndex};
use crate::block::NotLoaded;
use crate::subjects::SubjectId;

impl SubjectIndex {
    /// The bytes of all messages that the limits of the whole stream have hidden so far.
    pub fn hidden_bytes(&self) -> u64 {
        self.hidden_bytes
    }

    /// Forgets the messages before the offset where readers begin.
    ///
    /// # Errors
    /// Call it again after the load.
    pub fn remove_before(&mut self, start: Offset) -> Result<(), NotLoaded> {
        while let Some(first) = self.blocks.front().filter(|first| first.offsets.start < start) {
            let end = first.offsets.end;
            if end <= start {
                self.remove_first_block();
            } else {
                self.remove_first_message().map_err(|_| NotLoaded(start..end))?;
            }
        }
        self.start = self.start.max(start);
        self.pass(start);
        Ok(())
    }

    /// Takes away messages until the stream and each subject are within their limits. Without `now`, none is too old.
    ///
    /// # Errors
    /// Call it again after the load.
    pub fn enforce(&mut self, limits: &JetStreamSettings, now: Option<Timestamp>) -> Result<(), NotLoaded> {
        self.settle()?;
        if let Some(limit) = limits.subject_messages_max.filter(|_| self.detail == Detail::Messages)
            && self.subject_count_bound.is_none_or(|bound| bound > limit)
        {
            let above = self.subjects.iter().filter(|(_, state)| state.count > limit).map(|(id, _)| id);
            Vec::from_iter(above).into_iter().for_each(|subject| self.keep_last(subject, limit));
            self.subject_count_bound = Some(limit);
            // Unlike a new message, a new limit does not move the end.
            self.unchanged_from = self.end.next();
        }
        self.hide_oldest(limits, now)?;
        self.forget_needless_expiries();
        Ok(())
    }

    /// Takes away what the newest message replaces, in the order of nats-server.
    pub(super) fn replace_by(
        &mut self,
        subject: SubjectId,
        message: IndexedMessage<'_>,
        limits: Option<&JetStreamSettings>,
    ) {
        let limit = limits.and_then(|limits| limits.subject_messages_max);
        self.subject_count_bound = self.subject_count_bound.zip(limit).map(|(bound, limit)| bound.max(limit));
        self.keep_last(subject, limit.unwrap_or(u64::MAX));
        if let Some(limits) = limits {
            let hidden = self.hide_oldest(limits, None);
            debug_assert_eq!(hidden, Ok(()), "all blocks have their entries");
        }
        if message.is_rollup {
            self.keep_last(subject, 1);
        }
    }

    fn keep_last(&mut self, subject: SubjectId, count: u64) {
        while let Some(oldest) = self.subjects.get(subject).filter(|it| it.count > count).and_then(|it| it.nth(0)) {
            let position = self.position_from(oldest);
            let Some(entry) = self.blocks.get_mut(position).and_then(|block| block.take(oldest)) else { return };
            self.on_taken(position, &[entry]);
            self.removed.add_unrecorded(oldest);
            self.unrecorded_bytes += u64::from(entry.bytes);
            self.unchanged_from = self.unchanged_from.max(self.end);
        }
    }

    fn hide_oldest(&mut self, limits: &JetStreamSettings, now: Option<Timestamp>) -> Result<(), NotLoaded> {
        // A stream that refuses new messages keeps the old ones, also when its limit is lowered.
        let in_force = |limit: Option<u64>| limit.filter(|_| limits.discard == DiscardPolicy::Old).unwrap_or(u64::MAX);
        let count_max = in_force(limits.messages_max);
        let bytes_max = in_force(limits.bytes_max);
        let is_expired = |time| now.zip(limits.age_max).is_some_and(|(now, age)| now.since(time) >= age);
        while let Some(first) = self.blocks.front() {
            let bytes_before = self.bytes;
            let is_too_large = self.count > count_max || self.bytes > bytes_max;
            let has_spare_block = self.count - first.count >= count_max || self.bytes - first.bytes >= bytes_max;
            if has_spare_block || !is_too_large && is_expired(first.newest_time) {
                self.remove_first_block();
            } else if is_too_large || is_expired(first.first_time) {
                self.remove_first_message()?;
            } else {
                break;
            }
            self.hidden_bytes += bytes_before - self.bytes;
            if is_too_large {
                self.limited_end = self.start;
            }
        }
        Ok(())
    }

    fn remove_first_block(&mut self) {
        self.start = self.blocks.front().map_or(self.start, |first| first.offsets.end);
        self.remove_block(0);
    }

    fn remove_first_message(&mut self) -> Result<(), NotLoaded> {
        let Some(first) = self.blocks.front_mut() else { return Ok(()) };
        let entry = first.take(first.offsets.start).ok_or_else(|| NotLoaded(first.offsets.clone()))?;
        self.start = entry.offset.next();
        self.on_taken(0, &[entry]);
        Ok(())
    }
}
