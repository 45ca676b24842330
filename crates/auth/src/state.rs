//! The rules, roles, users and quotas that a cluster has agreed on.
//!
//! Invariant: the state after a change depends only on the state before, the change and its index. Rights are checked
//! before a change is proposed, never here: a server with older rules would otherwise reach another state.

mod apply;
mod change;
mod lists;
mod passwords;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::Timestamp;

pub use apply::CHANGED_RULES_MAX;
pub use change::{AccessChange, AccessRejection, RejectionKind, UserWrite};
pub use lists::AccessLists;
pub use passwords::{FormerPassword, OVERLAPS, Overlap, Rotation};

use crate::login::{DecoyKey, PublicKey, Verifiers};
use crate::quotas::{Holder, Quota};
use crate::rules::{InvalidRule, Rule, check_name};

/// The agreed state. Cheap to clone: a change copies only the part that it touches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessState {
    /// The index in the metadata log of the last change by an operator. 0 = there was none.
    pub version: u64,
    /// The index of the last change of any kind, new keys of servers included.
    pub revision: u64,
    /// Whether the rules are in force.
    pub mode: AccessMode,
    /// The rules.
    pub rules: Arc<BTreeSet<Rule>>,
    /// The members of each role.
    pub roles: Arc<BTreeMap<Arc<str>, BTreeSet<Member>>>,
    /// The users of the store `agreed`.
    pub users: Arc<BTreeMap<Arc<str>, Arc<User>>>,
    /// The passwords that users have had, the oldest first. They outlast their users.
    pub former_passwords: Arc<Vec<Arc<FormerPassword>>>,
    /// The quotas. None of them is empty.
    pub quotas: Arc<BTreeMap<Holder, Quota>>,
    /// The keys with which servers sign tokens, the oldest first.
    pub token_keys: Arc<Vec<TokenKey>>,
    /// Gives unknown users the same salt on every server. It comes with the first key for tokens.
    pub decoy_key: Option<DecoyKey>,
}

/// What the servers do with the rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AccessMode {
    /// Every client may do everything. Credentials are still checked if a client sends them.
    #[default]
    Open,
    /// Every request is decided and recorded, and none is refused.
    Observe,
    /// Denied requests are refused.
    Enforce,
}

impl AccessMode {
    /// Its name in commands.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Observe => "observe",
            Self::Enforce => "enforce",
        }
    }

    /// The mode with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Open, Self::Observe, Self::Enforce].into_iter().find(|mode| mode.name() == name)
    }
}

/// A member of a role. Roles cannot be members, because nesting hides which users have a right.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Member {
    /// The client with this name.
    User(Arc<str>),
    /// The clients in this group of a directory or an issuer.
    Group(Arc<str>),
}

/// Reads a user's name or `group:NAME`. `user:NAME` is for names that look like a group.
impl FromStr for Member {
    type Err = InvalidRule;

    fn from_str(text: &str) -> Result<Self, InvalidRule> {
        Ok(match (text, text.split_once(':')) {
            (_, Some(("group", name))) => Self::Group(check_name(name)?),
            (_, Some(("role", _))) => return Err(InvalidRule::name(text, "a role cannot be a member of a role")),
            (_, Some(("user", name))) | (name, _) => Self::User(check_name(name)?),
        })
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) if name.parse().as_ref() == Ok(self) => f.write_str(name),
            Self::User(name) => write!(f, "user:{name}"),
            Self::Group(name) => write!(f, "group:{name}"),
        }
    }
}

/// A user of the store `agreed`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// What its password is checked against.
    pub verifiers: Verifiers,
    /// The index at which its password was set. A login ends when no valid password has its version.
    pub version: u64,
    /// Its old password, during a rotation.
    pub overlap: Option<Overlap>,
}

/// The key with which one run of a server signs tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenKey {
    /// The server's id.
    pub server: Arc<str>,
    /// The public half. The private half never leaves the server's memory.
    pub key: PublicKey,
    /// How long its tokens are valid.
    pub lifetime: Duration,
    /// When its last token expires. `None` until the server has registered another key.
    pub until: Option<Timestamp>,
}
