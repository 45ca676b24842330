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

/// The routing table. `P` is a listener, such as a partition.
#[derive(Debug)]
pub(crate) struct Subjects<P> {
    routes: RwLock<Routes<P>>,
    /// Incremented with each change, while the table is locked for writing.
    version: AtomicU64,
}

#[derive(Debug)]
struct Routes<P> {
    /// Listeners on subjects without wildcards. One hash lookup finds them.
    literal: HashMap<Subject, Listeners<P>>,
    /// Listeners on subjects with wildcards, as a tree of tokens.
    wildcard: Node<P>,
}

/// One token of the subjects with wildcards. `*` is a key of `children` like any other token.
#[derive(Debug)]
struct Node<P> {
    children: HashMap<Box<str>, Node<P>>,
    /// The listeners on the subject that ends with this token.
    ending: Listeners<P>,
    /// The listeners on a subject that goes on with a last token `>`, which matches everything below.
    below: Listeners<P>,
}

/// The listeners on one subject.
#[derive(Debug)]
struct Listeners<P> {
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

/// The subject and group of a listener.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attachment<'a> {
    /// The subject, wildcards included.
    pub(crate) subject: &'a Subject,
    /// The load-balance group; `None` = the listener gets every message.
    pub(crate) group: Option<&'a str>,
}

/// A listener that already has a message.
#[derive(Debug)]
pub(crate) struct Served<'a, P> {
    /// The listener.
    pub(crate) listener: &'a P,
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
    /// A table without listeners.
    pub(crate) fn new() -> Self {
        let routes = Routes { literal: HashMap::new(), wildcard: Node::default() };
        Self { routes: RwLock::new(routes), version: AtomicU64::new(0) }
    }

    /// The version of the table. Read it before a lookup: the result of the lookup is valid for as long as the
    /// version stays the same.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Adds a listener.
    pub(crate) fn attach(&self, attachment: Attachment<'_>, listener: P) {
        let mut routes = self.routes.write();
        self.version.fetch_add(1, Ordering::Release);
        let Attachment { subject, group } = attachment;
        let listeners = match subject.has_wildcard() {
            false => routes.literal.entry(subject.clone()).or_default(),
            true => routes.wildcard.listeners_mut(subject),
        };
        listeners.add(group, listener);
    }

    /// Removes a listener, and the tree nodes and groups that are empty without it.
    pub(crate) fn detach(&self, attachment: Attachment<'_>, listener: &P) {
        let mut routes = self.routes.write();
        self.version.fetch_add(1, Ordering::Release);
        let Attachment { subject, group } = attachment;
        if subject.has_wildcard() {
            let tokens: Vec<&str> = subject.as_str().split('.').collect();
            routes.wildcard.remove(&tokens, group, listener);
        } else if let Some(listeners) = routes.literal.get_mut(subject) {
            listeners.remove(group, listener);
            if listeners.is_empty() {
                routes.literal.remove(subject);
            }
        }
    }

    /// The listeners that a message reaches, of those that are `able` to take it. `published` is a subject without
    /// wildcards.
    pub(crate) fn route(&self, published: &Subject, able: impl Fn(&P) -> bool) -> Vec<P> {
        self.routes.read().route(published, None, able)
    }

    /// The same for a message that one listener already has. The other members of that listener's load-balance
    /// group do not get it.
    pub(crate) fn route_beside(&self, published: &Subject, served: Served<'_, P>, able: impl Fn(&P) -> bool) -> Vec<P> {
        self.routes.read().route(published, Some(served), able)
    }

    /// Whether a message on `published` reaches a listener besides the one that already has it.
    pub(crate) fn has_others(&self, published: &Subject, served: Served<'_, P>) -> bool {
        let routes = self.routes.read();
        routes.listening(published).iter().any(|listeners| {
            listeners.each.iter().any(|listener| listener != served.listener)
                || listeners.groups.iter().any(|group| Some(&*group.name) != served.group)
        })
    }

    /// All listeners that get every message on `published`, a subject without wildcards. `None` if there are
    /// load-balance groups among them: their members take turns, so each message needs [`route`](Self::route).
    pub(crate) fn fixed_listeners(&self, published: &Subject) -> Option<Vec<P>> {
        let routes = self.routes.read();
        let listening = routes.listening(published);
        let has_groups = listening.iter().any(|listeners| !listeners.groups.is_empty());
        (!has_groups).then(|| listening.iter().flat_map(|listeners| &listeners.each).cloned().collect())
    }
}

