//! What each change does to the agreed state, and when it is rejected.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_types::Timestamp;

use super::change::{AccessChange, AccessRejection, RejectionKind, UserWrite};
use super::{AccessState, Member, TokenKey};
use crate::login::Verifiers;
use crate::quotas::{Holder, Limit};
use crate::rules::{ActionSet, Rule, Scope, Target};

/// The most rules of one change.
pub const CHANGED_RULES_MAX: usize = 1000;
const RULES_MAX: usize = 10_000;
const USERS_MAX: usize = 10_000;
const ROLES_MAX: usize = 1000;
/// The most members of all roles together.
const MEMBERS_MAX: usize = 20_000;
const QUOTAS_MAX: usize = 10_000;
/// A server that restarts in a loop registers a key each time. Beyond this, the oldest retired key goes early.
const TOKEN_KEYS_MAX: usize = 1000;

impl AccessState {
    /// Applies the change at `index` of the metadata log.
    ///
    /// # Errors
    /// When a precondition does not hold. Then nothing has changed.
    pub fn apply(&mut self, index: u64, change: AccessChange) -> Result<(), AccessRejection> {
        let version = match change {
            AccessChange::PutTokenKey { .. } | AccessChange::EndOverlap { if_over_at: Some(_), .. } => self.version,
            _ => index,
        };
        match change {
            AccessChange::AddRules { rules, if_version } => self.add_rules(rules, if_version)?,
            AccessChange::RevokeRules { rules, if_version } => self.revoke_rules(&rules, if_version)?,
            AccessChange::SetMode(mode) => self.mode = mode,
            AccessChange::PutRole { name, added, removed } => self.put_role(name, added, &removed)?,
            AccessChange::RemoveRole(name) => {
                Arc::make_mut(&mut self.roles).remove(&name).ok_or_else(|| not_found("role", &name))?;
            }
            AccessChange::PutUser { name, verifiers, write } => self.put_user(index, &name, verifiers, write)?,
            AccessChange::RotatePassword { name, verifiers, ends_at } => {
                self.rotate_password(index, name, verifiers, ends_at)?;
            }
            AccessChange::EndOverlap { name, if_over_at } => self.end_overlap(name, if_over_at)?,
            AccessChange::RemoveUser(name) => {
                let user = Arc::make_mut(&mut self.users).remove(&name).ok_or_else(|| not_found("user", &name))?;
                self.retire_user(&name, &user);
            }
            AccessChange::PutQuota(holder, quota) => {
                check_count("quotas", self.quotas.len() + usize::from(!self.quotas.contains_key(&holder)), QUOTAS_MAX)?;
                for (limit, value) in quota.limits() {
                    Arc::make_mut(&mut self.quotas).entry(holder.clone()).or_default().set(limit, Some(value));
                }
            }
            AccessChange::RemoveQuota(holder, limits) => self.remove_quota(&holder, &limits)?,
            AccessChange::PutTokenKey { key, decoy_key, at } => {
                self.put_token_key(key, at);
                self.decoy_key.get_or_insert(decoy_key);
            }
            AccessChange::Found { mode, user } => {
                self.check_version(Some(0))?;
                self.mode = mode;
                if let Some((name, verifiers)) = user {
                    self.add_first_user(index, &name, verifiers);
                }
            }
        }
        (self.version, self.revision) = (version, index);
        Ok(())
    }

    fn check_version(&self, expected: Option<u64>) -> Result<(), AccessRejection> {
        let Some(expected) = expected.filter(|expected| *expected != self.version) else { return Ok(()) };
        let text =
            format!("the rules have version {}, not {expected}: they were changed in the meantime", self.version);
        Err(AccessRejection { kind: RejectionKind::Outdated, text })
    }

    fn add_rules(&mut self, rules: Vec<Rule>, if_version: Option<u64>) -> Result<(), AccessRejection> {
        self.check_version(if_version)?;
        check_count("rules in one change", rules.len(), CHANGED_RULES_MAX)?;
        let new: BTreeSet<Rule> = rules.into_iter().filter(|rule| !self.rules.contains(rule)).collect();
        check_count("rules", self.rules.len() + new.len(), RULES_MAX)?;
        Arc::make_mut(&mut self.rules).extend(new);
        Ok(())
    }

    fn revoke_rules(&mut self, rules: &[Rule], if_version: Option<u64>) -> Result<(), AccessRejection> {
        self.check_version(if_version)?;
        check_count("rules in one change", rules.len(), CHANGED_RULES_MAX)?;
        if let Some(missing) = rules.iter().find(|rule| !self.rules.contains(rule)) {
            return Err(not_found("rule", missing));
        }
        let kept = Arc::make_mut(&mut self.rules);
        rules.iter().for_each(|rule| _ = kept.remove(rule));
        Ok(())
    }

