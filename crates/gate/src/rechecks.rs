//! Follows the users of LDAP and SQL while they are logged in. Such a store does not report its changes.
//!
//! A changed answer makes a new view. So every listener ends its calls as it does for a user of the cluster.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Found, Identity, Source, StoreError};
use metrics::counter;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{error, info};

use crate::gate::{Gate, Shared};
use crate::logins::Login;
use crate::metrics::RECHECKS;
use crate::refusal::Refusal;
use crate::remote_users::{ANSWER_AGE_MAX, Entry, Known, RemoteUser, is_within};

/// The longest time between two looks for users that are due.
const ROUND_TIME_MAX: Duration = Duration::from_secs(10);
/// How many users of a round are asked for at the same time.
const QUESTIONS_MAX: usize = 2;
/// Tokens of one user cause at most one question in this time, because an ended token can come again and again.
const QUESTION_PAUSE: Duration = Duration::from_millis(500);

/// After a question about an absent user has failed, its work goes on by the last answer for this long.
const FAILURE_PAUSE: Duration = Duration::from_secs(30);

impl Shared {
    /// Ties a login to its user, and takes in what the store has just said. Other stores than LDAP and SQL need none.
    pub(crate) fn follow_user(&self, login: &mut Login, found: &Found, asked_at: Duration) {
        // `Refused` says nothing about the user here: the password may be wrong.
        if is_remote(login.identity.source) && matches!(found, Found::Verifiers(_) | Found::Accepted { .. }) {
            let user = self.logins.remote_users.get_or_add(&login.identity);
            self.take_answer(&user, found, asked_at);
            login.remote_user = Some(user);
        }
    }

    /// Ties the login of a token to its user. The store is asked, unless a recent answer agrees with the token.
    pub(crate) async fn follow_token(&self, mut login: Login) -> Result<Login, Refusal> {
        if !is_remote(login.identity.source) {
            return Ok(login);
        }
        let (user, began) = (self.logins.remote_users.get_or_add(&login.identity), self.uptime());
        let asked_at = || user.known.lock().asked_at;
        if user.refusal(login.user_version, began).is_some() || !is_within(asked_at(), self.recheck_age(), began) {
            let _turn = user.asking.lock().await;
            if asked_at() <= Some(began) {
                sleep(asked_at().map_or(Duration::ZERO, |at| (at + QUESTION_PAUSE).saturating_sub(self.uptime())))
                    .await;
                if let Err(error) = self.ask_again(&user).await {
                    self.log_store_error(user.identity.source, &error);
                }
            }
        }
        user.refusal(login.user_version, self.uptime()).map_or(Ok(()), Err)?;
        login.identity.groups = user.groups().unwrap_or_default();
        Ok(Login { remote_user: Some(user), ..login })
    }

    /// A login for a user that has no connection, such as the owner of a queue. `None` if it cannot log in.
    pub(crate) async fn follow_absent_user(&self, identity: &Identity) -> Result<Option<Login>, Refusal> {
        let user = self.logins.remote_users.get_or_add(identity);
        let is_due = || {
            let known = user.known.lock();
            !is_within(known.answered_at, self.recheck_age(), self.uptime())
                && (known.asked_at == known.answered_at || !is_within(known.asked_at, FAILURE_PAUSE, self.uptime()))
        };
        if is_due() {
            let _turn = user.asking.lock().await;
            if is_due()
                && let Err(error) = self.ask_again(&user).await
            {
                self.log_store_error(identity.source, &error);
            }
        }
        let login = Login::of(identity.clone());
        match user.refusal(login.user_version, self.uptime()) {
            None => Ok(Some(Login { remote_user: Some(user), ..login })),
            Some(Refusal::LoginEnded) => Ok(None),
            Some(refusal) => Err(refusal),
        }
    }

    /// The age at which an answer is renewed. The other half of the time is for the round and for slow answers.
    fn recheck_age(&self) -> Duration {
        self.config.revocation_time / 2
    }

