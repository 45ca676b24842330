//! Counts and finds the visible messages.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::Range;

use liftbridge_types::Offset;

use super::SubjectIndex;
use crate::block::{Block, NotLoaded};
use crate::filter::SubjectFilter;
use crate::subjects::{SubjectId, SubjectState};

impl SubjectIndex {
    /// Whether a search with this filter has to compare subjects, so that its time grows with the messages.
    pub fn has_to_scan_for(&self, filter: &SubjectFilter) -> bool {
        !self.subjects.are_all_matched_by(filter) && self.subjects.listed(filter).is_none()
    }

    /// How many visible messages among these offsets the filter matches.
    ///
    /// # Errors
    /// When the offsets begin or end within a block without entries.
    pub fn count_in(&self, filter: &SubjectFilter, offsets: &Range<Offset>) -> Result<u64, NotLoaded> {
        if let Some(listed) = self.subjects.listed(filter) {
            return Ok(listed.iter().map(|state| state.count_in(offsets)).sum());
        }
        let matcher = self.matcher(filter);
        self.blocks_in(offsets).map(|block| matcher.count_in(block, &block.part_of(offsets))).sum()
    }

    /// At least as many bytes as the visible messages among these offsets have.
    pub fn bytes_around(&self, offsets: &Range<Offset>) -> u64 {
        let bytes_of = |block: &Block| match block.entries_in(offsets) {
            Ok(entries) if block.part_of(offsets) != block.offsets => entries.map(|it| u64::from(it.bytes)).sum(),
            _ => block.bytes,
        };
        self.blocks_in(offsets).map(bytes_of).sum()
    }

    /// At least the number of those messages.
    pub fn count_around(&self, offsets: &Range<Offset>) -> u64 {
        let all = SubjectFilter::default();
        let matcher = self.matcher(&all);
        let count_of = |block: &Block| matcher.count_in(block, &block.part_of(offsets)).unwrap_or(block.count);
        self.blocks_in(offsets).map(count_of).sum()
    }

    /// The first visible message from this offset on that the filter matches, or that is damaged.
    ///
    /// # Errors
    /// When a block with such a message has no entries.
    pub fn first_from(&self, filter: &SubjectFilter, offset: Offset) -> Result<Option<Offset>, NotLoaded> {
        let damaged = self.damaged().filter(|offsets| offsets.end > offset).map(|offsets| offsets.start.max(offset));
        Ok(damaged.chain(self.first_readable_in(filter, &(offset..Offset::MAX))?).min())
    }

    fn first_readable_in(&self, filter: &SubjectFilter, offsets: &Range<Offset>) -> Result<Option<Offset>, NotLoaded> {
        if let Some(listed) = self.subjects.listed(filter) {
            return Ok(listed.iter().filter_map(|state| state.offsets_in(offsets).next()).min());
        }
        let matcher = self.matcher(filter);
        for block in self.blocks_in(offsets).filter(|block| block.counts().any(|it| matcher.matches(it.subject))) {
            if matcher.matches_all() && (block.is_dense() || offsets.start <= block.offsets.start) {
                return Ok(Some(block.part_of(offsets).start));
            }
            if let Some(entry) = block.entries_in(offsets)?.find(|entry| matcher.matches(entry.subject)) {
                return Ok(Some(entry.offset));
            }
        }
        Ok(None)
    }

    /// Where the last `count` visible messages begin that the filter matches.
    ///
    /// # Errors
    /// When the block there has no entries.
    pub fn start_of_last(&self, filter: &SubjectFilter, count: u64) -> Result<Offset, NotLoaded> {
        if let Some([only]) = self.subjects.listed(filter).as_deref() {
            return Ok(only.nth(only.count.saturating_sub(count)).unwrap_or(self.end));
        }
        let matcher = self.matcher(filter);
        let mut left = count;
        for block in self.blocks.iter().rev() {
            let in_block = matcher.count_in(block, &block.offsets)?;
            if left < in_block {
                let mut entries = block.entries_in(&block.offsets)?.filter(|entry| matcher.matches(entry.subject));
                let first_kept = usize::try_from(in_block - left).ok().and_then(|position| entries.nth(position));
                return Ok(first_kept.map_or(block.offsets.end, |entry| entry.offset));
            }
            left -= in_block;
        }
        Ok(self.start)
    }

