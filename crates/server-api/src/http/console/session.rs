//! The login of a page. A cookie holds a token of the cluster, so the server keeps no sessions.

use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_auth::Action;
use liftbridge_gate::{Credentials, Need};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Console;
use super::call::{Call, read};
use crate::http::login::Asker;
use crate::http::parameters::header_text;
use crate::http::refusal::{Refusal, json_line};

const COOKIE: &str = "liftbridge_console=";
/// An open page renews its token for this long.
const SESSION_MAX: Duration = Duration::from_hours(8);
const LOGIN_BYTES_MAX: usize = 16 * 1024;

#[derive(Deserialize)]
struct Login {
    /// Empty if `secret` is a token.
    name: String,
    secret: String,
}

/// Turns the cookie into the header that the gate knows.
pub(super) fn use_cookie(headers: &mut HeaderMap) {
    let mut cookies =
        headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(';'));
    let token = cookies.find_map(|cookie| cookie.trim().strip_prefix(COOKIE));
    if let Some(Ok(value)) = token.map(|token| HeaderValue::try_from(format!("Bearer {token}"))) {
        headers.insert(header::AUTHORIZATION, value);
    }
}

pub(super) async fn log_in(console: &Console, head: &Parts, body: Body) -> Result<Response, Refusal> {
    console.api.started().await?;
    let (Login { name, secret }, asker) = (read(body, LOGIN_BYTES_MAX).await?, Asker::of(head));
    let visitor = asker.visitor()?;
    let token = match name.is_empty() {
        true => visitor.log_in(&Credentials::Token(secret.clone())).await.map(|_| secret)?,
        false => {
            visitor
                .session_token(&visitor.log_in(&Credentials::password(&name, &secret)).await?, SESSION_MAX)
                .await?
                .text
        }
    };
    Ok(with_cookie(console, &token, SESSION_MAX))
}

/// Replaces the token of a login by password with one that ends later.
pub(super) async fn renew(console: &Console, head: &Parts) -> Result<Response, Refusal> {
    console.api.started().await?;
    let (asker, token) = (Asker::of(head), header_text(&head.headers, "authorization").trim_start_matches("Bearer "));
    let visitor = asker.visitor()?;
    let login = visitor.log_in(&Credentials::Token(token.to_owned())).await?;
    Ok(with_cookie(console, &visitor.session_token(&login, SESSION_MAX).await?.text, SESSION_MAX))
}

pub(super) fn log_out(console: &Console) -> Response {
    with_cookie(console, "", Duration::ZERO)
}

fn with_cookie(console: &Console, token: &str, age_max: Duration) -> Response {
    let (seconds, secure) = (age_max.as_secs(), if console.is_encrypted { "; Secure" } else { "" });
    let cookie = format!("{COOKIE}{token}; Path=/console/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    ([(header::SET_COOKIE, cookie)], json_line(StatusCode::OK, &json!({}))).into_response()
}

/// The client, and what it may do on the cluster.
pub(super) fn describe(Call { console, head, broker, caller, .. }: &Call<'_>) -> Value {
    let actions = [Action::ClusterStatus, Action::Diagnose, Action::MaintainCluster];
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
