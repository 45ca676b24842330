//! Logins by SCRAM, in which the server never sees the password, and what the server knows about the caller.

use std::fmt;

use liftbridge_auth::{
    AccessMode, ITERATIONS_DEFAULT, Password, Salt, ScramClient, ScramError, ScramHash, Verifiers, salted_verifiers,
};
use liftbridge_proto::v1::{self as wire, SaslMessage};
use liftbridge_types::Timestamp;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Access, AppliedLimit, method, read, read_all};
use crate::cluster::{AuthClient, LoginClient};
use crate::error::CallError;

/// Every store with verifiers has this one: those of PostgreSQL have no other.
const HASH: ScramHash = ScramHash::Sha256;
/// The most messages that a client sends in one call.
const MESSAGES_MAX: usize = 3;

/// The result of a login. It is valid on all servers. Debug output does not show it.
#[derive(Clone)]
pub struct Token {
    text: String,
    expires_at: Timestamp,
}

impl Token {
    /// The text for [`Credentials::token`](crate::Credentials::token). Its holder has the user's rights.
    pub fn expose(&self) -> &str {
        &self.text
    }

    /// When it ends, unless the user's password changes earlier.
    pub fn expires_at(&self) -> Timestamp {
        self.expires_at
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}

/// What a server knows about this client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Caller {
    /// Its name.
    pub name: String,
    /// Where the name comes from: `anonymous`, `certificate`, `agreed`, `file`, `ldap`, `sql`, `oidc` or `local`.
    pub source: String,
    /// Its groups in a directory or a token.
    pub groups: Vec<String>,
    /// Its roles.
    pub roles: Vec<String>,
    /// Whether it passes every rule.
    pub superuser: bool,
    /// What the servers do with the rules.
    pub mode: AccessMode,
    /// Its limits.
    pub quotas: Vec<AppliedLimit>,
    /// The iteration count for [`new_verifiers`].
    pub scram_iterations: u32,
}

/// What a cluster stores in place of this password, with a new salt. This blocks for milliseconds. To replace a
/// password, take [`Access::verifiers_for`].
///
/// Take `iterations` from [`Caller::scram_iterations`]. With another count, a login shows that the user exists.
pub fn new_verifiers(password: &Password, iterations: u32) -> Verifiers {
    Verifiers::new(password, &rand::random(), iterations)
}

impl Access {
    /// What the server knows about this client.
    ///
    /// # Errors
    /// When its credentials are wrong.
    pub async fn who_am_i(&self) -> Result<Caller, CallError> {
        let call = |mut auth: AuthClient, request| async move { auth.who_am_i(request).await };
        let caller = |answer: wire::WhoAmIResponse| {
            let wire::WhoAmIResponse { name, source, groups, roles, superuser, mode, quotas, scram_iterations } =
                answer;
            let (mode, quotas) = (read(mode)?, AppliedLimit::read_all(quotas)?);
            Ok(Caller { name, source, groups, roles, superuser, mode, quotas, scram_iterations })
        };
        self.ask(wire::WhoAmIRequest {}, call, caller).await
    }

    /// What the cluster should store as a user's next password. It keeps the user's salts and iterations. So the
    /// servers recognize programs that retry the old password, and do not lock their address out.
    ///
    /// # Errors
    /// When the client lacks `ManageUsers`.
    pub async fn verifiers_for(&self, user: &str, password: &Password) -> Result<Verifiers, CallError> {
        let iterations = self.who_am_i().await?.scram_iterations;
        let request = wire::ListSaltsRequest { name: user.to_owned() };
        let salts = match self.ask(request, method!(list_salts), |it: wire::ListSaltsResponse| read_all(it.salts)).await
        {
            // An older server keeps no former passwords.
            Err(error) if error.code == tonic::Code::Unimplemented => Vec::new(),
            salts => salts?,
        };
        derive_verifiers(password, salts, iterations).await.map_err(|status| CallError::from_status("", &status))
    }

    /// Proves a password by SCRAM, and returns a token. The client keeps its own credentials. A client without any
    /// connects with [`ClientBuilder::connect_for_login`](crate::ClientBuilder::connect_for_login).
    ///
    /// # Errors
    /// `Unauthenticated` when the name or the password is wrong, or the user's store has no verifiers, like LDAP.
    pub async fn login(&self, user: &str, password: &Password) -> Result<Token, CallError> {
        let outcome = self.login_with(user, password).await;
        match other_form(password, outcome.as_ref().err()) {
            Some(prepared) => self.login_with(user, &prepared).await,
            None => outcome,
        }
    }

