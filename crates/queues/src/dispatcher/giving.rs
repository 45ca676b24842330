//! Gives messages in two steps. An [`Offer`] says where to read. With what the log has there, the messages are given.

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::Offset;

use super::members::Draining;
use super::{Dispatcher, MemberId, OPEN_BYTES, millis};
use crate::state::{Open, Phase, StreamPartition};

/// Offsets that a member can get. It is valid until the next change of the dispatcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The partition.
    pub place: StreamPartition,
    /// The offsets. Not each of them has a message.
    pub offsets: Range<Offset>,
    /// Whether they were never given.
    pub is_new: bool,
    /// The most messages that can be given.
    pub count_max: u64,
}

/// Messages that a member has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    /// Their offsets, ascending. No other message lies between them.
    pub offsets: Vec<Range<Offset>>,
    /// The number of this try, from 1.
    pub tries: u16,
    /// See [`Ticket::serial`](crate::Ticket::serial).
    pub serial: u64,
    /// Whether it is a suspect.
    pub is_alone: bool,
}

impl Dispatcher {
    /// What a member gets next: a suspect, a due retry, or new messages. Those of the partitions `at_hand` come first,
    /// and otherwise the partitions take turns.
    pub fn offer(&mut self, member: MemberId, at_hand: &[StreamPartition]) -> Option<Offer> {
        let lock = millis(self.settings.lock);
        // A member that did not get empty in time takes messages again, for as long.
        let is_over = |it: Draining| self.now >= it.until + if it.member == member { lock } else { 0 };
        if self.members.draining.is_none_or(is_over) && self.free_for(member, true).is_some() {
            self.members.draining = Some(Draining { member, until: self.now + lock });
        }
        self.offer_for(member, at_hand)
    }

    pub(super) fn offer_for(&self, member: MemberId, at_hand: &[StreamPartition]) -> Option<Offer> {
        let held = self.open.held_by(member).next().map(|(_, open)| open);
        if held.is_some_and(Open::is_suspect) {
            return None;
        }
        if let Some(suspect) = self.free_for(member, true) {
            if held.is_none() {
                return Some(suspect);
            }
            if self.members.draining.is_some_and(|it| it.member == member && self.now < it.until) {
                return None;
            }
        }
        self.free_for(member, false).or_else(|| self.new_for(member, at_hand))
    }

    fn free_for(&self, member: MemberId, is_suspect: bool) -> Option<Offer> {
        let member = self.members.all.get(&member).filter(|member| member.takes_suspects || !is_suspect)?;
        let (place, open) = self.open.first_free(is_suspect, |it| self.head(it).is_some_and(|it| member.reads(it)))?;
        let count_max = if is_suspect { 1 } else { open.count() };
        Some(Offer { place, offsets: open.offsets.clone(), is_new: false, count_max })
    }

    fn new_for(&self, member: MemberId, at_hand: &[StreamPartition]) -> Option<Offer> {
        let member = self.members.all.get(&member)?;
        let later = self.behind.range((self.last_served.map_or(Unbounded, Excluded), Unbounded));
        let mut in_turn = at_hand.iter().chain(later).chain(&self.behind);
        in_turn.find_map(|&place| {
            let partition = self.partitions.get(&place).filter(|it| member.reads(&it.head) && self.has_new(place))?;
            let offsets = partition.head.reach..partition.end;
            Some(Offer { place, offsets, is_new: true, count_max: self.room_in(place) })
        })
    }

    pub(super) fn has_new(&self, place: StreamPartition) -> bool {
        self.behind.contains(&place) && !self.postponed.contains_key(&place) && self.room_in(place) > 0
    }

    /// How many more messages a partition may open. Those whose end is not stored would all come again after a crash,
    /// so they count too.
    pub(super) fn room_in(&self, place: StreamPartition) -> u64 {
        let open_count = self.open.count_in(place) + self.partitions.get(&place).map_or(0, |it| it.unsaved_count);
        u64::from(self.settings.open_max).saturating_sub(open_count).min(self.room / OPEN_BYTES)
    }

