//! The rounds of a SASL login: PLAIN (RFC 4616), OAUTHBEARER (RFC 7628) or SCRAM.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use liftbridge_auth::{Found, KnownPasswords, ScramError, ScramHash, ScramServer, ScramStart, Validity};
use liftbridge_boxed::boxed;
use tokio::sync::OwnedSemaphorePermit;

use super::passwords::{FORMER_PASSWORD, Failure, Record, UNKNOWN_USER, WRONG_PASSWORD};
use crate::credentials::Credentials;
use crate::gate_session::GateSession;
use crate::logins::Login;
use crate::refusal::Refusal;

/// The outcome of a client's first message.
#[derive(Debug)]
pub enum SaslStep {
    /// The client is logged in.
    Done(Login),
    /// The client gets these bytes, and must answer them.
    Challenge(Box<ScramRound>, Vec<u8>),
}

/// A SCRAM login that waits for the client's proof.
#[derive(Debug)]
pub struct ScramRound {
    gate_session: GateSession,
    name: String,
    server: ScramServer,
    passwords: KnownPasswords,
    login: Login,
    /// What the audit log says if the proof is wrong.
    reason: &'static str,
    _place: OwnedSemaphorePermit,
}

impl GateSession {
    /// Takes a client's first message.
    ///
    /// # Errors
    /// When the login has failed.
    #[boxed]
    pub async fn begin_sasl(&self, mechanism: &str, message: &[u8]) -> Result<SaslStep, Refusal> {
        self.gate().broker()?;
        let Some(hash) = ScramHash::of_mechanism(mechanism) else {
            let other = Credentials::Malformed("the mechanism is PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512");
            return self.log_in(&if mechanism == "PLAIN" { plain(message) } else { other }).await.map(SaslStep::Done);
        };
        self.check_way(None)?;
        let start = ScramStart::read(message).map_err(|error| self.break_off(None, error))?;
        let (name, place) = (start.user().to_owned(), self.gate().logins.exchanges.take(self.network()).await?);
        let Record { found, passwords, login } = self.look_up(&name, None).await?;
        let reason = match found {
            Found::Verifiers(verifiers) if verifiers.get(hash).is_some() => WRONG_PASSWORD,
            Found::Unknown => UNKNOWN_USER,
            _ => "the user's store has no verifier for this mechanism",
        };
        let verifier = passwords.newest(hash).cloned().unwrap_or_else(|| self.gate().decoy(&name, hash));
        let (server, challenge) = start.challenge(verifier, &STANDARD.encode(rand::random::<[u8; 18]>()));
        let round = ScramRound { gate_session: self.clone(), name, server, passwords, login, reason, _place: place };
        Ok(SaslStep::Challenge(Box::new(round), challenge.into_bytes()))
    }

    /// Takes the message of OAUTHBEARER. It is no part of [`Self::begin_sasl`], whose logins may get a new token.
    ///
    /// # Errors
    /// When the login has failed.
    #[boxed]
    pub async fn log_in_by_bearer(&self, message: &[u8]) -> Result<Login, Refusal> {
        self.gate().broker()?;
        self.log_in(&bearer(message)).await
    }

    fn break_off(&self, name: Option<&str>, error: ScramError) -> Refusal {
        self.fail(name, "failed", &error.to_string(), Refusal::Scram(error))
    }
}

impl ScramRound {
    /// Takes the client's proof. Returns the login and the server's last message.
    ///
    /// # Errors
    /// When the login has failed.
    #[boxed]
    pub async fn finish(self, message: &[u8]) -> Result<(Login, Vec<u8>), Refusal> {
        let Self { gate_session, name, server, passwords, login, reason, _place } = self;
        drop(_place);
        let reason = match (gate_session.check_lockout(&name), passwords.check_proof(&server, message)) {
            (Err(Failure::Wrong(reason)), _) => reason,
            (Err(Failure::Undecided(refusal)), _) => return Err(refusal),
            (Ok(()), Err(ScramError::WrongProof)) => reason,
            (Ok(()), Err(error)) => return Err(gate_session.break_off(Some(&name), error)),
            (Ok(()), Ok((Validity::Former, _))) => FORMER_PASSWORD,
            (Ok(()), Ok((Validity::Valid { version }, signature))) => {
                let login = Login { user_version: version, ..login };
                gate_session.gate().logins.failures.lock().on_success(&name, gate_session.network());
                return Ok((gate_session.succeed(login), signature.into_bytes()));
            }
        };
        Err(gate_session.fail_slowly(&name, reason).await)
    }
}

fn plain(message: &[u8]) -> Credentials {
    match std::str::from_utf8(message).unwrap_or_default().splitn(3, '\0').collect::<Vec<_>>()[..] {
        [acts_as, name, password] if acts_as.is_empty() || acts_as == name => Credentials::password(name, password),
        _ => Credentials::Malformed("PLAIN takes a zero byte, the name, a zero byte and the password"),
    }
}

/// The message has a header, and then pairs of a key and a value that each end with the byte 1.
fn bearer(message: &[u8]) -> Credentials {
    let value = message.split(|byte| *byte == 1).skip(1).find_map(|pair| pair.strip_prefix(b"auth="));
    value.and_then(Credentials::of_header).unwrap_or(Credentials::Malformed("OAUTHBEARER takes `auth=Bearer TOKEN`"))
}
