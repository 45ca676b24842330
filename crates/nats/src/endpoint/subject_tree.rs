//! The listeners of all subjects, in a tree of subject tokens. This module also defines which subjects are legal
//! and which ones match.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The most tokens in a subject of a subscription. The tree is walked by recursion, so its depth needs a limit.
/// Usual subjects have a handful of tokens.
const TOKENS_MAX: usize = 256;
/// Matches any one token.
const ANY: &str = "*";
/// Matches one or more tokens. Only allowed as the last token.
const REST: &str = ">";

/// Whether a client may subscribe to `subject`. As in nats-server, every character but white space is allowed.
/// Being strict would do harm: a client may close for good when a subject is refused.
pub(crate) fn is_legal(subject: &str) -> bool {
    let mut count = 0;
    let mut is_over = false;
    for token in subject.split('.') {
        if token.is_empty() || is_over {
            return false;
        }
        count += 1;
        is_over = token == REST;
    }
    count <= TOKENS_MAX && !has_blank(subject)
}

/// Whether a message can be published on `subject`: it is legal and has no wildcards.
pub(crate) fn is_literal(subject: &str) -> bool {
    subject.split('.').all(|token| !matches!(token, "" | ANY | REST)) && !has_blank(subject)
}

fn has_blank(subject: &str) -> bool {
    subject.contains(|c: char| c.is_ascii_whitespace())
}

/// The index of a listener among the listeners of the same subject. Only the tree changes it, in methods
/// that take `&mut self`.
#[derive(Debug, Default)]
pub(crate) struct ListIndex(AtomicUsize);

/// A listener in the tree. It is in the tree at most once and knows its index there, so removing it takes the same
/// time however many other listeners there are.
pub(crate) trait Listening {
    /// The listener's index. Must always return the same object.
    fn place(&self) -> &ListIndex;
}

/// Listeners by subject. Finding the listeners of a message takes one step for each token of its subject, however
/// many listeners there are.
#[derive(Debug)]
pub(crate) struct SubjectTree<T> {
    root: Node<T>,
}

#[derive(Debug)]
struct Node<T> {
    /// Children for literal tokens.
    literal: HashMap<Box<str>, Box<Node<T>>>,
    /// The child for `*`.
    any: Option<Box<Node<T>>>,
    /// Listeners whose subject ends with `>` here: they match everything below.
    rest: Vec<T>,
    /// Listeners whose subject ends here.
    here: Vec<T>,
}

impl<T> Default for SubjectTree<T> {
    fn default() -> Self {
        Self { root: Node::default() }
    }
}

impl<T> Default for Node<T> {
    fn default() -> Self {
        Self { literal: HashMap::new(), any: None, rest: Vec::new(), here: Vec::new() }
    }
}

impl<T: Listening> SubjectTree<T> {
    /// Adds a listener to a legal subject.
    pub(crate) fn insert(&mut self, subject: &str, listener: T) {
        let mut node = &mut self.root;
        for token in subject.split('.') {
            node = match token {
                REST => return push(&mut node.rest, listener),
                ANY => node.any.get_or_insert_default(),
                _ => node.literal.entry(token.into()).or_default(),
            };
        }
        push(&mut node.here, listener);
    }

    /// Removes the listener with this place from the listeners of exactly this subject.
    pub(crate) fn remove(&mut self, subject: &str, place: &ListIndex) -> Option<T> {
        self.root.remove(subject.split('.'), place)
    }

    /// Calls `found` with each listener whose subject matches the subject of a message, until `found` returns
    /// `false`.
    pub(crate) fn find<'a>(&'a self, published: &str, mut found: impl FnMut(&'a T) -> bool) {
        if !published.split('.').any(str::is_empty) {
            self.root.find(published, &mut found);
        }
    }

    /// Whether the tree has no listeners.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_empty()
    }
}

fn push<T: Listening>(listeners: &mut Vec<T>, listener: T) {
    listener.place().0.store(listeners.len(), Ordering::Relaxed);
    listeners.push(listener);
}

fn take<T: Listening>(listeners: &mut Vec<T>, place: &ListIndex) -> Option<T> {
    let number = place.0.load(Ordering::Relaxed);
    // A listener that was already removed still has its old index, at which another listener may be by now.
    listeners.get(number).filter(|listener| std::ptr::eq(listener.place(), place))?;
    let listener = listeners.swap_remove(number);
    if let Some(moved) = listeners.get(number) {
        moved.place().0.store(number, Ordering::Relaxed);
    }
    // Give memory back once most listeners are gone.
    if listeners.len() * 4 < listeners.capacity() {
        listeners.shrink_to(listeners.len() * 2);
    }
    Some(listener)
}

impl<T: Listening> Node<T> {
    fn is_empty(&self) -> bool {
        self.literal.is_empty() && self.any.is_none() && self.rest.is_empty() && self.here.is_empty()
    }

