//! The rules in the form that decides quickly: for each target, masks of allowed and denied actions by name.
//!
//! A policy never changes. So a request cannot see one half of a change.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::action::Action;
use super::resource::{Kind, Resource};
use super::rule::{Named, Placeholder, Rule, Scope, Target};
use super::subjects;
use crate::identity::{Identity, Source};
use crate::state::{AccessState, Member};

/// The bits of actions.
#[derive(Clone, Copy, Debug, Default)]
struct Mask {
    allowed: u64,
    denied: u64,
}

impl Mask {
    fn add(&mut self, other: Option<&Self>) {
        if let Some(other) = other {
            self.allowed |= other.allowed;
            self.denied |= other.denied;
        }
    }
}

/// The masks of one kind of resource.
#[derive(Debug, Default)]
struct Names {
    names: HashMap<Arc<str>, Mask>,
    prefixes: HashMap<Arc<str>, Mask>,
    prefix_lengths: BTreeSet<usize>,
}

impl Names {
    fn insert(&mut self, named: &Named, mask: Mask) {
        let entry = match named {
            Named::Name(name) => self.names.entry(Arc::clone(name)),
            Named::Prefix(prefix) => {
                self.prefix_lengths.insert(prefix.len());
                self.prefixes.entry(Arc::clone(prefix))
            }
        };
        entry.or_default().add(Some(&mask));
    }

    fn add_to(&self, resource: Resource<'_>, mask: &mut Mask) {
        mask.add(self.names.get(resource.name));
        if !resource.is_hidden() {
            for prefix in self.prefix_lengths.range(..=resource.name.len()).filter_map(|end| resource.name.get(..*end))
            {
                mask.add(self.prefixes.get(prefix));
            }
        }
    }
}

/// The rules of one target.
#[derive(Debug, Default)]
struct Compiled {
    rules: Vec<Rule>,
    /// The rules with `{user}` or `{client}`. They are compiled for each client.
    with_placeholders: Vec<Rule>,
    streams: Names,
    groups: Names,
    /// Subjects without wildcards, and prefixes.
    subjects: Names,
    /// Subjects with wildcards.
    patterns: Vec<(Named, Mask)>,
    cluster: Mask,
}

impl Compiled {
    fn insert(&mut self, rule: &Rule) {
        self.rules.push(rule.clone());
        let bits = rule.actions.expanded(rule.scope.kind());
        let mask = if rule.denies { Mask { allowed: 0, denied: bits } } else { Mask { allowed: bits, denied: 0 } };
        match &rule.scope {
            Scope::Stream(Named::Name(name)) if !rule.reaches(Resource::stream(name)) => {}
            Scope::Stream(named) => self.streams.insert(named, mask),
            Scope::Group(named) => self.groups.insert(named, mask),
            Scope::Subject(named @ Named::Name(name)) if has_wildcard(name) => {
                self.patterns.push((named.clone(), mask))
            }
            Scope::Subject(named) => self.subjects.insert(named, mask),
            Scope::Cluster => self.cluster.add(Some(&mask)),
        }
    }

    fn add_to(&self, resource: Resource<'_>, mask: &mut Mask) {
        match resource.kind {
            Kind::Stream => self.streams.add_to(resource, mask),
            Kind::Group => self.groups.add_to(resource, mask),
            Kind::Cluster => mask.add(Some(&self.cluster)),
            // Only subscriptions and new streams ask for wildcards, so this need not be quick.
            Kind::Subject if has_wildcard(resource.name) => {
                for rule in self.rules.iter().filter(|rule| rule.reaches(resource)) {
                    *(if rule.denies { &mut mask.denied } else { &mut mask.allowed }) |=
                        rule.actions.expanded(Kind::Subject);
                }
            }
            Kind::Subject => {
                self.subjects.add_to(resource, mask);
                let matching = self.patterns.iter().filter(|(pattern, _)| subjects::covers(pattern, resource.name));
                matching.for_each(|(_, own)| mask.add(Some(own)));
            }
        }
    }
}

fn has_wildcard(subject: &str) -> bool {
    subject.split('.').any(|token| token == "*" || token == ">")
}

/// The rules and roles of one version of the agreed state.
#[derive(Debug, Default)]
pub struct Policy {
    targets: HashMap<Target, Arc<Compiled>>,
    roles: HashMap<Member, Vec<Arc<str>>>,
}

impl Policy {
    /// Compiles the rules and roles.
    pub fn new(state: &AccessState) -> Self {
        let mut targets: HashMap<Target, Compiled> = HashMap::new();
        for rule in state.rules.iter() {
            let compiled = targets.entry(rule.target.clone()).or_default();
            match Placeholder::ALL.into_iter().any(|placeholder| rule.has_placeholder(placeholder)) {
                true => compiled.with_placeholders.push(rule.clone()),
                false => compiled.insert(rule),
            }
        }
        let mut roles: HashMap<Member, Vec<Arc<str>>> = HashMap::new();
        for (role, members) in state.roles.iter() {
            members.iter().for_each(|member| roles.entry(member.clone()).or_default().push(Arc::clone(role)));
        }
        Self { targets: targets.into_iter().map(|(target, rules)| (target, Arc::new(rules))).collect(), roles }
    }

