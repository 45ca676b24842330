//! What a pattern may cost, estimated from its syntax.

use fancy_regex::{Assertion, Expr, LookAround};

use crate::budget::Budget;
use crate::limits::VALUE_STEPS_MAX;
use crate::mismatch::InvalidSchema;

/// The steps to compile any pattern, one of its bytes, and one state of its automaton.
const PATTERN_STEPS: usize = 10_000;
const BYTE_STEPS: usize = 300;
const STATE_STEPS: usize = 50;
/// A class such as `\p{L}` has hundreds of ranges, and as many states.
const UNICODE_CLASS_STEPS: usize = 10_000;
const UNICODE_CLASS_STATES: usize = 400;
/// `(?i)` looks up each character of a class, which can have a million.
const FOLDED_CLASS_STEPS: usize = 1_200_000;
/// A repetition with a larger bound counts as one that reads the whole text.
const SHORT_REPETITION_MAX: usize = 256;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PatternCost {
    /// The most states that are active at one byte of a text.
    pub(super) width: usize,
    pub(super) backtracks: bool,
    /// Whether the engine can read the rest of the text again after each time that it backtracks.
    rescans: bool,
    /// How many loops over the text run within each other, through look-arounds or back references.
    loop_depth: u32,
    /// The characters of each match. `None` = they vary.
    length: Option<usize>,
    /// The characters of the longest match. `None` = there is no bound.
    longest: Option<usize>,
    states: usize,
    groups: usize,
    folded_classes: usize,
}

/// The positions in a text at which a part of a pattern can begin.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    One,
    /// At most so many, as after `^https?`.
    Few(usize),
    Many,
}

impl Start {
    /// Where the next part can begin, after one that began here.
    fn after(self, part: PatternCost) -> Self {
        match (self, part.longest) {
            _ if part.length.is_some() => self,
            (Self::One, Some(longest)) => Self::Few(longest.saturating_add(1)),
            (Self::Few(count), Some(longest)) => Self::Few(longest.saturating_add(count)),
            _ => Self::Many,
        }
    }
}

impl PatternCost {
    /// Also spends the steps to compile the pattern. The engine applies `bytes_max` only after most of that work.
    pub(super) fn of(pattern: &str, bytes_max: usize, budget: &Budget) -> Result<Self, InvalidSchema> {
        // The translation parses the pattern again for each of these escapes.
        budget.spend(pattern.len().saturating_mul(BYTE_STEPS + 10 * escape_count(pattern, b"c0bk")))?;
        budget.spend(PATTERN_STEPS + UNICODE_CLASS_STEPS * escape_count(pattern, b"pP"))?;
        // `jsonschema` refuses an invalid pattern, unless it is only part of an example.
        let Ok(translated) = jsonschema_regex::to_rust_regex(pattern) else { return Ok(Self::default()) };
        budget.spend(translated.len() * STATE_STEPS + UNICODE_CLASS_STEPS * escape_count(&translated, b"wWdD"))?;
        let Ok(tree) = Expr::parse_tree(&translated) else { return Ok(Self::default()) };
        let cost = Self::of_part(&tree.expr, Start::Many)?;
        let automaton = cost.states.saturating_mul(STATE_STEPS).min(bytes_max);

        // A search keeps the positions of all groups for each state.
        budget.spend(automaton.saturating_mul(1 + cost.groups / 2))?;
        budget.spend(cost.folded_classes.saturating_mul(FOLDED_CLASS_STEPS))?;
        // The engine that backtracks counts repetitions and does not copy them, so its size does not bound its work.
        let width_max = if cost.backtracks { VALUE_STEPS_MAX } else { bytes_max };
        Ok(Self { width: cost.width.min(width_max), ..cost })
    }

    /// The most steps of a search that may backtrack so often.
    pub(super) fn search_steps(&self, text_bytes: usize, backtracks_max: usize) -> usize {
        let forward = 4 + self.width.saturating_mul(text_bytes) / 4;
        if !self.backtracks {
            return forward;
        }
        let loops = text_bytes.saturating_pow(self.loop_depth.max(self.rescans.into())) / 8;
        let retry = (2 + self.width / 8).saturating_add(if self.rescans { loops } else { 0 });
        forward.saturating_add(loops).saturating_add(retry.saturating_mul(backtracks_max))
    }

