//! Checks passwords against the stores. An unknown name costs the same work and gets the same answer as a wrong
//! password.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_auth::{
    Found, Identity, KnownPasswords, Mistake, Network, Password, ScramHash, Source, StoreError, UserStore, Validity,
    Verifier,
};
use parking_lot::Mutex;

use crate::gate::Shared;
use crate::gate_session::GateSession;
use crate::logins::{Fingerprint, Login, queue_for};
use crate::needs::shortened;
use crate::refusal::Refusal;

/// How many right passwords are remembered, and how many wrong ones.
const REMEMBERED_MAX: usize = 10_000;
/// How long a wrong password is not checked again, unless the users change.
const MISTAKE_TIME: Duration = Duration::from_secs(10);
/// The delay for a wrong password that comes again.
const REPEATED_DELAY: Duration = Duration::from_secs(1);

const REPEATED: &str = "the same wrong password again";
pub(super) const WRONG_PASSWORD: &str = "wrong password";
pub(super) const FORMER_PASSWORD: &str = "a former password";
pub(super) const UNKNOWN_USER: &str = "unknown user";
const LOCKED_OUT: &str = "locked out after too many failures";

/// Why a password has not passed.
pub(super) enum Failure {
    /// It could not be checked.
    Undecided(Refusal),
    /// It counts as a failed login, for this reason.
    Wrong(&'static str),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Undecided(refusal)
    }
}

/// What the first store that knows a name says about it.
pub(super) struct Record {
    pub(super) found: Found,
    pub(super) passwords: KnownPasswords,
    /// The login if the password is right.
    pub(super) login: Login,
}

impl Shared {
    pub(crate) fn store(&self, source: Source) -> Option<&Arc<dyn UserStore>> {
        self.config.stores.iter().find(|store| store.source() == source)
    }

    pub(super) fn decoy(&self, name: &str, hash: ScramHash) -> Verifier {
        let view = self.view();
        view.state.decoy_key.as_ref().unwrap_or(&self.logins.decoy_key).verifier(
            name,
            hash,
            self.config.scram_iterations,
        )
    }

    /// One line in each second is enough to find the cause.
    pub(crate) fn log_store_error(&self, source: Source, error: &StoreError) {
        let second = self.uptime().as_secs();
        if self.logins.warned_at.swap(second, Ordering::Relaxed) != second {
            tracing::error!(store = source.name(), %error, "logins fail, because a store of users does not answer");
        }
    }

    fn remembered(&self, fingerprint: &Fingerprint) -> Option<Login> {
        let login = self.logins.successes.lock().get(fingerprint).cloned()?;
        (login.is_fresh(self.uptime()) && self.end_of(&self.view().state, &login).is_none()).then_some(login)
    }

    /// Whether these credentials were wrong a moment ago, with the same users as now.
    fn is_recent_mistake(&self, fingerprint: &Fingerprint) -> bool {
        let mistake = self.logins.mistakes.lock().get(fingerprint).copied();
        mistake.is_some_and(|(generation, at)| generation == self.generation() && self.uptime() < at + MISTAKE_TIME)
    }
}

/// Returns whether the cache had the fingerprint.
fn remember<T>(cache: &Mutex<HashMap<Fingerprint, T>>, fingerprint: Fingerprint, value: T) -> bool {
    let mut cache = cache.lock();
    if let Some(any) = cache.keys().next().copied().filter(|_| cache.len() >= REMEMBERED_MAX) {
        cache.remove(&any);
    }
    cache.insert(fingerprint, value).is_some()
}

impl GateSession {
    pub(super) async fn check_password(
        &self,
        name: &str,
        password: &Password,
        known_as: Fingerprint,
    ) -> Result<Login, Refusal> {
        let (gate, generation) = (self.gate(), self.gate().generation());
        let reason = match self.try_password(name, password, known_as).await {
            Ok(login) => return Ok(login),
            Err(Failure::Undecided(refusal)) => return Err(refusal),
            Err(Failure::Wrong(reason)) => reason,
        };
        // A password that comes again is no new guess. So clients with an old password lock no other client out.
        let is_repeated = reason == REPEATED
            || (reason != LOCKED_OUT && remember(&gate.logins.mistakes, known_as, (generation, gate.uptime())));
        if !is_repeated {
            return Err(self.fail_slowly(name, reason).await);
        }
        let refusal = self.fail(Some(name), "failed", REPEATED, Refusal::WrongPassword);
        tokio::time::sleep(REPEATED_DELAY).await;
        Err(refusal)
    }