    fn remove<'s>(&mut self, mut tokens: impl Iterator<Item = &'s str>, place: &ListIndex) -> Option<T> {
        match tokens.next() {
            None => take(&mut self.here, place),
            Some(REST) => take(&mut self.rest, place),
            Some(ANY) => {
                let below = self.any.as_mut()?;
                let removed = below.remove(tokens, place);
                if below.is_empty() {
                    self.any = None;
                }
                removed
            }
            Some(token) => {
                let below = self.literal.get_mut(token)?;
                let removed = below.remove(tokens, place);
                if below.is_empty() {
                    self.literal.remove(token);
                }
                removed
            }
        }
    }

    /// Calls `found` with each match. Returns `false` once `found` has asked to stop.
    fn find<'a>(&'a self, rest: &str, found: &mut impl FnMut(&'a T) -> bool) -> bool {
        if !self.rest.iter().all(&mut *found) {
            return false;
        }
        let (token, below) = rest.split_once('.').map_or((rest, None), |(token, below)| (token, Some(below)));
        let nodes = [self.literal.get(token), self.any.as_ref()];
        nodes.into_iter().flatten().all(|node| match below {
            Some(below) => node.find(below, found),
            None => node.here.iter().all(&mut *found),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_types::Subject;
    use proptest::prelude::*;

    use super::*;

    #[derive(Debug, Default)]
    struct Numbered {
        number: usize,
        place: ListIndex,
    }

    impl Listening for Arc<Numbered> {
        fn place(&self) -> &ListIndex {
            &self.place
        }
    }

    type Tree = SubjectTree<Arc<Numbered>>;

    /// A tree with one listener for each of these subjects, and the listeners in the order of the subjects.
    fn tree(subjects: &[String]) -> (Tree, Vec<Arc<Numbered>>) {
        let mut tree = SubjectTree::default();
        let listeners = (0..subjects.len()).map(|number| Arc::new(Numbered { number, ..Numbered::default() }));
        let listeners: Vec<Arc<Numbered>> = listeners.collect();
        subjects.iter().zip(&listeners).for_each(|(subject, listener)| tree.insert(subject, Arc::clone(listener)));
        (tree, listeners)
    }

    fn found(tree: &Tree, published: &str) -> Vec<usize> {
        let mut all = Vec::new();
        tree.find(published, |listener| {
            all.push(listener.number);
            true
        });
        all.sort_unstable();
        all
    }

    fn subject(tokens: &'static [&'static str]) -> impl Strategy<Value = String> {
        prop::collection::vec(prop::sample::select(tokens), 1..5).prop_map(|tokens| tokens.join("."))
    }

    fn pattern() -> impl Strategy<Value = String> {
        (subject(&["a", "b", "*"]), any::<bool>()).prop_map(|(text, rest)| if rest { text + ".>" } else { text })
    }

    proptest! {
        #[test]
        fn a_tree_finds_the_listeners_that_each_subject_matches_and_none_that_left(
            subjects in prop::collection::vec(pattern(), 0..12),
            leaving in prop::collection::vec(any::<bool>(), 12),
            published in subject(&["a", "b", "c"]),
        ) {
            let matches = |number: &usize| Subject::new(&subjects[*number]).unwrap().matches(&published);
            let (mut tree, listeners) = tree(&subjects);
            let all: Vec<usize> = (0..subjects.len()).filter(matches).collect();
            prop_assert_eq!(found(&tree, &published), all);
            for (number, subject) in subjects.iter().enumerate().filter(|(number, _)| leaving[*number]) {
                let place = &listeners[number].place;
                prop_assert_eq!(tree.remove(subject, place).map(|listener| listener.number), Some(number));
                prop_assert!(tree.remove(subject, place).is_none());
            }
            let left: Vec<usize> = (0..subjects.len()).filter(matches).filter(|number| !leaving[*number]).collect();
            prop_assert_eq!(found(&tree, &published), left);
        }

        #[test]
        fn nothing_is_left_of_listeners_that_left(subjects in prop::collection::vec(pattern(), 0..12)) {
            let (mut tree, listeners) = tree(&subjects);
            for (subject, listener) in subjects.iter().zip(&listeners) {
                tree.remove(subject, &listener.place);
            }
            prop_assert!(tree.is_empty());
        }
    }

    #[test]
    fn hundreds_of_thousands_of_listeners_to_one_subject_leave_at_little_cost() {
        let subjects = vec!["news".to_owned(); 300_000];
        let (mut tree, listeners) = tree(&subjects);
        // Remove the listeners from last to first.
        for listener in listeners.iter().rev() {
            assert!(tree.remove("news", &listener.place).is_some());
        }
        assert!(tree.is_empty());
    }

    #[test]
    fn finding_ends_when_it_is_told_to() {
        let (tree, _) = tree(&[">".to_owned(), "a".to_owned(), "*".to_owned()]);
        let mut count = 0;
        tree.find("a", |_| {
            count += 1;
            false
        });
        assert_eq!(count, 1);
    }

    #[test]
    fn only_whole_tokens_are_wildcards() {
        for subject in ["a", "a.*", "*.*", ">", "a.>", "a*.b>", "a.b.c", "a\u{a0}b", "a\u{7}"] {
            assert!(is_legal(subject), "{subject}");
        }
        for subject in ["", ".", "a.", ".a", "a..b", ">.a", "a.>.b", "a b", "a\u{c}"] {
            assert!(!is_legal(subject), "{subject}");
        }
        assert!(!is_legal(&["a"; TOKENS_MAX + 1].join(".")));
        assert!(is_literal("a.b*") && !is_literal("a.*") && !is_literal("a.>") && !is_literal("a..b"));
    }

    #[test]
    fn a_message_on_an_illegal_subject_reaches_no_listener() {
        let (tree, _) = tree(&[">".to_owned()]);
        assert_eq!(found(&tree, "a..b"), Vec::<usize>::new());
        assert_eq!(found(&tree, "a.b"), [0]);
    }
}
