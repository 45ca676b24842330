//! How a client logs in: by a password, by SASL or by a token. Each outcome is recorded.

mod passwords;
mod sasl;
mod tokens;

use liftbridge_audit::{Actor, Class, Event};
use liftbridge_auth::{AccessState, Identity, Source};
use liftbridge_boxed::boxed;
use metrics::counter;

pub use sasl::{SaslStep, ScramRound};
pub use tokens::Token;

use crate::credentials::Credentials;
use crate::gate::Shared;
use crate::gate_session::GateSession;
use crate::logins::Login;
use crate::metrics::LOGINS;
use crate::needs::shortened;
use crate::refusal::Refusal;

impl Shared {
    /// Why a login has ended, if it has.
    pub(crate) fn end_of(&self, state: &AccessState, login: &Login) -> Option<Refusal> {
        match &login.remote_user {
            Some(user) => user.refusal(login.user_version, self.uptime()),
            None => (!self.is_current(state, login)).then_some(Refusal::LoginEnded),
        }
    }

    /// Whether the user still exists, with the password of the login. LDAP and SQL are not asked.
    fn is_current(&self, state: &AccessState, login: &Login) -> bool {
        let Login { identity, user_version, password_digest, .. } = login;
        match identity.source {
            Source::Anonymous | Source::Certificate | Source::Nats | Source::Local | Source::Oidc => true,
            Source::Agreed => state
                .users
                .get(&identity.name)
                .is_some_and(|user| user.accepts_version(*user_version, self.cluster_time())),
            Source::File | Source::Ldap | Source::Sql => self.store(identity.source).is_some_and(|store| {
                store.is_current(&identity.name, *user_version)
                    && password_digest.is_none_or(|digest| store.digest_of(&identity.name) == Some(digest))
            }),
        }
    }
}

impl GateSession {
    /// Checks credentials, and records the outcome.
    ///
    /// # Errors
    /// When they are wrong or came without encryption, or a store cannot be reached.
    #[boxed]
    pub async fn log_in(&self, credentials: &Credentials) -> Result<Login, Refusal> {
        self.check_credentials(credentials).await.map(|login| self.succeed(login))
    }

    /// The same, but it records only a failure.
    #[boxed]
    pub(crate) async fn check_credentials(&self, credentials: &Credentials) -> Result<Login, Refusal> {
        self.check_way(credentials.name())?;
        match credentials {
            Credentials::Password(name, password) => {
                self.check_password(name, password, self.gate().logins.fingerprint(credentials)).await
            }
            Credentials::Token(token) => self.check_token(token, None).await,
            Credentials::TableToken { token, table } => self.check_token(token, Some(table)).await,
            Credentials::Malformed(reason) => Err(self.fail(None, "failed", reason, Refusal::Malformed(reason))),
        }
    }

    /// Records a login that a listener has refused by its own list of users.
    pub fn record_failed_login(&self, name: Option<&str>, reason: &str) {
        self.fail(name, "failed", reason, Refusal::WrongPassword);
    }

    /// Refuses a login over a connection that others can read, and one that the audit log cannot record.
    fn check_way(&self, name: Option<&str>) -> Result<(), Refusal> {
        if !self.actor().tls && !self.address().is_loopback() && !self.gate().config.allows_plaintext {
            return Err(self.fail(
                name,
                "failed",
                "the credentials were exposed: they came without TLS",
                Refusal::Plaintext,
            ));
        }
        self.gate().check_audit()
    }

    /// Records a login, unless its client has no name.
    pub(crate) fn succeed(&self, login: Login) -> Login {
        if login.identity.is_anonymous() {
            return login;
        }
        counter!(LOGINS, "result" => "ok", "store" => login.identity.source.name()).increment(1);
        let actor = Actor { identity: login.identity.clone(), ..self.actor().clone() };
        // So an operator sees which programs still need the overlap.
        let is_old = login.identity.source == Source::Agreed
            && self
                .gate()
                .view()
                .state
                .users
                .get(&login.identity.name)
                .is_some_and(|it| it.version > login.user_version);
        let reason = is_old.then_some("the old password of an overlap");
        let event = Event {
            actor: Some(&actor),
            token_id: login.token_id.as_deref(),
            reason,
            ..Event::new(Class::Login, "Login")
        };
        self.gate().record(&event);
        login
    }

    /// Records the true reason of a failure. The client gets only `refusal`.
    fn fail(&self, name: Option<&str>, result: &'static str, reason: &str, refusal: Refusal) -> Refusal {
        counter!(LOGINS, "result" => result, "store" => "none").increment(1);
        let identity = name.map(|name| Identity::new(Source::Anonymous, shortened(name))).unwrap_or_default();
        let actor = Actor { identity, ..self.actor().clone() };
        let (actor, reason) = (Some(&actor), Some(reason));
        self.gate().record(&Event { actor, reason, outcome: "failed", ..Event::new(Class::Login, "Login") });
        self.activity().note_refusal(&refusal);
        refusal
    }
}