impl<P: Clone + PartialEq> Routes<P> {
    /// The listeners on all subjects that match.
    fn listening(&self, published: &Subject) -> Vec<&Listeners<P>> {
        let mut listening: Vec<&Listeners<P>> = self.literal.get(published).into_iter().collect();
        let tokens: Vec<&str> = published.as_str().split('.').collect();
        self.wildcard.collect(&tokens, &mut listening);
        listening
    }

    fn route(&self, published: &Subject, served: Option<Served<'_, P>>, able: impl Fn(&P) -> bool) -> Vec<P> {
        let able = |listener: &P| served.is_none_or(|served| listener != served.listener) && able(listener);
        let listening = self.listening(published);
        let each = listening.iter().flat_map(|listeners| &listeners.each);
        let mut reached: Vec<P> = each.filter(|listener| able(listener)).cloned().collect();
        let mut groups: BTreeMap<&str, Vec<&Group<P>>> = BTreeMap::new();
        let served_group = served.and_then(|served| served.group);
        let in_need = |group: &&Group<P>| served_group != Some(&*group.name);
        for group in listening.iter().flat_map(|listeners| &listeners.groups).filter(in_need) {
            groups.entry(&group.name).or_default().push(group);
        }
        reached.extend(groups.values().filter_map(|parts| choose(parts, &able)));
        reached
    }
}

impl<P: Clone + PartialEq> Node<P> {
    fn listeners_mut(&mut self, subject: &Subject) -> &mut Listeners<P> {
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

    fn remove(&mut self, tokens: &[&str], group: Option<&str>, listener: &P) {
        match tokens {
            [] => self.ending.remove(group, listener),
            [">"] => self.below.remove(group, listener),
            [token, rest @ ..] => {
                let Some(child) = self.children.get_mut(*token) else { return };
                child.remove(rest, group, listener);
                if child.children.is_empty() && child.ending.is_empty() && child.below.is_empty() {
                    self.children.remove(*token);
                }
            }
        }
    }

    /// Recurses once for each token, and the length of a subject is bounded. Each token matches two children at
    /// most.
    fn collect<'a>(&'a self, tokens: &[&str], listening: &mut Vec<&'a Listeners<P>>) {
        let [token, rest @ ..] = tokens else { return listening.push(&self.ending) };
        listening.push(&self.below);
        let literal = self.children.get(*token).filter(|_| *token != "*");
        for child in literal.into_iter().chain(self.children.get("*")) {
            child.collect(rest, listening);
        }
    }
}

impl<P: Clone + PartialEq> Listeners<P> {
    fn is_empty(&self) -> bool {
        self.each.is_empty() && self.groups.is_empty()
    }

    fn add(&mut self, group: Option<&str>, listener: P) {
        let Some(name) = group else { return self.each.push(listener) };
        match self.groups.iter_mut().find(|group| *group.name == *name) {
            Some(group) => group.members.push(listener),
            None => {
                let turn = AtomicUsize::new(0);
                self.groups.push(Group { name: name.into(), members: vec![listener], turn });
            }
        }
    }

    fn remove(&mut self, group: Option<&str>, listener: &P) {
        let Some(name) = group else { return self.each.retain(|member| member != listener) };
        if let Some(group) = self.groups.iter_mut().find(|group| *group.name == *name) {
            group.members.retain(|member| member != listener);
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
        Self { children: HashMap::new(), ending: Listeners::default(), below: Listeners::default() }
    }
}

impl<P> Default for Listeners<P> {
    fn default() -> Self {
        Self { each: Vec::new(), groups: Vec::new() }
    }
}

#[cfg(test)]
mod tests;
