//! Confluent's REST API of a schema registry. Its clients send what they like, so unknown parameters and members are
//! ignored. Its errors have Confluent's form and codes.

mod call;
mod reading;
mod writing;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use liftbridge_schemas::RegistryError;
use liftbridge_schemas::confluent::without_default_context;
use liftbridge_types::SchemaType;
use metrics::counter;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use self::call::Call;
use crate::context::Api;
use crate::metric_names::SCHEMA_REQUESTS;
use crate::refusal::Refusal;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Each path begins with one of these.
const ROOTS: &[&str] =
    &["/subjects", "/schemas", "/config", "/mode", "/compatibility", "/associations", "/contexts", "/v1/metadata"];

/// The body of a good answer.
enum Answer {
    Json(Value),
    /// A schema alone, or JSON that is written already.
    Text(String),
}

/// A refused request.
struct Failure {
    status: StatusCode,
    code: u16,
    text: String,
}

type Answered<T = Answer> = Result<T, Failure>;

impl Failure {
    /// For a fault that has no code of its own.
    fn plain(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, code: status.as_u16(), text: text.into() }
    }
}

impl From<RegistryError> for Failure {
    fn from(RegistryError { code, text }: RegistryError) -> Self {
        Self {
            status: StatusCode::from_u16(code.status()).unwrap_or(StatusCode::BAD_REQUEST),
            code: code.number(),
            text,
        }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        use liftbridge_schemas::Code;
        match refusal.code.status() {
            StatusCode::UNAUTHORIZED => Code::NoLogin.because(refusal.error).into(),
            StatusCode::FORBIDDEN => Code::Denied.because(refusal.error).into(),
            StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable.because(refusal.error).into(),
            status => Self::plain(status, refusal.error),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = json!({ "error_code": self.code, "message": self.text }).to_string();
        let mut answer = (self.status, [(header::CONTENT_TYPE, MEDIA_TYPE)], body).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static(r#"Basic realm="liftbridge", Bearer"#);
            answer.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        answer
    }
}

/// The patterns of all paths.
pub(super) fn paths() -> impl Iterator<Item = String> {
    ROOTS.iter().flat_map(|root| ["", "/", "/{*rest}"].map(|rest| format!("{root}{rest}")))
}

/// The routes on the HTTP listener.
pub(super) fn routes() -> Router<Arc<Api>> {
    paths().fold(Router::new(), |router, path| router.route(&path, any(answer)))
}

/// The routes on a port that has nothing else.
pub(super) fn routes_alone() -> Router<Arc<Api>> {
    Router::new().fallback(answer)
}

async fn answer(State(api): State<Arc<Api>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    // A subject can have a slash, so the path is split before it is decoded.
    let parts = head.uri.path().split('/').filter(|part| !part.is_empty());
    let parts: Result<Vec<_>, _> = parts.map(|part| percent_decode_str(part).decode_utf8()).collect();
    let Ok(parts) = parts else {
        return Failure::plain(StatusCode::BAD_REQUEST, "the path is not UTF-8").into_response();
    };
    let path = Vec::from_iter(parts.iter().map(|part| without_default_context(part)));
    let answered = Box::pin(async { route(&Call::new(&api, &head, body).await?, head.method.as_str(), &path).await });
    let answered = answered.await;
    let code = answered.as_ref().map_or_else(|failure| failure.code, |_| StatusCode::OK.as_u16());
    counter!(SCHEMA_REQUESTS, "call" => name_of(head.method.as_str(), &path), "code" => code.to_string()).increment(1);
    let with_type = |body: String| ([(header::CONTENT_TYPE, MEDIA_TYPE)], body).into_response();
    match answered {
        Ok(Answer::Json(json)) => with_type(json.to_string()),
        Ok(Answer::Text(text)) => with_type(text),
        Err(failure) => failure.into_response(),
    }
}

/// The label of a request in the metrics.
fn name_of(method: &str, path: &[&str]) -> &'static str {
    match (method, path) {
        ("POST", ["subjects", _, "versions"]) => "register",
        ("POST", ["subjects", _]) => "look_up",
        ("DELETE", ["subjects", ..]) => "delete",
        (_, ["subjects", ..]) => "subjects",
        (_, ["schemas", ..]) => "schemas",
        (_, ["compatibility", ..]) => "compatibility",
        (_, ["config", ..]) => "config",
        (_, ["mode", ..]) => "mode",
        _ => "other",
    }
}

async fn route(call: &Call, method: &str, path: &[&str]) -> Answered {
    let json = match (method, path) {
        ("GET" | "HEAD", []) => json!({}),
        ("GET", ["contexts"]) => json!(["."]),
        ("GET", ["associations", ..]) => json!([]),
        ("GET", ["schemas", "types"]) => json!(Vec::from_iter(SchemaType::ALL.iter().map(|it| it.name()))),
        ("GET", ["v1", "metadata", "id"]) => reading::cluster_id(call)?,
        ("GET", ["v1", "metadata", "version"]) => reading::server_version(call)?,
        ("GET", ["subjects", subject, "metadata"]) => reading::by_metadata(call, subject).await?,
        ("GET", ["schemas"]) => return reading::schemas(call).await,
        ("GET", ["schemas", kind @ ("ids" | "guids"), id, rest @ ..]) if rest.len() < 2 => {
            return reading::by_id(call, kind, id, rest.first().copied()).await;
        }
        ("GET", ["subjects"]) => return reading::subjects(call).await,
        ("GET", ["subjects", subject, "versions"]) => reading::versions(call, subject).await?,
        ("GET", ["subjects", subject, "versions", version, rest @ ..]) if rest.len() < 2 => {
            return reading::version(call, subject, version, rest.first().copied()).await;
        }
        ("POST", ["subjects", subject]) => reading::look_up(call, subject).await?,
        ("POST", ["compatibility", "subjects", subject, "versions", rest @ ..]) if rest.len() < 2 => {
            reading::compatibility(call, subject, rest.first().copied()).await?
        }
        ("POST", ["subjects", subject, "versions"]) => writing::register(call, subject).await?,
        ("DELETE", ["subjects", subject]) => writing::delete(call, subject, None).await?,
        ("DELETE", ["subjects", subject, "versions", version]) => writing::delete(call, subject, Some(version)).await?,
        (_, ["config", rest @ ..]) if rest.len() < 2 => writing::config(call, method, rest.first().copied()).await?,
        (_, ["mode", rest @ ..]) if rest.len() < 2 => writing::mode(call, method, rest.first().copied()).await?,
        _ => return Err(no_such_call()),
    };
    Ok(Answer::Json(json))
}

fn no_such_call() -> Failure {
    Failure::plain(StatusCode::NOT_FOUND, "the registry has no call with this method and path")
}