    fn put_role(&mut self, name: Arc<str>, added: Vec<Member>, removed: &[Member]) -> Result<(), AccessRejection> {
        let mut members = self.roles.get(&name).cloned().unwrap_or_default();
        let of_others = self.roles.values().map(BTreeSet::len).sum::<usize>() - members.len();
        if let Some(missing) = removed.iter().find(|member| !members.contains(member)) {
            return Err(not_found("member", missing));
        }
        removed.iter().for_each(|member| _ = members.remove(member));
        members.extend(added);
        check_count("roles", self.roles.len() + usize::from(!self.roles.contains_key(&name)), ROLES_MAX)?;
        check_count("members of roles", of_others + members.len(), MEMBERS_MAX)?;
        Arc::make_mut(&mut self.roles).insert(name, members);
        Ok(())
    }

    fn put_user(
        &mut self,
        index: u64,
        name: &Arc<str>,
        verifiers: Verifiers,
        write: UserWrite,
    ) -> Result<(), AccessRejection> {
        match (write, self.users.get(name)) {
            (UserWrite::Create, Some(_)) => {
                return Err(AccessRejection { kind: RejectionKind::Exists, text: format!("the user `{name}` exists") });
            }
            (UserWrite::Replace | UserWrite::ReplaceVersion(_), None) => return Err(not_found("user", name)),
            (UserWrite::ReplaceVersion(version), Some(user)) if user.version != version => {
                let text = "the password was changed in the meantime".to_owned();
                return Err(AccessRejection { kind: RejectionKind::Outdated, text });
            }
            (_, known) => check_count("users", self.users.len() + usize::from(known.is_none()), USERS_MAX)?,
        }
        self.set_password(index, name, verifiers);
        Ok(())
    }

    fn add_first_user(&mut self, index: u64, name: &Arc<str>, verifiers: Verifiers) {
        let actions = ActionSet::named(["all"]).expect("it is a word");
        let rule = Rule { target: Target::User(Arc::clone(name)), scope: Scope::Cluster, denies: false, actions };
        Arc::make_mut(&mut self.rules).insert(rule);
        self.set_password(index, name, verifiers);
    }

    fn remove_quota(&mut self, holder: &Holder, limits: &[Limit]) -> Result<(), AccessRejection> {
        let mut quota = *self.quotas.get(holder).ok_or_else(|| not_found("quota for", holder))?;
        if let Some(missing) = limits.iter().find(|limit| quota.get(**limit).is_none()) {
            return Err(not_found("limit", missing.name()));
        }
        limits.iter().for_each(|limit| quota.set(*limit, None));
        let quotas = Arc::make_mut(&mut self.quotas);
        match limits.is_empty() || quota.limits().next().is_none() {
            true => quotas.remove(holder),
            false => quotas.insert(holder.clone(), quota),
        };
        Ok(())
    }

    /// Keeps the server's earlier keys until their last token has expired.
    fn put_token_key(&mut self, new: TokenKey, at: Timestamp) {
        let keys = Arc::make_mut(&mut self.token_keys);
        keys.retain(|key| key.key != new.key && key.until.is_none_or(|until| until > at));
        for key in keys.iter_mut().filter(|key| key.server == new.server) {
            key.until.get_or_insert(at.plus(key.lifetime));
        }
        if keys.len() >= TOKEN_KEYS_MAX {
            keys.remove(keys.iter().position(|key| key.until.is_some()).unwrap_or(0));
        }
        keys.push(new);
    }

    /// Removes the keys of a server that has left the cluster. Its tokens end at once.
    pub fn forget_server(&mut self, index: u64, server: &str) {
        if self.token_keys.iter().any(|key| *key.server == *server) {
            Arc::make_mut(&mut self.token_keys).retain(|key| *key.server != *server);
            self.revision = index;
        }
    }
}

pub(super) fn not_found(kind: &str, name: impl std::fmt::Display) -> AccessRejection {
    AccessRejection { kind: RejectionKind::NotFound, text: format!("there is no {kind} `{name}`") }
}

fn check_count(things: &str, count: usize, limit: usize) -> Result<(), AccessRejection> {
    if count <= limit {
        return Ok(());
    }
    let text = format!("there would be {count} {things}, the limit is {limit}");
    Err(AccessRejection { kind: RejectionKind::TooMany, text })
}