    async fn login_with(&self, user: &str, password: &Password) -> Result<Token, CallError> {
        let call = |LoginClient(mut auth), request: Request<()>| async move {
            let (exchange, requests) = Exchange::begin(user);
            let mut answers = auth.authenticate(request.map(|()| requests)).await?.into_inner();
            Ok(Response::new(exchange.prove(password, &mut answers).await?.0))
        };
        let token = |last: SaslMessage| {
            let expires_at = Timestamp::from_nanos(last.expires_at.saturating_mul(1_000_000_000));
            Ok(Token { text: last.token, expires_at })
        };
        self.ask((), call, token).await
    }

    /// Changes the password of a user that the cluster stores. The server sees neither password. Tokens and clients
    /// with the old password stop working, including this one.
    ///
    /// # Errors
    /// `Unauthenticated` when the name or the old password is wrong.
    pub async fn change_password(&self, user: &str, old: &Password, new: &Password) -> Result<(), CallError> {
        let outcome = self.change_password_with(user, old, new).await;
        match other_form(old, outcome.as_ref().err()) {
            Some(prepared) => self.change_password_with(user, &prepared, new).await,
            None => outcome,
        }
    }

    async fn change_password_with(&self, user: &str, old: &Password, new: &Password) -> Result<(), CallError> {
        let iterations = match self.who_am_i().await {
            Err(error) if error.is_denied() => ITERATIONS_DEFAULT,
            caller => caller?.scram_iterations,
        };
        let call = |LoginClient(mut auth), request: Request<()>| async move {
            let (exchange, requests) = Exchange::begin(user);
            let mut answers = auth.change_password(request.map(|()| requests)).await?.into_inner();
            // Only a server that has proved itself gets the new verifiers.
            let (last, requests) = exchange.prove(old, &mut answers).await?;
            let salts = read_all(last.salts).map_err(|malformed| Status::internal(malformed.0))?;
            let verifiers = derive_verifiers(new, salts, iterations).await?;
            send(&requests, "", verifiers.expose());
            drop(requests);
            while answers.message().await?.is_some() {}
            Ok(Response::new(()))
        };
        self.ask((), call, Ok).await
    }
}

/// The form of a password to try after an error. A challenge does not tell which form its verifier was made of.
fn other_form(password: &Password, error: Option<&CallError>) -> Option<Password> {
    error.filter(|error| error.code == tonic::Code::Unauthenticated).and_then(|_| password.prepared())
}

/// The client's side of one login.
struct Exchange {
    scram: ScramClient,
    requests: mpsc::Sender<SaslMessage>,
}

impl Exchange {
    /// Also returns the messages for the call. The first one is in there already.
    fn begin(user: &str) -> (Self, ReceiverStream<SaslMessage>) {
        let (scram, first) = ScramClient::begin(HASH, user, &format!("{:032x}", rand::random::<u128>()));
        let (requests, queue) = mpsc::channel(MESSAGES_MAX);
        send(&requests, HASH.mechanism(), first);
        (Self { scram, requests }, ReceiverStream::new(queue))
    }

    /// Returns the server's last message, and the way for a further one of the client.
    async fn prove(
        self,
        password: &Password,
        answers: &mut Streaming<SaslMessage>,
    ) -> Result<(SaslMessage, mpsc::Sender<SaslMessage>), Status> {
        let Self { mut scram, requests } = self;
        let (challenge, password) = (next(answers).await?, password.clone());
        let (proof, scram) = derive(move || (scram.prove(&password, &challenge.data), scram)).await?;
        send(&requests, "", proof.map_err(distrusted)?);
        let last = next(answers).await?;
        if last.data.starts_with(b"e=") {
            // The status that follows has the server's words.
            answers.message().await?;
            return Err(Status::unauthenticated("the name or the password is wrong"));
        }
        scram.finish(&last.data).map_err(distrusted)?;
        Ok((last, requests))
    }
}

fn send(requests: &mpsc::Sender<SaslMessage>, mechanism: &str, data: String) {
    let message =
        SaslMessage { mechanism: mechanism.to_owned(), data: data.into_bytes().into(), ..SaslMessage::default() };
    // The queue has room for all messages. If the call is over, the next answer says why.
    let _ = requests.try_send(message);
}

async fn next(answers: &mut Streaming<SaslMessage>) -> Result<SaslMessage, Status> {
    answers.message().await?.ok_or_else(|| Status::unauthenticated("the server has ended the login early"))
}

/// Runs a key derivation where it delays no other task.
async fn derive<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    spawn_blocking(work).await.map_err(|_| Status::cancelled("the runtime is stopping"))
}

async fn derive_verifiers(password: &Password, salts: Vec<Salt>, iterations: u32) -> Result<Verifiers, Status> {
    let password = password.clone();
    derive(move || salted_verifiers(&password, &salts, &rand::random(), iterations)).await
}

fn distrusted(error: ScramError) -> Status {
    Status::unauthenticated(format!("the client does not trust the server's part of the login: {error}"))
}

#[cfg(test)]
mod tests;
