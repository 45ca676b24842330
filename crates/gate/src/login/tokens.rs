//! Gives tokens, and checks those of the cluster's servers and of an issuer.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{AccessChange, AccessState, Authorized, Claims, DecoyKey, InvalidToken, Jws, Source, TokenKey};
use liftbridge_boxed::boxed;
use liftbridge_broker::TableId;
use liftbridge_types::Timestamp;

use crate::caller::Caller;
use crate::clock::now;
use crate::gate::Shared;
use crate::gate_session::GateSession;
use crate::logins::Login;
use crate::refusal::{Refusal, RefusalKind};

/// How long a server waits for a key or a password that a token's server already has.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// Readers of Iceberg get a token when they load a table, and no new one while their query runs.
const TABLE_TOKEN_LIFETIME: Duration = Duration::from_hours(1);

const NOT_FOR_THIS: InvalidToken =
    InvalidToken("the files of a table take only its own token, and that opens nothing else");

/// A token for `Authorization: Bearer`.
pub struct Token {
    /// Its text.
    pub text: String,
    /// Its end, in seconds since 1970.
    pub expires_at: i64,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}

impl Shared {
    /// Makes this server's public key known to the cluster, unless it is.
    pub(crate) async fn register_token_key(&self) -> Result<(), Refusal> {
        let (broker, key) = (self.broker()?, self.logins.signing_key.public());
        if self.view().state.token_keys.iter().any(|known| known.key == key && known.until.is_none()) {
            return Ok(());
        }
        broker.ready().map_err(Refusal::Unavailable)?;
        let lifetime = self.config.token_lifetime.max(TABLE_TOKEN_LIFETIME);
        let key = TokenKey { server: broker.id().as_str().into(), key, lifetime, until: None };
        let change = AccessChange::PutTokenKey { key, decoy_key: DecoyKey(rand::random()), at: now() };
        let registered = broker.access().change_access(Authorized::internal(change)).await;
        registered
            .map(drop)
            .map_err(|error| Refusal::Unavailable(format!("this server cannot give tokens yet: {error}")))
    }

    fn own_login(
        &self,
        state: &AccessState,
        token: &Jws<'_>,
        cluster_id: &str,
        wanted_table: Option<&str>,
    ) -> Result<Login, InvalidToken> {
        let Claims { identity, user_version, password_tag, id, expires_at, table } =
            token.own_claims(state, cluster_id, now())?;
        if table.as_deref() != wanted_table {
            return Err(NOT_FOR_THIS);
        }
        let password_digest = self.store(identity.source).and_then(|store| store.digest_of(&identity.name));
        let has_same_password = password_tag.is_none() || password_tag == tag_of(state, password_digest);
        let login = Login {
            user_version,
            password_digest,
            expires_at: Some(expires_at),
            token_id: Some(id),
            ..Login::of(identity)
        };
        match has_same_password && self.is_current(state, &login) {
            true => Ok(login),
            // The version of an agreed user is an index in the metadata log.
            false if login.identity.source == Source::Agreed && user_version > state.version => {
                Err(InvalidToken::UNKNOWN_KEY)
            }
            false => Err(InvalidToken("the token's user was removed or has a new password")),
        }
    }
}

/// The cluster agrees on the decoy key together with the first key for tokens, so all servers get the same tag.
fn tag_of(state: &AccessState, password_digest: Option<u64>) -> Option<u64> {
    Some(state.decoy_key.as_ref()?.tag(password_digest?))
}

/// In the id of a session's token, this stands before the end of the session, in seconds since 1970.
const SESSION_END: &str = "-until-";

fn random_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

impl GateSession {
    /// A token for a login by password. A token gives no further token, or it would never end.
    ///
    /// # Errors
    /// When the login was by a token, or the cluster does not know this server's key.
    #[boxed]
    pub async fn token_for(&self, login: &Login) -> Result<Token, Refusal> {
        if login.expires_at.is_some() {
            return Err(Refusal::Malformed("a token is given for a name and a password"));
        }
        self.sign(login, random_id(), now().plus(self.gate().config.token_lifetime), None).await
    }