    /// Gives up to `limit` of the offered messages. Before `known_end`, the log has only the messages at `present`.
    /// The other offsets are done. `None` if the offer had no message there.
    pub fn give(
        &mut self,
        member: MemberId,
        offer: &Offer,
        present: &[Range<Offset>],
        known_end: Offset,
        limit: u64,
    ) -> Option<Given> {
        let (place, mut left) = (offer.place, limit.min(offer.count_max));
        let (mut passed, mut offsets) = (offer.offsets.start..offer.offsets.end.min(known_end), Vec::new());
        for range in present.iter().map(|range| range.start.max(offer.offsets.start)..range.end) {
            let (start, end) = (range.start, range.end.min(passed.end));
            let count = end.since(start).min(left);
            offsets.extend((count > 0).then(|| start..start.plus(count)));
            left -= count;
            if start.plus(count) < end {
                passed.end = start.plus(count);
                break;
            }
        }
        let count = limit.min(offer.count_max) - left;
        let before = self.pass(offer, &passed, count)?;
        let partition = self.partitions.get_mut(&place)?;
        partition.trouble = None;
        partition.last_serial += 1;
        partition.head.totals.given += count;
        let (serial, tries) = (partition.last_serial, before.tries.saturating_add(1));
        let phase = Phase::Given { member, until: self.now + millis(self.settings.lock) };
        for offsets in &offsets {
            self.touch(place, offsets);
            self.open.put(place, Open { offsets: offsets.clone(), tries, serial, phase: phase.clone(), ..before });
        }
        if before.is_suspect() {
            self.members.draining = None;
        }
        (count > 0).then_some(Given { offsets, tries, serial, is_alone: before.is_suspect() })
    }

    /// The log no longer has the offered offsets before `log_start`.
    pub fn miss(&mut self, offer: &Offer, log_start: Offset) {
        let missed = offer.offsets.start..offer.offsets.end.min(log_start);
        if self.pass(offer, &missed, 0).is_some()
            && let Some(partition) = self.partitions.get_mut(&offer.place).filter(|_| offer.is_new)
        {
            partition.head.totals.missed += missed.end.since(missed.start);
        }
    }

    /// Takes `passed` out of an offer. `count` of these offsets have a message. Returns their history.
    fn pass(&mut self, offer: &Offer, passed: &Range<Offset>, count: u64) -> Option<Open> {
        let place = offer.place;
        let before = match offer.is_new {
            _ if passed.is_empty() => return None,
            true => {
                (self.last_served, self.room) = (Some(place), self.room.saturating_sub(count * OPEN_BYTES));
                self.note_reach(place, Some(passed.end));
                Open::free(passed.clone(), self.now)
            }
            false => {
                let open = self.open.cut(place, passed, |open| open.phase == Phase::Free).pop()?;
                self.touch(place, passed).head.totals.missed += open.count().saturating_sub(count);
                open
            }
        };
        // Giving writes nothing. But no answer will come for offsets without a message.
        if count == 0 {
            self.save(place);
        }
        Some(before)
    }

    /// The offered messages cannot be read now. They stay as they are, and the other ones go first.
    pub fn postpone(&mut self, offer: &Offer, pause: Duration, trouble: Option<String>) {
        let Some(partition) = self.partitions.get_mut(&offer.place) else { return };
        partition.trouble = trouble;
        let (due, delay) = (self.now + millis(pause), millis(pause));
        if offer.is_new {
            self.postponed.insert(offer.place, due);
        }
        for open in self.open.cut(offer.place, &offer.offsets, |open| open.phase == Phase::Free) {
            self.open.put(offer.place, Open { phase: Phase::Waiting { due, delay }, ..open });
        }
    }
}
