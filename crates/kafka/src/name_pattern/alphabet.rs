//! Gives each character a symbol of one byte, so that each class is one state of the automaton.
//!
//! Over UTF-8, `\pL` would need hundreds of states, and `\pL{1,50}` fifty times as many. Here an ASCII character is its
//! own symbol, and other characters share a symbol if no class of the pattern tells them apart. For example, `é\pL` has
//! three symbols outside ASCII: one for `é`, one for the other letters, and one for the rest.

use std::collections::BTreeMap;

use regex_syntax::hir::{ClassBytes, ClassBytesRange, ClassUnicode, ClassUnicodeRange};

use crate::name_pattern::error::InvalidPattern;
use crate::name_pattern::limits::VARIETY_MAX;

/// Characters outside ASCII are called wide here.
const FIRST_WIDE: char = '\u{80}';

/// One bit for each wide part that has a character.
type Membership = u128;

#[derive(Debug)]
pub(super) struct Alphabet {
    /// A symbol holds from its code point to the next entry.
    wide_symbols: BTreeMap<u32, u8>,
    sets: Vec<ClassBytes>,
}

impl Alphabet {
    pub(super) fn symbol(&self, character: char) -> u8 {
        u8::try_from(character).ok().filter(u8::is_ascii).unwrap_or_else(|| {
            let entry = self.wide_symbols.range(..=u32::from(character)).next_back();
            *entry.expect("the first wide character has an entry").1
        })
    }

    pub(super) fn symbols(&self, set: SetId) -> &ClassBytes {
        &self.sets[set.0]
    }
}

/// A set of characters in one alphabet.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct SetId(usize);

#[derive(Default)]
pub(super) struct AlphabetBuilder {
    /// The distinct wide parts of the sets, each with its bit. Most sets have all wide characters or none.
    wide_parts: BTreeMap<Vec<ClassUnicodeRange>, Membership>,
    sets: BTreeMap<SplitSet, SetId>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SplitSet {
    ascii: Vec<ClassBytesRange>,
    wide_part: Membership,
}

impl AlphabetBuilder {
    pub(super) fn add(&mut self, class: &ClassUnicode) -> Result<SetId, InvalidPattern> {
        let ascii = class.iter().map_while(|range| {
            let start = u8::try_from(range.start()).ok().filter(u8::is_ascii)?;
            Some(ClassBytesRange::new(start, u8::try_from(range.end().min('\x7f')).ok()?))
        });
        let set = SplitSet { ascii: ascii.collect(), wide_part: self.add_wide_part(class)? };
        let next_id = SetId(self.sets.len());
        Ok(*self.sets.entry(set).or_insert(next_id))
    }

    fn add_wide_part(&mut self, class: &ClassUnicode) -> Result<Membership, InvalidPattern> {
        let wide = class.iter().filter(|range| range.end() >= FIRST_WIDE);
        let part: Vec<_> =
            wide.map(|range| ClassUnicodeRange::new(range.start().max(FIRST_WIDE), range.end())).collect();
        let part_count = self.wide_parts.len();
        if part_count == VARIETY_MAX && !self.wide_parts.contains_key(&part) {
            return Err(InvalidPattern::TooVaried);
        }
        Ok(*self.wide_parts.entry(part).or_insert_with(|| 1 << part_count))
    }

    pub(super) fn finish(self) -> Result<Alphabet, InvalidPattern> {
        let mut free_symbols = 0x80..=u8::MAX;
        let mut by_membership = BTreeMap::new();
        let mut wide_symbols = BTreeMap::new();
        let mut membership = 0;
        for (code, change) in self.membership_changes() {
            membership ^= change;
            let symbol = by_membership.get(&membership).copied().or_else(|| free_symbols.next());
            let symbol = symbol.ok_or(InvalidPattern::TooVaried)?;
            by_membership.insert(membership, symbol);
            wide_symbols.insert(code, symbol);
        }
        let mut by_part = BTreeMap::new();
        let mut sets = vec![ClassBytes::empty(); self.sets.len()];
        for (set, id) in self.sets {
            let wide = by_part.entry(set.wide_part).or_insert_with(|| {
                let members = by_membership.iter().filter(|(membership, _)| *membership & set.wide_part != 0);
                ClassBytes::new(members.map(|(_, &symbol)| ClassBytesRange::new(symbol, symbol)))
            });
            sets[id.0] = ClassBytes::new(set.ascii.iter().chain(wide.ranges()).copied());
        }
        Ok(Alphabet { wide_symbols, sets })
    }

    /// The wide parts that begin or end at each code point.
    fn membership_changes(&self) -> BTreeMap<u32, Membership> {
        let mut changes = BTreeMap::from([(u32::from(FIRST_WIDE), 0)]);
        for (part, bit) in &self.wide_parts {
            for range in part {
                *changes.entry(u32::from(range.start())).or_default() ^= bit;
                *changes.entry(u32::from(range.end()) + 1).or_default() ^= bit;
            }
        }
        changes
    }
}
