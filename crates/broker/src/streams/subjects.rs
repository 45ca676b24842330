//! The routing table: which partitions a message reaches that is published on a subject. The caller checks for each
//! message whether a partition can store it.
//!
//! A partition listens on one subject, which may have wildcards. A message reaches every partition whose subject
//! matches. Of the matching partitions in the same load-balance group it reaches one, even if their subjects
//! differ. The members of a group take turns, and members that cannot store the message at the moment are skipped.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use liftbridge_types::Subject;
use parking_lot::RwLock;

/// The routing table. `P` is a subscriber, such as a partition.
#[derive(Debug)]
pub(crate) struct Subjects<P> {
    routes: RwLock<Routes<P>>,
    /// Incremented with each change, while the table is locked for writing.
    version: AtomicU64,
}

#[derive(Debug)]
struct Routes<P> {
    /// Subscribers on subjects without wildcards. One hash lookup finds them.
    literal: HashMap<Subject, Subscribers<P>>,
    /// Subscribers on subjects with wildcards, as a tree of tokens.
    wildcard: Node<P>,
}

/// One token of the subjects with wildcards. `*` is a key of `children` like any other token.
#[derive(Debug)]
struct Node<P> {
    children: HashMap<Box<str>, Node<P>>,
    /// The subscribers on the subject that ends with this token.
    ending: Subscribers<P>,
    /// The subscribers on a subject that goes on with a last token `>`, which matches everything below.
    below: Subscribers<P>,
}

/// The subscribers on one subject.
#[derive(Debug)]
struct Subscribers<P> {
    each: Vec<P>,
    groups: Vec<Group<P>>,
}

/// The members of a load-balance group that listen on one subject.
#[derive(Debug)]
struct Group<P> {
    name: Box<str>,
    members: Vec<P>,
    /// Incremented with each choice in which this is the first part of the group; see [`choose`].
    turn: AtomicUsize,
}

/// The subject and group of a subscriber.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attachment<'a> {
    /// The subject, wildcards included.
    pub(crate) subject: &'a Subject,
    /// The load-balance group; `None` = the subscriber gets every message.
    pub(crate) group: Option<&'a str>,
}

/// A subscriber that already has a message.
#[derive(Debug)]
pub(crate) struct Served<'a, P> {
    /// The subscriber.
    pub(crate) subscriber: &'a P,
    /// Its load-balance group. No other member of it gets the message.
    pub(crate) group: Option<&'a str>,
}

impl<P> Clone for Served<'_, P> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P> Copy for Served<'_, P> {}

impl<P: Clone + PartialEq> Subjects<P> {
    /// A table without subscribers.
    pub(crate) fn new() -> Self {
        let routes = Routes { literal: HashMap::new(), wildcard: Node::default() };
        Self { routes: RwLock::new(routes), version: AtomicU64::new(0) }
    }

    /// The version of the table. Read it before a lookup: the result of the lookup is valid for as long as the
    /// version stays the same.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Has the results of earlier lookups count as outdated.
    pub(crate) fn invalidate(&self) {
        self.version.fetch_add(1, Ordering::Release);
    }

    /// A subscriber on `published` that is wanted, whatever its load-balance group.
    pub(crate) fn find(&self, published: &Subject, is_wanted: impl Fn(&P) -> bool) -> Option<P> {
        let routes = self.routes.read();
        if routes.literal.is_empty() && routes.wildcard.children.is_empty() && routes.wildcard.below.is_empty() {
            return None;
        }
        let listening = routes.listening(published).into_iter();
        let mut all = listening.flat_map(|it| it.each.iter().chain(it.groups.iter().flat_map(|group| &group.members)));
        all.find(|subscriber| is_wanted(subscriber)).cloned()
    }

