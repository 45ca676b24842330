//! Compares the rules, roles, users and quotas of two clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{AccessState, Member};
use crate::quotas::{Holder, Quota};
use crate::rules::{Policy, Rule, Target};

/// What `ViewAccess` shows of a cluster, or a part of that. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessLists {
    /// The rules.
    pub rules: BTreeSet<Rule>,
    /// The members of each role.
    pub roles: BTreeMap<Arc<str>, BTreeSet<Member>>,
    /// The users with a password.
    pub users: BTreeSet<Arc<str>>,
    /// The quotas.
    pub quotas: BTreeMap<Holder, Quota>,
}

impl AccessLists {
    /// The lists of a cluster with this state.
    pub fn of(state: &AccessState) -> Self {
        Self {
            rules: BTreeSet::clone(&state.rules),
            roles: BTreeMap::clone(&state.roles),
            users: state.users.keys().cloned().collect(),
            quotas: BTreeMap::clone(&state.quotas),
        }
    }

    /// Compiles the rules and roles.
    pub fn policy(&self) -> Policy {
        let rules = Arc::new(self.rules.clone());
        let roles = Arc::new(self.roles.clone());
        Policy::new(&AccessState { rules, roles, ..AccessState::default() })
    }

    /// The users in the rules and roles, with or without a password.
    pub fn named_users(&self) -> BTreeSet<Arc<str>> {
        let mut users = BTreeSet::new();
        for rule in &self.rules {
            if let Target::User(name) = &rule.target {
                users.insert(Arc::clone(name));
            }
        }
        for member in self.roles.values().flatten() {
            if let Member::User(name) = member {
                users.insert(Arc::clone(name));
            }
        }
        users
    }

    /// The part that `other` lacks. A wider rule there is enough. So is a limit with another value, because the
    /// clusters may differ in size.
    #[must_use]
    pub fn missing_in(mut self, other: &Self) -> Self {
        let policy = other.policy();
        self.rules.retain(|rule| !other.rules.contains(rule) && !policy.rights_of_target(&rule.target).covers(rule));
        self.roles.retain(|name, members| {
            if let Some(present) = other.roles.get(name) {
                members.retain(|member| !present.contains(member));
            }
            !members.is_empty()
        });
        self.users.retain(|name| !other.users.contains(name));
        self.quotas.retain(|holder, quota| {
            if let Some(present) = other.quotas.get(holder) {
                *quota = quota.limits().filter(|(limit, _)| present.get(*limit).is_none()).collect();
            }
            *quota != Quota::default()
        });
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::Limit;

    fn with_rules(rules: &[&str]) -> AccessLists {
        AccessLists { rules: rules.iter().map(|rule| rule.parse().unwrap()).collect(), ..AccessLists::default() }
    }

    #[test]
    fn a_rule_is_missing_unless_others_say_all_of_it() {
        let mut own = with_rules(&[
            "allow ada read stream:ord*",
            "allow role:shop write stream:orders",
            "allow bob Subscribe stream:orders",
            "allow ada read group:job-",
        ]);
        own.roles.insert("shop".into(), BTreeSet::from([Member::User("ada".into())]));
        assert_eq!(with_rules(&["allow ada read,write stream:orders"]).missing_in(&own), AccessLists::default());
        let missing =
            with_rules(&["allow bob read stream:orders", "deny ada read stream:orders", "allow ada read group:job-*"]);
        assert_eq!(missing.clone().missing_in(&own), missing);
    }

    #[test]
    fn a_limit_with_another_value_is_not_missing() {
        let with_default = |limits: &[(Limit, u64)]| AccessLists {
            quotas: BTreeMap::from([(Holder::Default, limits.iter().copied().collect())]),
            ..AccessLists::default()
        };
        let wanted = with_default(&[(Limit::Produce, 9), (Limit::Fetch, 5)]);
        assert_eq!(wanted.missing_in(&with_default(&[(Limit::Produce, 1)])), with_default(&[(Limit::Fetch, 5)]));
    }
}