    /// The roles of a client, by its name and by its groups.
    pub fn roles_of(&self, identity: &Identity) -> BTreeSet<Arc<str>> {
        let groups = identity.groups.iter().map(|group| Member::Group(group.as_str().into()));
        let members = groups.chain((!identity.is_anonymous()).then(|| Member::User(Arc::clone(&identity.name))));
        members.filter_map(|member| self.roles.get(&member)).flatten().cloned().collect()
    }

    /// What each client of a target may do, apart from the rules that only some of them have.
    pub fn rights_of_target(&self, target: &Target) -> Rights {
        match target {
            Target::User(name) => self.rights_of(&Identity::new(Source::Agreed, name)),
            Target::Anonymous => self.rights_of(&Identity::anonymous()),
            Target::Role(_) | Target::Everybody => {
                let targets = BTreeSet::from([target, &Target::Everybody]);
                Rights(targets.into_iter().filter_map(|target| self.targets.get(target).cloned()).collect())
            }
        }
    }

    /// What a client may do that has no MQTT client id.
    pub fn rights_of(&self, identity: &Identity) -> Rights {
        self.rights_of_client(identity, None)
    }

    /// What a client may do.
    pub fn rights_of_client(&self, identity: &Identity, mqtt_client_id: Option<&str>) -> Rights {
        let own = match identity.is_anonymous() {
            true => vec![Target::Anonymous],
            false => vec![Target::User(Arc::clone(&identity.name)), Target::Everybody],
        };
        let targets = own.into_iter().chain(self.roles_of(identity).into_iter().map(Target::Role));
        let mut rights = Rights(targets.filter_map(|target| self.targets.get(&target).cloned()).collect());
        let mut personal = Compiled::default();
        let value_of = |placeholder| match placeholder {
            Placeholder::User => (!identity.is_anonymous()).then_some(&*identity.name),
            Placeholder::Client => mqtt_client_id,
        };
        for rule in rights.rules_with_placeholders().filter_map(|rule| rule.filled_in(value_of)) {
            personal.insert(&rule);
        }
        if !personal.rules.is_empty() {
            rights.0.push(Arc::new(personal));
        }
        rights
    }
}

/// What one client may do. A decision allocates nothing.
#[derive(Clone, Debug, Default)]
pub struct Rights(Vec<Arc<Compiled>>);

/// Why a request is allowed or denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Explanation {
    /// This rule allows it, and none denies it.
    Allowed(Rule),
    /// This rule denies it.
    Denied(Rule),
    /// No rule allows it. The rule that comes nearest has the action or the resource, but not both.
    NoRule {
        /// That rule.
        nearest: Option<Rule>,
    },
}

impl Rights {
    /// Whether the client may do this.
    pub fn allows(&self, action: Action, resource: Resource<'_>) -> bool {
        let Mask { allowed, denied } = self.mask(resource);
        allowed & !denied & action.granted_by() != 0
    }

    /// Whether a rule denies this. Otherwise a request can still lack a rule that allows it.
    pub fn denies(&self, action: Action, resource: Resource<'_>) -> bool {
        self.mask(resource).denied & action.bit() != 0
    }

    /// Whether the client may do anything with the resource. If not, it must not learn that the resource exists.
    pub fn sees(&self, resource: Resource<'_>) -> bool {
        let Mask { allowed, denied } = self.mask(resource);
        allowed & !denied != 0
    }

    /// Whether the client's rules already say all that this one does. A rule for more than a name needs its equal.
    pub(crate) fn covers(&self, rule: &Rule) -> bool {
        let (Scope::Stream(Named::Name(name)) | Scope::Group(Named::Name(name))) = &rule.scope else {
            return self.rules().chain(self.rules_with_placeholders()).any(|own| own == rule);
        };
        let kind = rule.scope.kind();
        let mask = self.mask(Resource { kind, name });
        let present = if rule.denies { mask.denied } else { mask.allowed };
        rule.actions.expanded(kind) & !present == 0
    }

    /// The rules for the client.
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.0.iter().flat_map(|compiled| &compiled.rules)
    }

    /// Finds the rule that decides. This reads all rules for the client.
    pub fn explain(&self, action: Action, resource: Resource<'_>) -> Explanation {
        let find = |denies: bool, bits: u64| {
            let has_action = |rule: &Rule| rule.actions.expanded(resource.kind) & bits != 0;
            self.rules().find(|rule| rule.denies == denies && rule.reaches(resource) && has_action(rule)).cloned()
        };
        let Mask { allowed, denied } = self.mask(resource);
        let for_action = || {
            let is_near = |rule: &&Rule| rule.scope.kind() == resource.kind && rule.actions.includes(action);
            self.rules().filter(|rule| !rule.denies).find(is_near).cloned()
        };
        find(false, allowed & !denied & action.granted_by())
            .map(Explanation::Allowed)
            .or_else(|| find(true, action.bit()).map(Explanation::Denied))
            .unwrap_or_else(|| Explanation::NoRule { nearest: find(false, u64::MAX).or_else(for_action) })
    }

    fn rules_with_placeholders(&self) -> impl Iterator<Item = &Rule> {
        self.0.iter().flat_map(|compiled| &compiled.with_placeholders)
    }

    fn mask(&self, resource: Resource<'_>) -> Mask {
        let mut mask = Mask::default();
        self.0.iter().for_each(|compiled| compiled.add_to(resource, &mut mask));
        mask
    }
}