    /// Adds a subscriber.
    pub(crate) fn attach(&self, attachment: Attachment<'_>, subscriber: P) {
        let mut routes = self.routes.write();
        self.version.fetch_add(1, Ordering::Release);
        let Attachment { subject, group } = attachment;
        let subscribers = match subject.has_wildcard() {
            false => routes.literal.entry(subject.clone()).or_default(),
            true => routes.wildcard.subscribers_mut(subject),
        };
        subscribers.add(group, subscriber);
    }

    /// Removes a subscriber, and the tree nodes and groups that are empty without it.
    pub(crate) fn detach(&self, attachment: Attachment<'_>, subscriber: &P) {
        let mut routes = self.routes.write();
        self.version.fetch_add(1, Ordering::Release);
        let Attachment { subject, group } = attachment;
        if subject.has_wildcard() {
            let tokens: Vec<&str> = subject.as_str().split('.').collect();
            routes.wildcard.remove(&tokens, group, subscriber);
        } else if let Some(subscribers) = routes.literal.get_mut(subject) {
            subscribers.remove(group, subscriber);
            if subscribers.is_empty() {
                routes.literal.remove(subject);
            }
        }
    }

    /// The subscribers that a message reaches, of those that are `able` to take it. `published` is a subject without
    /// wildcards.
    pub(crate) fn route(&self, published: &Subject, able: impl Fn(&P) -> bool) -> Vec<P> {
        self.routes.read().route(published, None, able)
    }

    /// The same for a message that one subscriber already has. The other members of that subscriber's load-balance
    /// group do not get it.
    pub(crate) fn route_beside(&self, published: &Subject, served: Served<'_, P>, able: impl Fn(&P) -> bool) -> Vec<P> {
        self.routes.read().route(published, Some(served), able)
    }

    /// Whether a message on `published` reaches a subscriber besides the one that already has it. Outside of
    /// load-balance groups, only `eligible` subscribers count.
    pub(crate) fn has_others(&self, published: &Subject, served: Served<'_, P>, eligible: impl Fn(&P) -> bool) -> bool {
        let routes = self.routes.read();
        routes.listening(published).iter().any(|subscribers| {
            subscribers.each.iter().any(|subscriber| subscriber != served.subscriber && eligible(subscriber))
                || subscribers.groups.iter().any(|group| Some(&*group.name) != served.group)
        })
    }

    /// All subscribers that get every message on `published`, a subject without wildcards. `None` if there are
    /// load-balance groups among them: their members take turns, so each message needs [`route`](Self::route).
    pub(crate) fn fixed_subscribers(&self, published: &Subject) -> Option<Vec<P>> {
        let routes = self.routes.read();
        let listening = routes.listening(published);
        let has_groups = listening.iter().any(|subscribers| !subscribers.groups.is_empty());
        (!has_groups).then(|| listening.iter().flat_map(|subscribers| &subscribers.each).cloned().collect())
    }
}

impl<P: Clone + PartialEq> Routes<P> {
    /// The subscribers on all subjects that match.
    fn listening(&self, published: &Subject) -> Vec<&Subscribers<P>> {
        let mut listening: Vec<&Subscribers<P>> = self.literal.get(published).into_iter().collect();
        let tokens: Vec<&str> = published.as_str().split('.').collect();
        self.wildcard.collect(&tokens, &mut listening);
        listening
    }

    fn route(&self, published: &Subject, served: Option<Served<'_, P>>, able: impl Fn(&P) -> bool) -> Vec<P> {
        let able = |subscriber: &P| served.is_none_or(|served| subscriber != served.subscriber) && able(subscriber);
        let listening = self.listening(published);
        let each = listening.iter().flat_map(|subscribers| &subscribers.each);
        let mut reached: Vec<P> = each.filter(|subscriber| able(subscriber)).cloned().collect();
        let mut groups: BTreeMap<&str, Vec<&Group<P>>> = BTreeMap::new();
        let served_group = served.and_then(|served| served.group);
        let in_need = |group: &&Group<P>| served_group != Some(&*group.name);
        for group in listening.iter().flat_map(|subscribers| &subscribers.groups).filter(in_need) {
            groups.entry(&group.name).or_default().push(group);
        }
        reached.extend(groups.values().filter_map(|parts| choose(parts, &able)));
        reached
    }
}

