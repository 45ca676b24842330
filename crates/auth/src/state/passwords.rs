//! How a password is replaced: at once, or with an overlap in which the old one stays valid.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::Timestamp;

use super::apply::not_found;
use super::{AccessRejection, AccessState, RejectionKind, User};
use crate::login::{FORMER_PER_NAME_MAX, KnownPasswords, ScramHash, Validity, Verifiers};

/// How long an overlap may last.
pub const OVERLAPS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(7 * 24);
/// The most former passwords of all names together.
const FORMER_MAX: usize = 10_000;

/// An operator's request for a new password with an overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The user.
    pub name: Arc<str>,
    /// Those of the new password.
    pub verifiers: Verifiers,
    /// How long the old password stays valid.
    pub overlap: Duration,
}

/// An old password that stays valid for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// They have the salts of the new password.
    pub verifiers: Verifiers,
    /// The index at which it was set.
    pub version: u64,
    /// By the cluster's clock.
    pub ends_at: Timestamp,
}

impl Overlap {
    /// Whether its password is refused, also if the cluster has not agreed on its end yet.
    pub fn is_over(&self, now: Timestamp) -> bool {
        self.ends_at <= now
    }
}

/// A password that no longer logs in. It is kept so that a program which retries it is not taken for an attacker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerPassword {
    /// Its user, who may have been removed.
    pub name: Arc<str>,
    /// What it is recognized by.
    pub verifiers: Verifiers,
}

impl User {
    /// Whether a login with the password of this version goes on.
    pub fn accepts_version(&self, version: u64, now: Timestamp) -> bool {
        self.version == version || self.overlap.as_ref().is_some_and(|old| old.version == version && !old.is_over(now))
    }
}

impl AccessState {
    /// The passwords that a name has, and has had.
    pub fn passwords_of(&self, name: &str, now: Timestamp) -> KnownPasswords {
        let mut known = Vec::new();
        if let Some(User { verifiers, version, overlap }) = self.users.get(name).map(Arc::as_ref) {
            known.push((Validity::Valid { version: *version }, verifiers.clone()));
            if let Some(old) = overlap {
                let validity =
                    if old.is_over(now) { Validity::Former } else { Validity::Valid { version: old.version } };
                known.push((validity, old.verifiers.clone()));
            }
        }
        let former = self.former_passwords.iter().rev().filter(|former| *former.name == *name);
        known.extend(former.map(|former| (Validity::Former, former.verifiers.clone())));
        KnownPasswords(known)
    }

    /// Ends all other passwords of the name at once.
    pub(super) fn set_password(&mut self, index: u64, name: &Arc<str>, verifiers: Verifiers) {
        let user = Arc::new(User { verifiers, version: index, overlap: None });
        if let Some(before) = Arc::make_mut(&mut self.users).insert(Arc::clone(name), Arc::clone(&user)) {
            self.retire_user(name, &before);
        }
        // A verifier with another salt recognizes no proof, and would only help the thief of a disk.
        let is_useless = |former: &Arc<FormerPassword>| {
            former.name == *name && !same_salts(&former.verifiers, &user.verifiers).any(|is_same| is_same)
        };
        if self.former_passwords.iter().any(is_useless) {
            Arc::make_mut(&mut self.former_passwords).retain(|former| !is_useless(former));
        }
    }

    pub(super) fn rotate_password(
        &mut self,
        index: u64,
        name: Arc<str>,
        verifiers: Verifiers,
        ends_at: Timestamp,
    ) -> Result<(), AccessRejection> {
        let before = User::clone(self.users.get(&name).ok_or_else(|| not_found("user", &name))?);
        let user = match before.overlap {
            Some(old) if before.verifiers == verifiers => User { overlap: Some(Overlap { ends_at, ..old }), ..before },
            // A third password would end the first one, which the operator has asked to keep.
            Some(_) => {
                let text = format!(
                    "the user `{name}` has two passwords already: end the old one with `liftbridge-admin users end-overlap`"
                );
                return Err(AccessRejection { kind: RejectionKind::Exists, text });
            }
            None if !same_salts(&before.verifiers, &verifiers).all(|is_same| is_same) => {
                let text = "for an overlap, the new password needs the salts and iterations of the old one".to_owned();
                return Err(AccessRejection { kind: RejectionKind::Outdated, text });
            }
            None => {
                let old = Overlap { verifiers: before.verifiers, version: before.version, ends_at };
                User { verifiers, version: index, overlap: Some(old) }
            }
        };
        Arc::make_mut(&mut self.users).insert(name, Arc::new(user));
        Ok(())
    }

    pub(super) fn end_overlap(&mut self, name: Arc<str>, if_over_at: Option<Timestamp>) -> Result<(), AccessRejection> {
        let mut user = User::clone(self.users.get(&name).ok_or_else(|| not_found("user", &name))?);
        let old = user.overlap.take().filter(|old| if_over_at.is_none_or(|now| old.is_over(now)));
        self.retire(&name, &old.ok_or_else(|| not_found("overlap for the user", &name))?.verifiers);
        Arc::make_mut(&mut self.users).insert(name, Arc::new(user));
        Ok(())
    }

    pub(super) fn retire_user(&mut self, name: &Arc<str>, user: &User) {
        if let Some(old) = &user.overlap {
            self.retire(name, &old.verifiers);
        }
        self.retire(name, &user.verifiers);
    }

    fn retire(&mut self, name: &Arc<str>, verifiers: &Verifiers) {
        let new = Arc::new(FormerPassword { name: Arc::clone(name), verifiers: verifiers.clone() });
        let all = Arc::make_mut(&mut self.former_passwords);
        all.retain(|former| *former != new);
        let own = Vec::from_iter((0..all.len()).filter(|place| all[*place].name == *name));
        if own.len() >= FORMER_PER_NAME_MAX {
            all.remove(own[0]);
        } else if all.len() >= FORMER_MAX {
            all.remove(0);
        }
        all.push(new);
    }
}

/// For each mechanism that `old` has: whether `new` has the same salt.
fn same_salts(old: &Verifiers, new: &Verifiers) -> impl Iterator<Item = bool> {
    let olds = ScramHash::ALL.into_iter().filter_map(|hash| Some((hash, old.get(hash)?)));
    olds.map(|(hash, old)| new.get(hash).is_some_and(|new| new.has_salt_of(old)))
}

#[cfg(test)]
mod tests;
