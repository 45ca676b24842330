//! Builds the states that `cost` has counted, and matches names with a lazy DFA over them.

use parking_lot::Mutex;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{BuildError, Builder, NFA, Transition};
use regex_automata::util::look::Look;
use regex_automata::util::primitives::StateID;
use regex_automata::{Anchored, Input};

use crate::name_pattern::alphabet::{Alphabet, SetId};
use crate::name_pattern::error::InvalidPattern;
use crate::name_pattern::tree::{Count, Node, Shape, Tree};

/// The DFA forgets its states when they fill this much memory.
const CACHE_BYTES_MAX: usize = 2 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Automaton {
    alphabet: Alphabet,
    dfa: DFA,
    /// Names of topics resemble each other, so most names find their states here.
    cache: Mutex<Cache>,
}

impl Automaton {
    pub(super) fn build(Tree { root, alphabet }: Tree) -> Result<Self, InvalidPattern> {
        // The library fails only at sizes far above those that `cost` lets pass.
        let states = States { alphabet: &alphabet, builder: Builder::new() };
        let nfa = states.finish(root).map_err(|_| InvalidPattern::TooLarge)?;
        let config = DFA::config().cache_capacity(CACHE_BYTES_MAX).skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).map_err(|_| InvalidPattern::TooLarge)?;
        Ok(Self { alphabet, cache: Mutex::new(dfa.create_cache()), dfa })
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        let symbols: Vec<u8> = name.chars().map(|character| self.alphabet.symbol(character)).collect();
        let found = self.dfa.try_search_fwd(&mut self.cache.lock(), &Input::new(&symbols).anchored(Anchored::Yes));
        found.expect("the DFA has no quit bytes, and no setting that lets it give up").is_some()
    }
}

/// Builds from the end of the pattern: each method takes the state after a node, and returns the node's first state.
struct States<'a> {
    alphabet: &'a Alphabet,
    builder: Builder,
}

impl States<'_> {
    fn finish(mut self, root: Node) -> Result<NFA, Box<BuildError>> {
        self.builder.start_pattern()?;
        let matched = self.builder.add_match()?;
        let end = self.builder.add_look(matched, Look::End)?;
        let start = self.node(&root, end)?;
        // The library copies all states next, which is the peak of memory.
        drop(root);
        self.builder.finish_pattern(start)?;
        Ok(self.builder.build(start, start)?)
    }

    fn node(&mut self, node: &Node, next: StateID) -> Result<StateID, Box<BuildError>> {
        match &node.shape {
            Shape::Character(set) => self.character(*set, next),
            Shape::Assertion(look) => Ok(self.builder.add_look(next, *look)?),
            Shape::Sequence(parts) => parts.iter().try_rfold(next, |next, part| self.node(part, next)),
            Shape::Alternatives(parts) => {
                let starts = parts.iter().map(|part| self.node(part, next)).collect::<Result<_, _>>()?;
                Ok(self.builder.add_union(starts)?)
            }
            Shape::Repetition { body, count } => self.repetition(body, *count, next),
        }
    }

    fn character(&mut self, set: SetId, next: StateID) -> Result<StateID, Box<BuildError>> {
        let ranges = self.alphabet.symbols(set).iter();
        let transitions: Vec<_> =
            ranges.map(|range| Transition { start: range.start(), end: range.end(), next }).collect();
        match transitions[..] {
            [only] => Ok(self.builder.add_range(only)?),
            _ => Ok(self.builder.add_sparse(transitions)?),
        }
    }

    fn repetition(&mut self, body: &Node, count: Count, next: StateID) -> Result<StateID, Box<BuildError>> {
        let mut start = next;
        if let Some(count_max) = count.max {
            // `a{0,3}` becomes `(a(aa?)?)?`, which has fewer active states than `a?a?a?`.
            for _ in count.min..count_max {
                let copy = self.node(body, start)?;
                start = self.builder.add_union(vec![copy, next])?;
            }
        } else {
            let fork = self.builder.add_union(vec![next])?;
            let copy = self.node(body, fork)?;
            self.builder.patch(fork, copy)?;
            start = if count.min == 0 { fork } else { copy };
        }
        (0..count.plain_copies()).try_fold(start, |next, _| self.node(body, next))
    }
}
