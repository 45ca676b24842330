//! The changes of the agreed state, and the reasons to reject one.

use std::sync::Arc;

use liftbridge_types::Timestamp;
use thiserror::Error;

use super::{AccessMode, Member, TokenKey};
use crate::login::{DecoyKey, Verifiers};
use crate::quotas::{Holder, Limit, Quota};
use crate::rules::Rule;

/// A change of the agreed state. It happens as a whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessChange {
    /// Add rules. A rule that is there already stays.
    AddRules {
        /// The rules.
        rules: Vec<Rule>,
        /// Only if the state still has this version.
        if_version: Option<u64>,
    },
    /// Remove exactly these rules.
    RevokeRules {
        /// The rules. All of them must exist.
        rules: Vec<Rule>,
        /// Only if the state still has this version.
        if_version: Option<u64>,
    },
    /// Set the access mode.
    SetMode(AccessMode),
    /// Create a role if it does not exist, and change its members.
    PutRole {
        /// Its name.
        name: Arc<str>,
        /// The members to add.
        added: Vec<Member>,
        /// The members to remove. All of them must be members.
        removed: Vec<Member>,
    },
    /// Remove a role. Its rules stay, and are for no client.
    RemoveRole(Arc<str>),
    /// Create a user, or set its password.
    PutUser {
        /// Its name.
        name: Arc<str>,
        /// What its password is checked against.
        verifiers: Verifiers,
        /// What must be true of the user before.
        write: UserWrite,
    },
    /// Set a user's password, and keep the old one valid for a while.
    RotatePassword {
        /// Its name.
        name: Arc<str>,
        /// They have the salts of the old password. During an overlap, the same ones move its end.
        verifiers: Verifiers,
        /// The end of the old password, by the cluster's clock.
        ends_at: Timestamp,
    },
    /// End the old password of a rotation.
    EndOverlap {
        /// The user's name.
        name: Arc<str>,
        /// Only if the overlap is over at this time. An operator who ends it early names none.
        if_over_at: Option<Timestamp>,
    },
    /// Remove a user. Its rules stay, because a certificate may have the same name.
    RemoveUser(Arc<str>),
    /// Set limits of a holder. Its other limits stay.
    PutQuota(Holder, Quota),
    /// Remove these limits of a holder, or all if none is named.
    RemoveQuota(Holder, Vec<Limit>),
    /// A server signs tokens with a new key.
    PutTokenKey {
        /// The key.
        key: TokenKey,
        /// Becomes the cluster's key for unknown users, unless it has one.
        decoy_key: DecoyKey,
        /// The server's time.
        at: Timestamp,
    },
    /// Set up a new cluster. Rejected if an operator has changed anything.
    Found {
        /// Its access mode.
        mode: AccessMode,
        /// Its first user, who gets every right on the cluster.
        user: Option<(Arc<str>, Verifiers)>,
    },
}

/// What must be true of a user before its password is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserWrite {
    /// Nothing.
    Any,
    /// It does not exist.
    Create,
    /// It exists.
    Replace,
    /// It has this version, so the old password that it has proved is still its password.
    ReplaceVersion(u64),
}

/// A change was rejected, and nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct AccessRejection {
    /// The kind of reason.
    pub kind: RejectionKind,
    /// The reason, for people.
    pub text: String,
}

/// The kind of reason for a rejection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionKind {
    /// A rule, role, member, user or quota does not exist.
    NotFound,
    /// A user exists already.
    Exists,
    /// The state has another version than the change expects.
    Outdated,
    /// The change would pass a limit.
    TooMany,
}