    fn of_part(part: &Expr, start: Start) -> Result<Self, InvalidSchema> {
        let empty = Self { length: Some(0), longest: Some(0), ..Self::default() };
        let single = Self { width: 1, states: 1, length: Some(1), longest: Some(1), ..empty };
        Ok(match part {
            Expr::Empty | Expr::Assertion(Assertion::StartText | Assertion::EndText) => empty,
            Expr::Any { .. } | Expr::Literal { .. } => single,
            Expr::Delegate { inner, casei } => {
                let named = escape_count(inner, b"pPwWDS");
                let is_wide = named + escape_count(inner, b"xuU") > 0 || !inner.is_ascii();
                let is_wide = is_wide || inner.bytes().skip(2).any(|byte| byte == b'^');
                let folded_classes = if *casei && is_wide { named + inner.matches('[').count() } else { 0 };
                Self { folded_classes, states: if named > 0 { UNICODE_CLASS_STATES } else { 1 }, ..single }
            }
            Expr::Concat(parts) => Self::of_sequence(parts, start)?,
            Expr::Alt(branches) => {
                let costs = branches.iter().map(|it| Self::of_part(it, start)).collect::<Result<Vec<_>, _>>()?;
                costs.into_iter().reduce(Self::beside).unwrap_or(empty)
            }
            Expr::Group(inner) => Self::of_part(inner, start).map(|it| Self { groups: it.groups + 1, ..it })?,
            Expr::LookAround(inner, kind) => Self::of_part(inner, start)?.looked_at(*kind),
            Expr::Repeat { child, lo, hi, .. } => Self::of_part(child, Start::Many)?.repeated(*lo, *hi, start),
            Expr::Backref { .. } => {
                Self { backtracks: true, rescans: true, loop_depth: 1, length: None, longest: None, ..single }
            }
            // The engine copies the group for each call, which can double the pattern many times.
            Expr::SubroutineCall(_) => return Err(InvalidSchema::new("a pattern calls a group, which ECMA 262 lacks")),
            _ => {
                let own = Self { backtracks: true, length: None, longest: None, ..single };
                part.children_iter().try_fold(own, |all, it| Self::of_part(it, Start::Many).map(|it| all.beside(it)))?
            }
        })
    }

    fn of_sequence(parts: &[Expr], mut start: Start) -> Result<Self, InvalidSchema> {
        let mut all = Self { length: Some(0), longest: Some(0), ..Self::default() };
        for part in parts {
            let next = Self::of_part(part, start)?;
            let both = all.beside(next);
            // Parts at fixed positions are active one after the other.
            let width = if start == Start::One && !both.backtracks { all.width.max(next.width) } else { both.width };
            let length = all.length.and_then(|length| length.checked_add(next.length?));
            let longest = all.longest.and_then(|longest| longest.checked_add(next.longest?));
            all = Self { width, length, longest, ..both };
            start = if matches!(part, Expr::Assertion(Assertion::StartText)) { Start::One } else { start.after(next) };
        }
        Ok(all)
    }

    fn looked_at(self, kind: LookAround) -> Self {
        // The engine leaves a negative look-ahead by backtracking, so each of its loops is paid as a retry.
        let is_paid_as_retry = kind == LookAround::LookAheadNeg && self.rescans && self.loop_depth == 1;
        let loop_depth = if is_paid_as_retry { 0 } else { self.loop_depth };
        Self { backtracks: true, length: Some(0), longest: Some(0), loop_depth, ..self }
    }

    fn beside(self, other: Self) -> Self {
        Self {
            width: self.width.saturating_add(other.width),
            backtracks: self.backtracks || other.backtracks,
            rescans: self.rescans || other.rescans,
            loop_depth: self.loop_depth.max(other.loop_depth),
            length: if self.length == other.length { self.length } else { None },
            longest: self.longest.and_then(|longest| Some(longest.max(other.longest?))),
            states: self.states.saturating_add(other.states),
            groups: self.groups + other.groups,
            folded_classes: self.folded_classes + other.folded_classes,
        }
    }

    fn repeated(self, least: usize, most: usize, start: Start) -> Self {
        let copies = if most == usize::MAX { least.max(1) } else { most };
        // From one position, the copies of a part with a fixed length are active one after the other.
        let has_fixed_length = self.length.is_some_and(|length| length > 0);
        let active = match start {
            Start::One if has_fixed_length => 1,
            Start::Few(count) if has_fixed_length => count.min(copies),
            _ => copies,
        };

        let is_long = most > SHORT_REPETITION_MAX;
        let own_loop = u32::from(is_long);
        Self {
            width: self.width.max(1).saturating_mul(active),
            rescans: self.rescans || is_long && start != Start::One,
            longest: if most == usize::MAX { None } else { self.longest.and_then(|longest| longest.checked_mul(most)) },
            loop_depth: if self.backtracks { self.loop_depth + own_loop } else { self.loop_depth.max(own_loop) },
            length: if least == most { self.length.and_then(|length| length.checked_mul(least)) } else { None },
            states: self.states.saturating_mul(copies),
            ..self
        }
    }
}

fn escape_count(pattern: &str, letters: &[u8]) -> usize {
    pattern.as_bytes().windows(2).filter(|pair| pair[0] == b'\\' && letters.contains(&pair[1])).count()
}
