//! The credentials of a request, and `POST /v1/auth/token`.

use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::Response;
use liftbridge_gate::{Caller, Credentials, GateSession, Token};
use liftbridge_listener::{Hold, ThrottleHandle};
use liftbridge_proto::CLIENT_ID;
use serde_json::json;

use super::context::Api;
use super::refusal::{Refusal, json_line};

/// A request's client before its login.
#[derive(Clone, Debug)]
pub(super) struct Requester {
    gate_session: Option<GateSession>,
    throttle: Option<ThrottleHandle>,
    credentials: Option<Credentials>,
    client_id: Option<String>,
}

impl Requester {
    pub(super) fn of(head: &Parts) -> Self {
        let text = |name: &str| head.headers.get(name).and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
        let parameter = |name: &str| {
            let mut pairs = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
            pairs.find(|(other, value)| other == name && !value.is_empty()).map(|(_, value)| value.into_owned())
        };
        // Senders for InfluxDB 1 and for Arc have their own forms. A browser cannot set a header for a read.
        let credentials =
            (head.headers.get(header::AUTHORIZATION).and_then(|value| Credentials::of_header(value.as_bytes())))
                .or_else(|| text("x-api-key").filter(|key| !key.is_empty()).map(Credentials::token))
                .or_else(|| parameter("access_token").map(Credentials::Token))
                .or_else(|| Some(Credentials::password(&parameter("u")?, &parameter("p")?)));
        Self {
            gate_session: head.extensions.get().cloned(),
            throttle: head.extensions.get().cloned(),
            credentials,
            client_id: text(CLIENT_ID).map(str::to_owned),
        }
    }

    /// The same client with other credentials than those of its request's usual places.
    pub(super) fn with(self, credentials: Option<Credentials>) -> Self {
        Self { credentials, ..self }
    }

    pub(super) async fn log_in(&self) -> Result<Caller, Refusal> {
        let _hold = self.hold();
        Ok(self.gate_session()?.caller(self.credentials.as_ref(), self.client_id.as_deref()).await?)
    }

    /// The same for a probe, which a full server must still answer.
    pub(super) async fn log_in_to_probe(&self) -> Result<Caller, Refusal> {
        let _hold = self.hold();
        Ok(self.gate_session()?.probing_caller(self.credentials.as_ref(), self.client_id.as_deref()).await?)
    }

    /// Keeps a stranger's bodies from piling up while its password is checked.
    pub(super) fn hold(&self) -> Option<Hold> {
        self.throttle.as_ref().map(ThrottleHandle::on_call)
    }

    pub(super) fn gate_session(&self) -> Result<&GateSession, Refusal> {
        self.gate_session.as_ref().ok_or_else(|| Refusal::unavailable("the request has no connection"))
    }
}

/// Gives a token for a name and a password.
pub(super) async fn token(api: &Api, head: &Parts) -> Result<Response, Refusal> {
    api.started().await?;
    let requester = Requester::of(head);
    let credentials =
        requester.credentials.as_ref().ok_or(liftbridge_gate::Refusal::Malformed("a token is given for `Basic`"))?;
    let gate_session = requester.gate_session()?;
    let _hold = requester.hold();
    let Token { text, expires_at } = gate_session.token_for(&gate_session.log_in(credentials).await?).await?;
    Ok(json_line(StatusCode::OK, &json!({ "token": text, "expires_at": expires_at })))
}