    /// The last visible message that the filter matches.
    pub fn last_of(&self, filter: &SubjectFilter) -> Option<Offset> {
        if let Some(block) = self.blocks.back().filter(|_| self.subjects.are_all_matched_by(filter)) {
            let last = block.entries().and_then(|entries| entries.back()).map(|entry| entry.offset);
            if let Some(last) = last.or(block.offsets.end.previous().filter(|_| block.is_dense())) {
                return Some(last);
            }
        }
        self.subjects.matching(filter).iter().map(|state| state.last).max()
    }

    /// The last message of this subject before `end`. An index of blocks knows it only if no later one follows. So a
    /// reader who leaves out all others then gets that later one instead.
    pub fn last_before(&self, subject: &str, end: Offset) -> Option<Offset> {
        last_before(self.subjects.named(subject)?, end)
    }

    /// The same for each subject that the filter matches, in no order.
    pub fn last_per_subject(&self, filter: &SubjectFilter, end: Offset) -> impl Iterator<Item = Offset> {
        self.subjects.matching(filter).into_iter().filter_map(move |state| last_before(state, end))
    }

    /// The last damaged message, if it comes after this one. It may be the last message of any subject.
    pub fn damage_after(&self, offset: Option<Offset>) -> Option<Offset> {
        self.damaged().filter_map(|offsets| offsets.end.previous()).max().filter(|last| Some(*last) > offset)
    }

    /// The number of visible messages with this subject.
    pub fn count_of(&self, subject: &str) -> u64 {
        self.subjects.named(subject).map_or(0, |state| state.count)
    }

    /// The bytes of the message of this subject that has so many before it. Only an index of each message knows them.
    pub fn bytes_of_nth(&self, subject: &str, position: u64) -> Option<u32> {
        let offset = self.subjects.named(subject)?.nth(position)?;
        Some(self.blocks.get(self.position_from(offset))?.entry_at(offset)?.bytes)
    }

    /// The subjects that the filter matches, each with the number of its visible messages, in no order.
    pub fn subjects(&self, filter: &SubjectFilter) -> impl Iterator<Item = (&str, u64)> {
        self.subjects.matching(filter).into_iter().map(|state| (&*state.name, state.count))
    }

    /// The same, each with the offset of its last message.
    pub fn subjects_with_last(&self, filter: &SubjectFilter) -> impl Iterator<Item = (&str, Offset)> {
        self.subjects.matching(filter).into_iter().map(|state| (&*state.name, state.last))
    }

    fn matcher<'a>(&'a self, filter: &'a SubjectFilter) -> Matcher<'a> {
        match &filter.0[..] {
            _ if self.subjects.are_all_matched_by(filter) => Matcher::All,
            [only] if !only.has_wildcard() => Matcher::One(self.subjects.id_of(only.as_str())),
            _ => Matcher::Comparing { index: self, filter, known: RefCell::default() },
        }
    }
}

fn last_before(state: &SubjectState, end: Offset) -> Option<Offset> {
    // Without a list, that is only the last offset.
    state.offsets_in(&(Offset::ZERO..end)).next_back()
}

/// Tells which subjects a filter matches. The usual filters compare no names.
enum Matcher<'a> {
    All,
    One(Option<SubjectId>),
    Comparing { index: &'a SubjectIndex, filter: &'a SubjectFilter, known: RefCell<HashMap<SubjectId, bool>> },
}

impl Matcher<'_> {
    fn matches_all(&self) -> bool {
        matches!(self, Self::All)
    }

    fn matches(&self, id: SubjectId) -> bool {
        match self {
            Self::All => true,
            Self::One(only) => *only == Some(id),
            Self::Comparing { index, filter, known } => {
                let compare = || index.subjects.get(id).is_some_and(|state| filter.matches(&state.name));
                // A subject is in many blocks, and comparing it with several filters costs more than a lookup.
                if filter.0.len() > 1 { *known.borrow_mut().entry(id).or_insert_with(compare) } else { compare() }
            }
        }
    }

    /// The matching messages in a part of a block.
    fn count_in(&self, block: &Block, part: &Range<Offset>) -> Result<u64, NotLoaded> {
        Ok(match self {
            _ if part.is_empty() => 0,
            Self::All if block.is_dense() => part.end.since(part.start),
            Self::All if *part == block.offsets => block.count,
            Self::All => block.entries_in(part)?.count() as u64,
            _ if *part == block.offsets => {
                block.counts().filter(|it| self.matches(it.subject)).map(|it| u64::from(it.count)).sum()
            }
            _ => block.entries_in(part)?.filter(|entry| self.matches(entry.subject)).count() as u64,
        })
    }
}
