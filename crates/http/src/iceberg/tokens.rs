//! OAuth's `client_credentials`, with a user's name and password as the client's id and secret.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_gate::{Credentials, Token};
use liftbridge_types::Timestamp;
use serde_json::json;

use crate::context::Api;
use crate::login::Requester;
use crate::publish::RequestBody;
use crate::refusal::{Code, Refusal, json_line};

const BODY_BYTES_MAX: usize = 16 * 1024;

/// A refused request, in OAuth's form.
pub(super) struct Failure {
    error: &'static str,
    refusal: Refusal,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self { error: if refusal.code == Code::Unauthorized { "invalid_client" } else { "invalid_request" }, refusal }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        self.refusal.answer_with(&json!({ "error": self.error, "error_description": self.refusal.error }))
    }
}

pub(super) async fn give(api: &Api, head: &Parts, body: Body) -> Result<Response, Failure> {
    let broker = api.started().await?;
    let requester = Requester::of(head);
    let gate_session = requester.gate_session()?;
    let form =
        RequestBody::new(head, body, api.lifetime.stopping.clone()).read_small(gate_session, BODY_BYTES_MAX).await?;
    let field = |name| form_urlencoded::parse(form.text()).find(|(own, _)| own == name).map(|(_, value)| value);
    if field("grant_type").as_deref() != Some("client_credentials") {
        let refusal = Refusal::bad_parameter("the only `grant_type` is `client_credentials`");
        return Err(Failure { error: "unsupported_grant_type", refusal });
    }
    // PyIceberg and Spark send them in the form, and DuckDB as `Basic`.
    let in_form =
        field("client_id").zip(field("client_secret")).map(|(name, secret)| Credentials::password(&name, &secret));
    let in_header = || Credentials::of_header(head.headers.get(header::AUTHORIZATION)?.as_bytes());
    let credentials =
        in_form.or_else(in_header).unwrap_or(Credentials::Malformed("a token is given for a name and a password"));

    let _hold = requester.hold();
    let login = gate_session.log_in(&credentials).await.map_err(Refusal::from)?;
    let Token { text, expires_at } = gate_session.token_for(&login).await.map_err(Refusal::from)?;
    let answer = json!({
        "access_token": text,
        "token_type": "bearer",
        "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
        "expires_in": expires_at.unsigned_abs().saturating_sub(broker.tables().now().since(Timestamp::EPOCH).as_secs()),
    });
    Ok(([(header::CACHE_CONTROL, "no-store")], json_line(StatusCode::OK, &answer)).into_response())
}
