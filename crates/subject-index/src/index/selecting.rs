//! Lists the messages that a removal is for. A list can need any number of blocks, so it is made in steps.

use std::collections::HashMap;
use std::ops::Range;

use liftbridge_types::Offset;

use super::SubjectIndex;
use crate::block::{Block, NotLoaded};
use crate::filter::SubjectFilter;
use crate::subjects::SubjectId;

/// A step ends with the block in which it has looked at this many messages or subjects.
const STEP_SIZE: usize = if cfg!(test) { 5 } else { 16_384 };

/// How many messages of a subject among some offsets are to be selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// None of them.
    None,
    /// That depends on their offsets.
    Some,
    /// All of them.
    All,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Ascending. They may include offsets without a visible message.
    pub offsets: Vec<Range<Offset>>,
    /// The number of their visible messages.
    pub count: u64,
    /// Where the next step begins. After the last step, it is the end of the offsets that were asked for.
    pub next: Offset,
}

impl Selection {
    fn add(&mut self, offsets: Range<Offset>, count: u64) {
        self.count += count;
        match self.offsets.last_mut() {
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => self.offsets.push(offsets),
        }
    }
}

impl SubjectIndex {
    /// Takes one step through these offsets, and selects the messages that the filter matches.
    ///
    /// # Errors
    /// See [`Self::select`].
    pub fn select_matching(&self, filter: &SubjectFilter, offsets: &Range<Offset>) -> Result<Selection, NotLoaded> {
        let subjects = self.subjects.listed(filter);
        if subjects.as_ref().is_some_and(Vec::is_empty) {
            return Ok(Selection { next: offsets.end, ..Selection::default() });
        }
        let Some([only]) = subjects.as_deref() else {
            let share = |matches: &bool, _: &Range<Offset>| if *matches { Share::All } else { Share::None };
            return self.select(offsets, |subject| filter.matches(subject), share);
        };
        let mut selection = Selection::default();
        let mut listed = only.offsets_in(offsets);
        listed.by_ref().take(STEP_SIZE).for_each(|offset| selection.add(offset..offset.next(), 1));
        Ok(Selection { next: listed.next().unwrap_or(offsets.end), ..selection })
    }

    /// Takes one step through these offsets. `rule_of` is asked once for each subject, and `share` then says what that
    /// rule selects. For a single offset it must not answer [`Share::Some`].
    ///
    /// # Errors
    /// When the first block needs its entries.
    pub fn select<R>(
        &self,
        offsets: &Range<Offset>,
        rule_of: impl Fn(&str) -> R,
        share: impl Fn(&R, &Range<Offset>) -> Share,
    ) -> Result<Selection, NotLoaded> {
        let mut rules = HashMap::new();
        let mut share_of = |id: SubjectId, offsets: &Range<Offset>| {
            let rule = rules.entry(id).or_insert_with(|| self.subjects.get(id).map(|state| rule_of(&state.name)));
            rule.as_ref().map_or(Share::None, |rule| share(rule, offsets))
        };
        let mut selection = Selection { next: offsets.end, ..Selection::default() };
        let mut size = 0;
        for block in self.blocks_in(offsets) {
            let part = block.part_of(offsets);
            let selected = (size < STEP_SIZE).then(|| select_in(block, &part, &mut share_of, &mut selection));
            match selected {
                Some(Ok(())) => size += block.counts().count(),
                Some(Err(lack)) if size == 0 => return Err(lack),
                Some(Err(_)) | None => return Ok(Selection { next: part.start, ..selection }),
            }
        }
        Ok(selection)
    }
}

fn select_in(
    block: &Block,
    part: &Range<Offset>,
    share_of: &mut impl FnMut(SubjectId, &Range<Offset>) -> Share,
    selection: &mut Selection,
) -> Result<(), NotLoaded> {
    if block.entries().is_none() {
        let mut all_have = |share| block.counts().all(|it| share_of(it.subject, part) == share);
        if all_have(Share::None) {
            return Ok(());
        }
        if *part == block.offsets && all_have(Share::All) {
            selection.add(part.clone(), block.count);
            return Ok(());
        }
    }
    for entry in block.entries_in(part)? {
        let offsets = entry.offset..entry.offset.next();
        if share_of(entry.subject, &offsets) == Share::All {
            selection.add(offsets, 1);
        }
    }
    Ok(())
}
