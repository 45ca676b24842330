//! The rules of access: who a client is, what it may do, and how much of it.
//!
//! | module | job |
//! |---|---|
//! | `rules` | actions, resources and rules, and the form in which a decision is a few lookups |
//! | `login` | passwords, SCRAM, tokens, and the delay after failed logins |
//! | `quotas` | limits, their holders, and the bucket that delays a client |
//! | `owner` | who holds a part of what all clients share, and how large that part may be |
//! | `state` | the rules, roles, users and quotas that a cluster has agreed on, and their changes |
//!
//! The crate has no clock, file, socket or random numbers. The caller passes the time and random bytes.

mod authorized;
mod certificate;
mod identity;
mod login;
mod owner;
mod quotas;
mod rules;
mod shell;
mod state;

pub use authorized::Authorized;
pub use certificate::{CertificateField, UnknownField, UnnamedCertificate};
pub use identity::{Identity, InvalidSuperuser, Source, Superuser};
pub use login::{
    Claims, DecoyKey, FailedLogins, Found, ITERATIONS, ITERATIONS_DEFAULT, InvalidPassword, InvalidToken,
    InvalidVerifier, Jws, KnownPasswords, Mistake, Password, PublicKey, SALT_BYTES, Salt, ScramClient, ScramError,
    ScramHash, ScramServer, ScramStart, SigningKey, StoreAnswer, StoreError, TOKEN_BYTES_MAX, TOKEN_ROOM_BYTES,
    TokenIssuer, UserStore, Validity, Verifier, Verifiers, salted_verifiers,
};
pub use owner::{Owner, Share};
pub use quotas::{Bucket, Holder, InvalidHolder, Limit, Network, Quota, Ticket};
pub use rules::{
    Action, ActionSet, Explanation, InvalidRule, Kind, Named, Placeholder, Policy, Resource, Rights, Rule, Scope,
    Target, check_name, push_subject_token,
};
pub use shell::shell_word;
pub use state::{
    AccessChange, AccessLists, AccessMode, AccessRejection, AccessState, CHANGED_RULES_MAX, FormerPassword, Member,
    OVERLAPS, Overlap, RejectionKind, Rotation, TokenKey, User, UserWrite,
};