    async fn try_password(&self, name: &str, password: &Password, known_as: Fingerprint) -> Result<Login, Failure> {
        let gate = self.gate();
        // The lockout comes first. Otherwise a remembered password would pass, and guesses would cost nothing.
        let remembered = || {
            self.check_lockout(name)?;
            if gate.is_recent_mistake(&known_as) {
                Err(Failure::Wrong(REPEATED))
            } else {
                Ok(gate.remembered(&known_as))
            }
        };
        if let Some(login) = remembered()? {
            return Ok(login);
        }
        let _place = gate.logins.checks.take(self.network()).await?;
        // A client's first calls come together, and so do guesses.
        if let Some(login) = remembered()? {
            return Ok(login);
        }
        let Record { found, passwords, mut login } = self.look_up(name, Some(password)).await?;
        if let Found::Accepted { groups, .. } = found {
            login.identity.groups = groups.into();
        } else {
            let decoys = ScramHash::ALL.map(|hash| gate.decoy(name, hash));
            let (place, password) = (queue_for(&gate.logins.derivations).await?, password.clone());
            // The place goes with the work, because that goes on if the client leaves.
            let derive = move || (passwords.check_password(&password, &decoys), place).0;
            login.user_version = match tokio::task::spawn_blocking(derive).await.unwrap_or(None) {
                Some(Validity::Valid { version }) => version,
                Some(Validity::Former) => return Err(Failure::Wrong(FORMER_PASSWORD)),
                None if found == Found::Unknown => return Err(Failure::Wrong(UNKNOWN_USER)),
                None => return Err(Failure::Wrong(WRONG_PASSWORD)),
            };
        }
        gate.logins.failures.lock().on_success(name, self.network());
        gate.logins.mistakes.lock().remove(&known_as);
        remember(&gate.logins.successes, known_as, login.clone());
        Ok(login)
    }

    /// Asks the stores in their order. One that is away ends the login: otherwise the next store would get its names.
    pub(super) async fn look_up(&self, name: &str, password: Option<&Password>) -> Result<Record, Refusal> {
        let gate = self.gate();
        // The former passwords of a removed user count only if no store knows its name.
        let mut passwords = KnownPasswords::default();
        for source in gate.config.store_order.iter().copied().filter(|_| Identity::check_user_name(name).is_ok()) {
            let mut login = Login::of(Identity::new(source, name));
            let Some(store) = gate.store(source) else {
                if source != Source::Agreed {
                    continue;
                }
                let view = gate.view();
                passwords = view.state.passwords_of(name, gate.cluster_time());
                let Some(user) = view.state.users.get(name) else { continue };
                return Ok(Record { found: Found::Verifiers(user.verifiers.clone()), passwords, login });
            };
            let asked_at = gate.uptime();
            let found =
                store.find(name, password).await.map_err(|error| self.store_is_away(source, Some(name), &error))?;
            match &found {
                Found::Unknown => continue,
                Found::Verifiers(verifiers) => {
                    login.user_version = verifiers.version();
                    login.password_digest = (source == Source::File).then(|| verifiers.digest());
                }
                Found::Accepted { version, .. } => login.user_version = *version,
                Found::Refused => {}
            }
            gate.follow_user(&mut login, &found, asked_at);
            login.fresh_until = Some(asked_at + gate.config.revocation_time);
            let passwords = match &found {
                Found::Verifiers(verifiers) => KnownPasswords::only(verifiers.clone(), login.user_version),
                _ => KnownPasswords::default(),
            };
            return Ok(Record { found, passwords, login });
        }
        Ok(Record { found: Found::Unknown, passwords, login: Login::of(Identity::anonymous()) })
    }

    pub(super) fn store_is_away(&self, source: Source, name: Option<&str>, error: &StoreError) -> Refusal {
        self.gate().log_store_error(source, error);
        let refusal = Refusal::Unavailable("the credentials cannot be checked now: see the server's log".to_owned());
        self.fail(name, "unavailable", &format!("the store `{}` does not answer: {error}", source.name()), refusal)
    }

    pub(super) fn network(&self) -> Network {
        Network::of_client(self.address())
    }

    pub(super) fn check_lockout(&self, name: &str) -> Result<(), Failure> {
        let is_locked_out =
            self.gate().logins.failures.lock().is_locked_out(shortened(name), self.network(), self.gate().uptime());
        if is_locked_out { Err(Failure::Wrong(LOCKED_OUT)) } else { Ok(()) }
    }

    /// Counts and records a failure at once, and answers after its delay.
    pub(super) async fn fail_slowly(&self, name: &str, reason: &'static str) -> Refusal {
        let mistake = if reason == FORMER_PASSWORD { Mistake::FormerPassword } else { Mistake::Guess };
        let delay = self.gate().logins.failures.lock().on_failure(
            shortened(name),
            self.network(),
            mistake,
            self.gate().uptime(),
        );
        let result = if reason == LOCKED_OUT { "locked_out" } else { "failed" };
        let refusal = self.fail(Some(name), result, reason, Refusal::WrongPassword);
        tokio::time::sleep(delay).await;
        refusal
    }
}
