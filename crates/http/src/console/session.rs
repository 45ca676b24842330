//! The login of a page. Cookies hold a token of the cluster, so the server keeps no sessions.

use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use liftbridge_auth::Action;
use liftbridge_gate::{Credentials, Need};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::call::{Call, read};
use super::{Console, cookies};
use crate::login::Requester;
use crate::parameters::header_text;
use crate::refusal::{Refusal, json_line};

/// An open page renews its token for this long.
const SESSION_MAX: Duration = Duration::from_hours(8);
const LOGIN_BYTES_MAX: usize = liftbridge_auth::TOKEN_ROOM_BYTES;
const EMPTY_BYTES_MAX: usize = 1024;

#[derive(Deserialize)]
struct Login {
    /// Empty if `secret` is a token.
    name: String,
    secret: String,
}

/// Turns the cookie into the header that the gate knows.
pub(super) fn use_cookie(headers: &mut HeaderMap) {
    if let Some(Ok(value)) = cookies::token(headers).map(|token| HeaderValue::try_from(format!("Bearer {token}"))) {
        headers.insert(header::AUTHORIZATION, value);
    }
}

pub(super) async fn log_in(console: &Console, head: &Parts, body: Body) -> Result<Response, Refusal> {
    console.api.started().await?;
    let Login { name, secret } = read(body, LOGIN_BYTES_MAX).await?;
    let requester = Requester::of(head);
    let gate_session = requester.gate_session()?;
    let _hold = requester.hold();
    let token = match name.is_empty() {
        true => gate_session.log_in(&Credentials::Token(secret.clone())).await.map(|_| secret)?,
        false => {
            gate_session
                .session_token(&gate_session.log_in(&Credentials::password(&name, &secret)).await?, SESSION_MAX)
                .await?
                .text
        }
    };
    Ok(with_cookie(console, head, &token, SESSION_MAX))
}

/// Replaces the token of a login by password with one that ends later.
pub(super) async fn renew(console: &Console, head: &Parts, body: Body) -> Result<Response, Refusal> {
    skip(body).await;
    console.api.started().await?;
    let requester = Requester::of(head);
    let token = header_text(&head.headers, "authorization").trim_start_matches("Bearer ");
    let gate_session = requester.gate_session()?;
    let _hold = requester.hold();
    let login = gate_session.log_in(&Credentials::Token(token.to_owned())).await?;
    Ok(with_cookie(console, head, &gate_session.session_token(&login, SESSION_MAX).await?.text, SESSION_MAX))
}

pub(super) async fn log_out(console: &Console, head: &Parts, body: Body) -> Response {
    skip(body).await;
    with_cookie(console, head, "", Duration::ZERO)
}

/// Takes the page's empty object. A body that is not read would close the connection under the page's next request.
async fn skip(body: Body) {
    let _ = read::<IgnoredAny>(body, EMPTY_BYTES_MAX).await;
}

fn with_cookie(console: &Console, head: &Parts, token: &str, age_max: Duration) -> Response {
    let (seconds, secure) = (age_max.as_secs(), if console.is_encrypted { "; Secure" } else { "" });
    let cookies = cookies::replacing(&head.headers, token, seconds, &format!("HttpOnly; SameSite=Strict{secure}"));
    (AppendHeaders(cookies.into_iter().map(|it| (header::SET_COOKIE, it))), json_line(StatusCode::OK, &json!({})))
        .into_response()
}

/// The client, and what it may do on the cluster.
pub(super) fn describe(Call { console, head, broker, caller, .. }: &Call<'_>) -> Value {
    let actions = [
        Action::ClusterStatus,
        Action::Diagnose,
        Action::MaintainCluster,
        Action::MoveReplicas,
        Action::ManageArchive,
        Action::ViewAccess,
        Action::ManageAccess,
        Action::ManageUsers,
        Action::ManageQuotas,
    ];
    let may: Vec<_> =
        actions.into_iter().filter(|action| caller.may(Need::on_cluster(*action))).map(Action::name).collect();
    let name = Some(caller.identity()).filter(|identity| !identity.is_anonymous()).map(|identity| &*identity.name);
    let has_token = header_text(&head.headers, "authorization").starts_with("Bearer ");
    json!({
        "name": name,
        "has_token": has_token,
        "server": broker.id().as_str(),
        "mode": console.gate.mode().name(),
        "may": may,
    })
}