impl<P: Clone + PartialEq> Node<P> {
    fn subscribers_mut(&mut self, subject: &Subject) -> &mut Subscribers<P> {
        let mut node = self;
        let mut tokens = subject.as_str().split('.').peekable();
        while let Some(token) = tokens.next() {
            if token == ">" && tokens.peek().is_none() {
                return &mut node.below;
            }
            node = node.children.entry(token.into()).or_default();
        }
        &mut node.ending
    }

    fn remove(&mut self, tokens: &[&str], group: Option<&str>, subscriber: &P) {
        match tokens {
            [] => self.ending.remove(group, subscriber),
            [">"] => self.below.remove(group, subscriber),
            [token, rest @ ..] => {
                let Some(child) = self.children.get_mut(*token) else { return };
                child.remove(rest, group, subscriber);
                if child.children.is_empty() && child.ending.is_empty() && child.below.is_empty() {
                    self.children.remove(*token);
                }
            }
        }
    }

    /// Recurses once for each token, and the length of a subject is bounded. Each token matches two children at
    /// most.
    fn collect<'a>(&'a self, tokens: &[&str], listening: &mut Vec<&'a Subscribers<P>>) {
        let [token, rest @ ..] = tokens else { return listening.push(&self.ending) };
        listening.push(&self.below);
        let literal = self.children.get(*token).filter(|_| *token != "*");
        for child in literal.into_iter().chain(self.children.get("*")) {
            child.collect(rest, listening);
        }
    }
}

impl<P: Clone + PartialEq> Subscribers<P> {
    fn is_empty(&self) -> bool {
        self.each.is_empty() && self.groups.is_empty()
    }

    fn add(&mut self, group: Option<&str>, subscriber: P) {
        let Some(name) = group else { return self.each.push(subscriber) };
        match self.groups.iter_mut().find(|group| *group.name == *name) {
            Some(group) => group.members.push(subscriber),
            None => {
                let turn = AtomicUsize::new(0);
                self.groups.push(Group { name: name.into(), members: vec![subscriber], turn });
            }
        }
    }

    fn remove(&mut self, group: Option<&str>, subscriber: &P) {
        let Some(name) = group else { return self.each.retain(|member| member != subscriber) };
        if let Some(group) = self.groups.iter_mut().find(|group| *group.name == *name) {
            group.members.retain(|member| member != subscriber);
        }
        self.groups.retain(|group| !group.members.is_empty());
    }
}

/// Picks the member of a group whose turn it is. `parts` has the members for each subject on which the group
/// listens.
fn choose<P: Clone>(parts: &[&Group<P>], able: &impl Fn(&P) -> bool) -> Option<P> {
    let (first, others) = parts.split_first()?;
    let members = parts.iter().flat_map(|part| &part.members);
    let able_members: Vec<&P> = members.filter(|member| able(member)).collect();
    // The turn is the sum over all parts. Each choice among the same parts adds one, and choices among other parts
    // never lower it.
    let turn = others.iter().fold(first.turn.fetch_add(1, Ordering::Relaxed), |sum, part| {
        sum.wrapping_add(part.turn.load(Ordering::Relaxed))
    });
    let chosen = turn.checked_rem(able_members.len()).and_then(|position| able_members.get(position));
    chosen.map(|member| (*member).clone())
}

impl<P> Default for Node<P> {
    fn default() -> Self {
        Self { children: HashMap::new(), ending: Subscribers::default(), below: Subscribers::default() }
    }
}

impl<P> Default for Subscribers<P> {
    fn default() -> Self {
        Self { each: Vec::new(), groups: Vec::new() }
    }
}

#[cfg(test)]
mod tests;
