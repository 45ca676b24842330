//! A set of offsets within one page, with one bit for each.

use liftbridge_types::Offset;

use crate::state::{PAGE_OFFSETS, Page};

const WORD_BITS: u64 = u64::BITS as u64;
pub(crate) const WORDS: usize = 16;
const _: () = assert!(WORDS as u64 * WORD_BITS == PAGE_OFFSETS);

/// It does not know its page, so its user must pass only offsets of that page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetSet {
    pub(crate) words: [u64; WORDS],
}

impl OffsetSet {
    pub(crate) fn contains(&self, offset: Offset) -> bool {
        self.words[word_of(offset)] & bit_of(offset) != 0
    }

    pub(crate) fn insert(&mut self, offset: Offset) {
        self.words[word_of(offset)] |= bit_of(offset);
    }

    /// Returns whether it had the offset.
    pub(crate) fn remove(&mut self, offset: Offset) -> bool {
        let had_it = self.contains(offset);
        self.words[word_of(offset)] &= !bit_of(offset);
        had_it
    }

    pub(crate) fn count(&self) -> u64 {
        self.words.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.words == [0; WORDS]
    }

    /// Its offsets in the page with this number, ascending.
    pub(crate) fn offsets(self, page: u64) -> impl Iterator<Item = Offset> {
        let start = Page::span(page).start;
        (0..).zip(self.words).flat_map(move |(index, mut word)| {
            std::iter::from_fn(move || {
                let position = index * WORD_BITS + u64::from(word.trailing_zeros());
                // This clears the lowest bit, and ends when there is none.
                word &= word.checked_sub(1)?;
                Some(start.plus(position))
            })
        })
    }
}

fn word_of(offset: Offset) -> usize {
    usize::try_from(offset.get() % PAGE_OFFSETS / WORD_BITS).expect("it is less than `WORDS`")
}

fn bit_of(offset: Offset) -> u64 {
    1 << (offset.get() % WORD_BITS)
}
