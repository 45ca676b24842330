//! The login by SASL. The gate checks the credentials.

use bytes::Bytes;
use liftbridge_gate::{Login, Refusal, RefusalKind, SaslStep, ScramRound};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::{sasl_authenticate, sasl_handshake};

use super::{Closing, Session};

const BEARER: &str = "OAUTHBEARER";
const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", BEARER];

#[derive(Debug, Default)]
pub(super) struct Sasl {
    step: Step,
    /// Whether the messages of the login come in frames without a header, as after version 0 of the handshake.
    is_bare: bool,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    None,
    Chosen(&'static str),
    Challenged(Box<ScramRound>),
}

impl Sasl {
    pub(super) fn is_under_way(&self) -> bool {
        !matches!(self.step, Step::None)
    }
}

impl Session {
    /// Whether the next frame is a message of a login, without a header.
    pub(crate) fn expects_bare_frame(&self) -> bool {
        self.sasl.is_bare && self.sasl.is_under_way()
    }

    /// A client that has logged in may do so again, before its token ends.
    pub(crate) fn on_handshake(&mut self, request: &sasl_handshake::Request, version: i16) -> sasl_handshake::Response {
        let error_code = match MECHANISMS.into_iter().find(|known| *known == request.mechanism) {
            _ if self.sasl.is_under_way() => ErrorCode::ILLEGAL_SASL_STATE,
            None => ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            Some(mechanism) => {
                self.sasl = Sasl { step: Step::Chosen(mechanism), is_bare: version == 0 };
                ErrorCode::NONE
            }
        };
        self.closing =
            error_code.check().err().map(|code| Closing::new("login", format!("the SASL handshake failed: {code}")));
        sasl_handshake::Response { error_code, mechanisms: MECHANISMS.map(str::to_owned).into() }
    }

    pub(crate) async fn on_authenticate(&mut self, message: &[u8]) -> Result<sasl_authenticate::Response, Closing> {
        if !self.sasl.is_under_way() {
            self.closing = Some(Closing::new("login", "`SaslAuthenticate` came without `SaslHandshake`"));
            return Ok(sasl_authenticate::Response { error_code: ErrorCode::ILLEGAL_SASL_STATE, ..Default::default() });
        }
        match self.take_message(message).await {
            Ok(auth_bytes) => {
                let left = self.client.as_ref().and_then(|client| client.caller.login_time_left());
                let session_lifetime_ms = left.map_or(0, |left| left.as_millis().try_into().unwrap_or(i64::MAX));
                Ok(sasl_authenticate::Response { auth_bytes, session_lifetime_ms, ..Default::default() })
            }
            // Clients give up after a failed login, and connect again after a closed connection.
            Err(refusal) if refusal.kind() == RefusalKind::Unavailable => Err(Closing::new("login", refusal)),
            Err(refusal) => {
                self.closing = Some(Closing::new("login", &refusal));
                let (error_code, error_message) = (ErrorCode::SASL_AUTHENTICATION_FAILED, Some(refusal.to_string()));
                Ok(sasl_authenticate::Response { error_code, error_message, ..Default::default() })
            }
        }
    }

    /// Returns the server's next message.
    async fn take_message(&mut self, message: &[u8]) -> Result<Bytes, Refusal> {
        let (login, last): (Login, Vec<u8>) = match std::mem::take(&mut self.sasl.step) {
            Step::None => return Err(Refusal::Malformed("no mechanism was chosen")),
            Step::Chosen(BEARER) => (self.gate_session.log_in_by_bearer(message).await?, Vec::new()),
            Step::Challenged(round) => round.finish(message).await?,
            Step::Chosen(mechanism) => match self.gate_session.begin_sasl(mechanism, message).await? {
                SaslStep::Done(login) => (login, Vec::new()),
                SaslStep::Challenge(round, challenge) => {
                    self.sasl.step = Step::Challenged(round);
                    return Ok(challenge.into());
                }
            },
        };
        let mut client = self.client_of(self.gate_session.counted_caller_for(login, Some(&self.client_id))?);
        if let Some(before) = self.client.take() {
            (client.sequences, client.number) = (before.sequences, before.number);
        }
        self.client = Some(client);
        Ok(last.into())
    }
}
