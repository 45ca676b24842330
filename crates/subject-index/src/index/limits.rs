//! What the settings of a stream take away: its oldest messages, and those that newer ones of their subject replace.
//!
//! In a work queue or an interest stream, finished messages must not count against a limit, and only the leader knows
//! which those are. So the limits on counts and bytes take nothing here. The leader removes the finished messages, and
//! then the [excess](SubjectIndex::excess).

use std::ops::Range;

use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset, Timestamp};

use super::{Detail, IndexedMessage, SubjectIndex};
use crate::block::NotLoaded;
use crate::offset_set::OffsetSet;
use crate::subjects::SubjectId;

/// The most single messages in one excess.
const EXCESS_AT_ONCE_MAX: usize = 65_536;

/// How far a work queue or an interest stream may exceed its limits between two removals.
const OVERDRAFT: Capacity = Capacity { count: 262_144, bytes: 256 * 1024 * 1024 };

/// The limits on all messages of a stream together.
#[derive(Clone, Copy)]
struct Capacity {
    count: u64,
    bytes: u64,
}

impl Capacity {
    const UNLIMITED: Self = Self { count: u64::MAX, bytes: u64::MAX };

    fn of(limits: &JetStreamSettings) -> Self {
        // A stream that refuses new messages keeps the old ones, also when its limit is lowered.
        if limits.discard == DiscardPolicy::New {
            return Self::UNLIMITED;
        }
        Self { count: limits.messages_max.unwrap_or(u64::MAX), bytes: limits.bytes_max.unwrap_or(u64::MAX) }
    }

    /// What is left after these messages. `None` if they do not fit.
    fn after(self, count: u64, bytes: u64) -> Option<Self> {
        Some(Self { count: self.count.checked_sub(count)?, bytes: self.bytes.checked_sub(bytes)? })
    }
}

/// The limit for each subject, if an index applies it by itself.
fn own_subject_limit(limits: &JetStreamSettings) -> Option<u64> {
    limits.subject_messages_max.filter(|_| !limits.removes_finished())
}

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
        if let Some(limit) = own_subject_limit(limits).filter(|_| self.detail == Detail::Messages)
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

    /// The messages that are beyond the limits if only those before `end` count. While there are some beyond the limit
    /// for each subject, it returns only those, because their removal also makes room in the stream.
    ///
    /// # Errors
    /// Call it again after the load.
    pub fn excess(&self, limits: &JetStreamSettings, end: Offset) -> Result<OffsetSet, NotLoaded> {
        let counted = self.start..end.max(self.start);
        let of_subjects = limits.subject_messages_max.map(|limit| self.excess_of_subjects(limit, &counted));
        match of_subjects.filter(|excess| !excess.is_empty()) {
            Some(excess) => Ok(excess),
            None => Ok((self.start..self.start_within(Capacity::of(limits), &counted)?).into()),
        }
    }

    /// Whether its leader is so late with removing the excess that publishers have to wait.
    pub fn is_far_beyond(&self, limits: &JetStreamSettings) -> bool {
        let Capacity { count, bytes } = Capacity::of(limits);
        limits.removes_finished()
            && OVERDRAFT.after(self.count.saturating_sub(count), self.bytes.saturating_sub(bytes)).is_none()
    }

    fn excess_of_subjects(&self, limit: u64, counted: &Range<Offset>) -> OffsetSet {
        let kept_count = usize::try_from(limit).unwrap_or(usize::MAX);
        let above = self.subjects.iter().filter(|(_, state)| state.count > limit);
        let excess = above.flat_map(|(_, state)| state.offsets_in(counted).rev().skip(kept_count));
        excess.take(EXCESS_AT_ONCE_MAX).map(|offset| offset..offset.next()).collect()
    }

    /// The offset from which the counted messages fit.
    fn start_within(&self, mut room: Capacity, counted: &Range<Offset>) -> Result<Offset, NotLoaded> {
        if room.after(self.count, self.bytes).is_some() {
            return Ok(self.start);
        }
        for block in self.blocks_in(counted).rev() {
            if let Some(rest) = room.after(block.count, block.bytes).filter(|_| block.offsets.end <= counted.end) {
                room = rest;
                continue;
            }
            for entry in block.entries_in(counted)?.rev() {
                let Some(rest) = room.after(1, entry.bytes.into()) else { return Ok(entry.offset.next()) };
                room = rest;
            }
        }
        Ok(self.start)
    }

    /// Takes away what the newest message replaces, in the order of nats-server.
    pub(super) fn replace_by(
        &mut self,
        subject: SubjectId,
        message: IndexedMessage<'_>,
        limits: Option<&JetStreamSettings>,
    ) {
        let limit = limits.and_then(own_subject_limit);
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
        let capacity = if limits.removes_finished() { Capacity::UNLIMITED } else { Capacity::of(limits) };
        let is_expired = |time| now.zip(limits.age_max).is_some_and(|(now, age)| now.since(time) >= age);
        while let Some(first) = self.blocks.front() {
            let bytes_before = self.bytes;
            let is_too_large = capacity.after(self.count, self.bytes).is_none();
            let has_spare_block =
                self.count - first.count >= capacity.count || self.bytes - first.bytes >= capacity.bytes;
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
