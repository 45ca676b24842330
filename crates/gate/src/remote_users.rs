//! What LDAP and SQL have last said about the users that are logged in. Each login of such a user points to one
//! [`RemoteUser`]. `rechecks` keeps them up to date.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Identity;
use parking_lot::Mutex;

use crate::refusal::Refusal;

/// How long the last answer counts while a store is away.
pub(crate) const ANSWER_AGE_MAX: Duration = Duration::from_hours(1);

/// The users that have logged in at this server. Only a store's answer or a signed token adds one.
#[derive(Debug, Default)]
pub(crate) struct RemoteUsers(Mutex<HashMap<Identity, Arc<RemoteUser>>>);

/// One user of LDAP or SQL.
#[derive(Debug)]
pub(crate) struct RemoteUser {
    /// Without groups.
    pub(crate) identity: Identity,
    pub(crate) known: Mutex<Known>,
    /// Tokens that come together share one question.
    pub(crate) asking: tokio::sync::Mutex<()>,
}

/// Times are uptimes at which a question began.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// `None` if the user cannot log in.
    pub(crate) entry: Option<Entry>,
    pub(crate) answered_at: Option<Duration>,
    /// The last question, with or without an answer.
    pub(crate) asked_at: Option<Duration>,
    /// Whether running calls were told that the answer is too old.
    pub(crate) has_lapsed: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) version: u64,
    pub(crate) groups: Arc<[String]>,
}

impl RemoteUsers {
    pub(crate) fn get_or_add(&self, identity: &Identity) -> Arc<RemoteUser> {
        let mut users = self.0.lock();
        Arc::clone(users.entry(Identity::new(identity.source, &identity.name)).or_insert_with_key(|identity| {
            let (known, asking) = Default::default();
            Arc::new(RemoteUser { identity: identity.clone(), known, asking })
        }))
    }

    /// A client with the groups that its store has last named, which may differ from those of its login.
    pub(crate) fn with_present_groups(&self, client: &Identity) -> Identity {
        let without_groups = Identity { groups: Arc::default(), ..client.clone() };
        match self.0.lock().get(&without_groups) {
            Some(user) => Identity { groups: user.groups().unwrap_or_default(), ..without_groups },
            None => client.clone(),
        }
    }

    /// The users that have a login. The others are forgotten once their answer no longer counts.
    pub(crate) fn logged_in(&self, now: Duration) -> Vec<Arc<RemoteUser>> {
        let mut users = self.0.lock();
        users.retain(|_, user| {
            Arc::strong_count(user) > 1 || is_within(user.known.lock().asked_at, ANSWER_AGE_MAX, now)
        });
        users.values().filter(|user| Arc::strong_count(user) > 1).cloned().collect()
    }
}

impl RemoteUser {
    /// Why a login with this version of the password has ended, if it has.
    pub(crate) fn refusal(&self, version: u64, now: Duration) -> Option<Refusal> {
        let known = self.known.lock();
        if !is_within(known.answered_at, ANSWER_AGE_MAX, now) {
            let store = self.identity.source.name();
            return Some(Refusal::Unavailable(format!(
                "the login cannot be confirmed, because the store `{store}` does not answer: see the server's log"
            )));
        }
        // The LDAP tokens of earlier releases have the version 0.
        let is_current = known.entry.as_ref().is_some_and(|entry| version == entry.version || version == 0);
        (!is_current).then_some(Refusal::LoginEnded)
    }

    /// The groups that the user has now.
    pub(crate) fn groups(&self) -> Option<Arc<[String]>> {
        self.known.lock().entry.as_ref().map(|entry| Arc::clone(&entry.groups))
    }
}

pub(crate) fn is_within(at: Option<Duration>, age_max: Duration, now: Duration) -> bool {
    at.is_some_and(|at| now < at + age_max)
}