    /// A token for a session, which begins with a password and lasts for `length` at most. A token of the session gives
    /// the next one. So a session that is not used ends as early as any token.
    ///
    /// # Errors
    /// When the login was by another kind of token, or the cluster does not know this server's key.
    #[boxed]
    pub async fn session_token(&self, login: &Login, length: Duration) -> Result<Token, Refusal> {
        // The id is signed, and stays the same for the whole session.
        let id = match login.expires_at {
            None => format!("{}{SESSION_END}{}", random_id(), now().plus(length).since(Timestamp::EPOCH).as_secs()),
            Some(_) => login.token_id.clone().unwrap_or_default(),
        };
        let seconds = id.split_once(SESSION_END).and_then(|(_, seconds)| seconds.parse().ok());
        let end =
            Timestamp::EPOCH.plus(Duration::from_secs(seconds.ok_or(Refusal::Malformed("this token is not renewed"))?));
        self.sign(login, id, end.min(now().plus(self.gate().config.token_lifetime)), None).await
    }

    /// A token that opens only the files of a table, for a client that may read it. The client's right is checked again
    /// for each file. `None` for a client without a name, which needs no token.
    ///
    /// # Errors
    /// When the cluster does not know this server's key.
    #[boxed]
    pub async fn table_token(&self, caller: &Caller, table: TableId) -> Result<Option<Token>, Refusal> {
        if caller.identity().is_anonymous() {
            return Ok(None);
        }
        let end = now().plus(TABLE_TOKEN_LIFETIME);
        self.sign(&caller.0.login, random_id(), end, Some(table.to_string())).await.map(Some)
    }

    async fn sign(
        &self,
        login: &Login,
        id: String,
        expires_at: Timestamp,
        table: Option<String>,
    ) -> Result<Token, Refusal> {
        let gate = self.gate();
        gate.register_token_key().await?;
        let password_tag = tag_of(&gate.view().state, login.password_digest);
        let claims = Claims {
            identity: login.identity.clone(),
            user_version: login.user_version,
            password_tag,
            id,
            expires_at,
            table,
        };
        let text = gate.logins.signing_key.sign(&gate.broker()?.cluster_id(), &claims);
        Jws::split(&text)
            .map_err(|_| Refusal::Malformed("the user has too many groups for a token: send the password"))?;
        let expires_at = expires_at.since(Timestamp::EPOCH).as_secs().try_into().unwrap_or(i64::MAX);
        Ok(Token { text, expires_at })
    }

    pub(super) async fn check_token(&self, token: &str, table: Option<&str>) -> Result<Login, Refusal> {
        let checked = match (Jws::split(token), &self.gate().config.issuer) {
            (Ok(token), _) if token.is_own() => self.check_own_token(&token, table).await?,
            (Ok(_), _) if table.is_some() => Err(NOT_FOR_THIS),
            (Ok(token), Some(issuer)) => {
                let verified = issuer.verify(&token, now()).await;
                let verified = verified.map_err(|error| self.store_is_away(Source::Oidc, None, &error))?;
                verified.map(|(identity, end)| Login { expires_at: Some(end), ..Login::of(identity) })
            }
            (Ok(_), None) => Err(InvalidToken("the token is not from this cluster, and no issuer is configured")),
            (Err(invalid), _) => Err(invalid),
        };
        let login = checked.map_err(|invalid| self.fail(None, "failed", invalid.0, invalid.into()))?;
        let name = Arc::clone(&login.identity.name);
        self.gate().follow_token(login).await.map_err(|refusal| {
            let result = if refusal.kind() == RefusalKind::Unavailable { "unavailable" } else { "failed" };
            self.fail(Some(&name), result, &refusal.to_string(), refusal)
        })
    }

    async fn check_own_token(
        &self,
        token: &Jws<'_>,
        table: Option<&str>,
    ) -> Result<Result<Login, InvalidToken>, Refusal> {
        let gate = self.gate();
        let (cluster_id, mut changes) = (gate.broker()?.cluster_id(), gate.changes.subscribe());
        let end = tokio::time::Instant::now() + CATCH_UP_TIME;
        loop {
            let checked = gate.own_login(&gate.view().state, token, &cluster_id, table);
            let may_be_behind = checked.as_ref().is_err_and(|invalid| *invalid == InvalidToken::UNKNOWN_KEY);
            if !may_be_behind || tokio::time::timeout_at(end, changes.changed()).await.is_err() {
                return Ok(checked);
            }
        }
    }
}
