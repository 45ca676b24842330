//! Which rules, roles, users and quotas of a source concern the clients of linked streams. No I/O.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use liftbridge_auth::{AccessLists, AccessMode, Identity, Member, Named, Resource, Rule, Scope, Target};
use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_gate::is_about_transactional_ids;

/// The most rules after narrowing, which makes one for each name of a prefix.
const NARROWED_RULES_MAX: usize = 100_000;

/// The names for which the clients of linked streams need rights.
pub(crate) struct LinkedResources {
    /// With dead letter streams, and with the subjects of schemas, which count as streams in rules.
    pub(crate) streams: BTreeSet<String>,
    /// Groups and queues.
    pub(crate) groups: BTreeSet<String>,
}

impl LinkedResources {
    /// The resources about which a rule has a say.
    pub(crate) fn reached_by<'a>(&'a self, rule: &'a Rule) -> impl Iterator<Item = Resource<'a>> {
        let searched = match &rule.scope {
            Scope::Stream(Named::Name(start) | Named::Prefix(start)) => Some(starting_with(&self.streams, start)),
            Scope::Group(Named::Name(start) | Named::Prefix(start)) => Some(starting_with(&self.groups, start)),
            Scope::Subject(_) | Scope::Cluster => None,
        };
        let resources = searched.into_iter().flatten().map(|name| Resource { kind: rule.scope.kind(), name });
        resources.filter(|resource| rule.reaches(*resource))
    }

    /// The part of a source's lists that concerns the clients of these resources.
    pub(crate) fn part_of(&self, source: &AccessLists, mode: AccessMode) -> AccessLists {
        let mut part = AccessLists::default();
        for rule in &source.rules {
            // The source's own links mean nothing here.
            if !is_link(&rule.target) && self.reached_by(rule).next().is_some() {
                part.rules.insert(rule.clone());
            }
        }
        let targets = BTreeSet::from_iter(part.rules.iter().map(|rule| rule.target.clone()));
        part.roles = source.roles.clone();
        part.roles.retain(|name, _| targets.contains(&Target::Role(Arc::clone(name))));

        let named = part.named_users();
        let admits_all = part.rules.iter().any(|rule| rule.target == Target::Everybody && !rule.denies);
        let is_client = |user: &str| admits_all || named.contains(user);
        // Nothing says which transactional ids write to which streams, so each client keeps all of its own.
        for rule in source.rules.iter().filter(|rule| is_about_transactional_ids(rule)) {
            let is_needed = match &rule.target {
                target if targets.contains(target) => true,
                Target::User(name) => is_client(name),
                Target::Role(name) => {
                    let mut members = source.roles.get(name).cloned().unwrap_or_default();
                    members.retain(|member| match member {
                        Member::User(user) => is_client(user),
                        Member::Group(_) => admits_all || part.roles.values().any(|known| known.contains(member)),
                    });
                    let has_clients = !members.is_empty();
                    if has_clients {
                        part.roles.insert(Arc::clone(name), members);
                    }
                    has_clients
                }
                Target::Everybody => !targets.is_empty(),
                Target::Anonymous => false,
            };
            if is_needed {
                part.rules.insert(rule.clone());
            }
        }

        // A source that enforces no rules lets each user in, but it still checks passwords and keeps quotas.
        let may_connect = |user: &str| mode != AccessMode::Enforce || is_client(user);
        part.users = source.users.iter().filter(|user| may_connect(user)).cloned().collect();
        part.quotas = source.quotas.clone();
        part.quotas.retain(|holder, _| holder.user().is_none_or(may_connect));
        part
    }

    /// One rule for each linked name. A rule for a prefix would also reach what is not linked.
    pub(crate) fn narrowed(&self, rules: &BTreeSet<Rule>) -> Result<BTreeSet<Rule>, LinkError> {
        let mut narrowed = BTreeSet::new();
        for rule in rules {
            if is_about_transactional_ids(rule) {
                narrowed.insert(rule.clone());
            }
            for Resource { kind, name } in self.reached_by(rule) {
                narrowed.insert(Rule { scope: Scope::new(kind, Named::Name(name.into())), ..rule.clone() });
            }
            if narrowed.len() > NARROWED_RULES_MAX {
                return Err(LinkRefusal::TooMany.because(format_args!(
                    "the source's rules would be more than {NARROWED_RULES_MAX} here: add those for prefixes with \
                     `acl add`"
                )));
            }
        }
        Ok(narrowed)
    }
}

/// Whether it is the owner of the queues that a link has copied.
pub(crate) fn is_link(target: &Target) -> bool {
    matches!(target, Target::User(name) if name.starts_with(Identity::LINK_PREFIX))
}

fn starting_with<'a>(names: &'a BTreeSet<String>, start: &'a str) -> impl Iterator<Item = &'a str> {
    let later = names.range::<str, _>((Bound::Included(start), Bound::Unbounded));
    later.map(String::as_str).take_while(move |name| name.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(texts: &[&str]) -> BTreeSet<Rule> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn only_the_clients_of_linked_streams_bring_their_passwords_and_transactional_ids() {
        let resources = LinkedResources { streams: ["orders".to_owned()].into(), groups: BTreeSet::new() };
        let source = AccessLists {
            rules: rules(&[
                "allow ada write stream:ord*",
                "allow role:jobs all group:__kafka-acl/5/4/job-*",
                "allow bob write stream:payroll",
                "allow bob all group:__kafka-acl/5/4/pay",
                "allow link:us read stream:orders",
            ]),
            roles: [("jobs".into(), [Member::User("ada".into()), Member::User("bob".into())].into())].into(),
            users: ["ada".into(), "bob".into()].into(),
            ..AccessLists::default()
        };
        let part = resources.part_of(&source, AccessMode::Enforce);
        let wanted = rules(&["allow ada write stream:orders", "allow role:jobs all group:__kafka-acl/5/4/job-*"]);
        assert_eq!(resources.narrowed(&part.rules).unwrap(), wanted);
        assert_eq!(part.roles["jobs"], BTreeSet::from([Member::User("ada".into())]));
        assert_eq!(part.users, BTreeSet::from(["ada".into()]));
        assert_eq!(resources.part_of(&source, AccessMode::Open).users, source.users);
    }
}
