//! The subscribers of all subjects, in a tree of subject tokens. This crate also defines which subjects are legal
//! and which ones match.

mod recent_subjects;

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use recent_subjects::RecentSubjects;

/// The most tokens in a subject of a subscription. The tree is walked by recursion, so its depth needs a limit.
/// Usual subjects have a handful of tokens.
const TOKENS_MAX: usize = 256;
/// Matches any one token.
const ANY: &str = "*";
/// Matches one or more tokens. Only allowed as the last token.
const REST: &str = ">";

/// Whether a client may subscribe to `subject`. As in nats-server, every character but white space is allowed.
/// Being strict would do harm: a client may close for good when a subject is refused.
pub fn is_legal(subject: &str) -> bool {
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
pub fn is_literal(subject: &str) -> bool {
    subject.split('.').all(|token| !matches!(token, "" | ANY | REST)) && !has_blank(subject)
}

fn has_blank(subject: &str) -> bool {
    subject.contains(|c: char| c.is_ascii_whitespace())
}

/// The index of a subscriber among the subscribers of the same subject. Only the tree changes it, in methods
/// that take `&mut self`.
#[derive(Debug, Default)]
pub struct ListIndex(AtomicUsize);

/// A subscriber in the tree. It is in the tree at most once and knows its index there, so removing it takes the same
/// time however many other subscribers there are.
pub trait TreeEntry {
    /// The subscriber's index. Must always return the same object.
    fn place(&self) -> &ListIndex;
}

/// Subscribers by subject. Finding the subscribers of a message takes one step for each token of its subject, however
/// many subscribers there are.
#[derive(Debug)]
pub struct SubjectTree<T> {
    root: Node<T>,
}

#[derive(Debug)]
struct Node<T> {
    /// Children for literal tokens.
    literal: HashMap<Box<str>, Box<Node<T>>>,
    /// The child for `*`.
    any: Option<Box<Node<T>>>,
    /// Subscribers whose subject ends with `>` here: they match everything below.
    rest: Vec<T>,
    /// Subscribers whose subject ends here.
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

impl<T: TreeEntry> SubjectTree<T> {
    /// Adds a subscriber to a legal subject.
    pub fn insert(&mut self, subject: &str, subscriber: T) {
        let mut node = &mut self.root;
        for token in subject.split('.') {
            node = match token {
                REST => return push(&mut node.rest, subscriber),
                ANY => node.any.get_or_insert_default(),
                _ => node.literal.entry(token.into()).or_default(),
            };
        }
        push(&mut node.here, subscriber);
    }

    /// Removes the subscriber with this index from the subscribers of exactly this subject.
    pub fn remove(&mut self, subject: &str, place: &ListIndex) -> Option<T> {
        self.root.remove(subject.split('.'), place)
    }

    /// Calls `found` with each subscriber whose subject matches the subject of a message, until `found` returns
    /// `false`.
    pub fn find<'a>(&'a self, published: &str, mut found: impl FnMut(&'a T) -> bool) {
        if !published.split('.').any(str::is_empty) {
            self.root.find(published, &mut found);
        }
    }

    /// Whether the tree has no subscribers.
    pub fn is_empty(&self) -> bool {
        self.root.is_empty()
    }
}

fn push<T: TreeEntry>(subscribers: &mut Vec<T>, subscriber: T) {
    subscriber.place().0.store(subscribers.len(), Ordering::Relaxed);
    subscribers.push(subscriber);
}

fn take<T: TreeEntry>(subscribers: &mut Vec<T>, place: &ListIndex) -> Option<T> {
    let number = place.0.load(Ordering::Relaxed);
    // A subscriber that was already removed still has its old index, at which another subscriber may be by now.
    subscribers.get(number).filter(|subscriber| std::ptr::eq(subscriber.place(), place))?;
    let subscriber = subscribers.swap_remove(number);
    if let Some(moved) = subscribers.get(number) {
        moved.place().0.store(number, Ordering::Relaxed);
    }
    // Give memory back once most subscribers are gone.
    if subscribers.len() * 4 < subscribers.capacity() {
        subscribers.shrink_to(subscribers.len() * 2);
    }
    Some(subscriber)
}

impl<T: TreeEntry> Node<T> {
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

    impl TreeEntry for Arc<Numbered> {
        fn place(&self) -> &ListIndex {
            &self.place
        }
    }

    type Tree = SubjectTree<Arc<Numbered>>;

    /// A tree with one subscriber for each of these subjects, and the subscribers in the order of the subjects.
    fn tree(subjects: &[String]) -> (Tree, Vec<Arc<Numbered>>) {
        let mut tree = SubjectTree::default();
        let subscribers = (0..subjects.len()).map(|number| Arc::new(Numbered { number, ..Numbered::default() }));
        let subscribers: Vec<Arc<Numbered>> = subscribers.collect();
        subjects
            .iter()
            .zip(&subscribers)
            .for_each(|(subject, subscriber)| tree.insert(subject, Arc::clone(subscriber)));
        (tree, subscribers)
    }

    fn found(tree: &Tree, published: &str) -> Vec<usize> {
        let mut all = Vec::new();
        tree.find(published, |subscriber| {
            all.push(subscriber.number);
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
        fn a_tree_finds_the_subscribers_that_each_subject_matches_and_none_that_left(
            subjects in prop::collection::vec(pattern(), 0..12),
            leaving in prop::collection::vec(any::<bool>(), 12),
            published in subject(&["a", "b", "c"]),
        ) {
            let matches = |number: &usize| Subject::new(&subjects[*number]).unwrap().matches(&published);
            let (mut tree, subscribers) = tree(&subjects);
            let all: Vec<usize> = (0..subjects.len()).filter(matches).collect();
            prop_assert_eq!(found(&tree, &published), all);
            for (number, subject) in subjects.iter().enumerate().filter(|(number, _)| leaving[*number]) {
                let place = &subscribers[number].place;
                prop_assert_eq!(tree.remove(subject, place).map(|subscriber| subscriber.number), Some(number));
                prop_assert!(tree.remove(subject, place).is_none());
            }
            let left: Vec<usize> = (0..subjects.len()).filter(matches).filter(|number| !leaving[*number]).collect();
            prop_assert_eq!(found(&tree, &published), left);
        }

        #[test]
        fn nothing_is_left_of_subscribers_that_left(subjects in prop::collection::vec(pattern(), 0..12)) {
            let (mut tree, subscribers) = tree(&subjects);
            for (subject, subscriber) in subjects.iter().zip(&subscribers) {
                tree.remove(subject, &subscriber.place);
            }
            prop_assert!(tree.is_empty());
        }
    }

    #[test]
    fn hundreds_of_thousands_of_subscribers_to_one_subject_leave_at_little_cost() {
        let subjects = vec!["news".to_owned(); 300_000];
        let (mut tree, subscribers) = tree(&subjects);
        // Remove the subscribers from last to first.
        for subscriber in subscribers.iter().rev() {
            assert!(tree.remove("news", &subscriber.place).is_some());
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
    fn a_message_on_an_illegal_subject_reaches_no_subscriber() {
        let (tree, _) = tree(&[">".to_owned()]);
        assert_eq!(found(&tree, "a..b"), Vec::<usize>::new());
        assert_eq!(found(&tree, "a.b"), [0]);
    }
}