    async fn ask_again(&self, user: &RemoteUser) -> Result<(), StoreError> {
        let (Identity { source, name, .. }, asked_at) = (&user.identity, self.uptime());
        let Some(store) = self.store(*source) else { return Ok(()) };
        let answer = store.find_again(name).await;
        let result = match &answer {
            Ok(found) if self.take_answer(user, found, asked_at) => "changed",
            Ok(_) => "same",
            Err(_) => {
                let mut known = user.known.lock();
                known.asked_at = known.asked_at.max(Some(asked_at));
                "unavailable"
            }
        };
        counter!(RECHECKS, "result" => result, "store" => source.name()).increment(1);
        answer.map(drop)
    }

    /// Returns whether the user has changed.
    fn take_answer(&self, user: &RemoteUser, found: &Found, asked_at: Duration) -> bool {
        let entry = match found {
            Found::Verifiers(verifiers) => Some(Entry { version: verifiers.version(), groups: Arc::default() }),
            Found::Accepted { groups, version } => Some(Entry { version: *version, groups: groups[..].into() }),
            Found::Unknown | Found::Refused => None,
        };
        let (exists, mut known) = (entry.is_some(), user.known.lock());
        // A later question can get its answer first.
        if known.answered_at > Some(asked_at) {
            return false;
        }
        let has_changed = known.answered_at.is_some() && known.entry != entry;
        let was_too_old = known.answered_at.is_some() && !is_within(known.answered_at, ANSWER_AGE_MAX, self.uptime());
        *known = Known {
            entry,
            answered_at: Some(asked_at),
            asked_at: known.asked_at.max(Some(asked_at)),
            has_lapsed: false,
        };
        drop(known);
        if has_changed {
            let (store, name) = (user.identity.source.name(), &user.identity.name);
            info!(store, user = ?name, exists, "a user has changed in its store, and its logins follow");
        }
        if has_changed || was_too_old {
            self.renew_view();
        }
        has_changed
    }

    /// Ends the logins whose last answer has become too old.
    fn end_lapsed(&self, users: &[Arc<RemoteUser>]) {
        let (now, mut count) = (self.uptime(), 0_usize);
        for user in users {
            let mut known = user.known.lock();
            if known.answered_at.is_some() && !known.has_lapsed && !is_within(known.answered_at, ANSWER_AGE_MAX, now) {
                (known.has_lapsed, count) = (true, count + 1);
            }
        }
        if count > 0 {
            error!(users = count, "logins end, because their store has not answered for an hour");
            self.renew_view();
        }
    }
}

impl Gate {
    /// Asks the stores again for the users that are logged in. Runs until it is dropped.
    pub(crate) async fn recheck_users(&self) {
        let round_time = (self.0.config.revocation_time / 10).min(ROUND_TIME_MAX);
        let mut logged_at = None;
        loop {
            let (now, end) = (self.0.uptime(), Instant::now() + round_time);
            // A remembered password that no longer counts must not keep its user in the rounds.
            self.0.logins.successes.lock().retain(|_, login| login.is_fresh(now));
            let mut users = self.0.logins.remote_users.logged_in(now);
            self.0.end_lapsed(&users);
            users.retain(|user| !is_within(user.known.lock().answered_at, self.0.recheck_age(), now));
            // A round may end early. Then a user whose question always fails must not keep the others waiting.
            users.sort_by_cached_key(|user| user.known.lock().asked_at);
            if let Some(error) = self.ask_for(users, end).await
                && !is_within(logged_at, self.0.config.revocation_time, now)
            {
                logged_at = Some(now);
                error!(%error, "a store of users does not answer: its logins hold for up to an hour");
            }
            sleep_until(end).await;
        }
    }

    /// Begins no question after `end`. Returns one of the errors.
    async fn ask_for(&self, users: Vec<Arc<RemoteUser>>, end: Instant) -> Option<StoreError> {
        let (mut users, mut questions, mut failure) = (users.into_iter(), JoinSet::new(), None);
        loop {
            while questions.len() < QUESTIONS_MAX
                && let Some(user) = users.next().filter(|_| Instant::now() < end)
            {
                let gate = self.clone();
                questions.spawn(async move { gate.0.ask_again(&user).await });
            }
            let Some(answer) = questions.join_next().await else { return failure };
            failure = answer.ok().and_then(Result::err).or(failure);
        }
    }
}

fn is_remote(source: Source) -> bool {
    matches!(source, Source::Ldap | Source::Sql)
}

#[cfg(test)]
mod tests;
