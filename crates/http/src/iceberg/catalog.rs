//! The calls of the catalog. It has one namespace, and any server answers.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_auth::{Action, Limit};
use liftbridge_broker::{Table, TableError};
use liftbridge_gate::{Need, TableRefusal, Token};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::files::NO_TOKEN;
use crate::context::{Api, Caller};
use crate::login::Requester;
use crate::publish::RequestBody;
use crate::refusal::{Code, Refusal, json_line, quoted};

const NAMESPACE: &str = "streams";
const ENDPOINTS: [&str; 7] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}/credentials",
];
/// S3's clients need a region and keys to sign with. The route of the files ignores the signature.
const REGION: &str = "us-east-1";
const UNUSED_KEY: &str = "liftbridge";

/// A refused request, in the specification's form.
pub(super) struct Failure {
    /// The exception that Java's client throws.
    kind: &'static str,
    refusal: Refusal,
}

impl<R: Into<Refusal>> From<R> for Failure {
    fn from(refusal: R) -> Self {
        let refusal = refusal.into();
        let kind = match refusal.code.status() {
            StatusCode::UNAUTHORIZED => "NotAuthorizedException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::NOT_FOUND => "NoSuchTableException",
            StatusCode::SERVICE_UNAVAILABLE => "ServiceUnavailableException",
            _ => "BadRequestException",
        };
        Self { kind, refusal }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let code = self.refusal.code.status().as_u16();
        self.refusal
            .answer_with(&json!({ "error": { "message": self.refusal.error, "type": self.kind, "code": code } }))
    }
}

/// `path` is the part after `/iceberg/`.
pub(super) async fn answer(api: &Api, head: &Parts, path: &str, body: Body) -> Result<Response, Failure> {
    if head.method != Method::GET && head.method != Method::HEAD {
        RequestBody::new(head, body, api.lifetime.stopping.clone()).discard().await;
        let error = "this catalog is read-only: publish to the stream, or use `liftbridge-admin tables`";
        return Err(Refusal::new(Code::Forbidden, error).into());
    }
    let mut requester = Requester::of(head);
    // PyIceberg sends this when it has no credentials.
    if head.headers.get(header::AUTHORIZATION).is_some_and(|value| value == "Bearer None") {
        requester = requester.with(None);
    }
    let caller = api.caller(&requester).await?;
    caller.gate.confirm(&Need::on_cluster(Action::FetchMetadata))?;

    let parts = Vec::from_iter(path.split('/').filter(|part| !part.is_empty()).map(percent_decode_str));
    let parts = Vec::from_iter(parts.into_iter().map(|part| part.decode_utf8_lossy()));
    let answer = match Vec::from_iter(parts.iter().map(AsRef::as_ref))[..] {
        // Spark then logs in again before its token ends, and does not try to exchange it.
        ["v1", "config"] => {
            json!({ "defaults": { "token-exchange-enabled": "false" }, "overrides": {}, "endpoints": ENDPOINTS })
        }
        ["v1", "namespaces"] => namespaces(head)?,
        ["v1", "namespaces", other, ..] if other != NAMESPACE => return Err(no_namespace(other)),
        ["v1", "namespaces", _] => json!({ "namespace": [NAMESPACE], "properties": {} }),
        ["v1", "namespaces", _, "tables"] => {
            let tables = caller.broker.tables().all().into_iter().filter(|table| caller.gate.may_read_table(table));
            json!({ "identifiers": Value::from_iter(tables.map(|it| json!({ "namespace": [NAMESPACE], "name": it.name }))) })
        }
        ["v1", "namespaces", _, "tables", name] if head.method == Method::HEAD => {
            caller.gate.read_table(&caller.broker, name).await.map(|_| Value::Null)?
        }
        ["v1", "namespaces", _, "tables", name] => return load_table(api, &caller, &requester, head, name).await,
        ["v1", "namespaces", _, "tables", name, "credentials"] => {
            let admitted = caller.gate.read_table(&caller.broker, name).await?;
            let table = &admitted.request().0;
            let config = file_config(&caller, &requester, head, table).await?;
            json!({ "storage-credentials": [{ "prefix": table.location, "config": config }] })
        }
        _ => {
            let refusal = Refusal::new(Code::NotFound, "the catalog has no such call: `v1/config` lists its calls");
            return Err(Failure { kind: "NotFoundException", refusal });
        }
    };
    Ok(if head.method == Method::HEAD {
        StatusCode::NO_CONTENT.into_response()
    } else {
        ([(header::CACHE_CONTROL, "no-store")], json_line(StatusCode::OK, &answer)).into_response()
    })
}

fn namespaces(head: &Parts) -> Result<Value, Failure> {
    let mut parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    match parameters.find(|(name, _)| name == "parent").map(|(_, parent)| parent).as_deref() {
        None | Some("") => Ok(json!({ "namespaces": [[NAMESPACE]] })),
        Some(NAMESPACE) => Ok(json!({ "namespaces": [] })),
        Some(other) => Err(no_namespace(other)),
    }
}

fn no_namespace(name: &str) -> Failure {
    let refusal = Refusal::new(Code::NotFound, format!("there is no namespace {}, only `{NAMESPACE}`", quoted(name)));
    Failure { kind: "NoSuchNamespaceException", refusal }
}

async fn load_table(
    api: &Api,
    caller: &Caller,
    requester: &Requester,
    head: &Parts,
    name: &str,
) -> Result<Response, Failure> {
    let Caller { broker, gate } = caller;
    let admitted = gate.read_table(broker, name).await?;
    let table = &admitted.request().0;
    caller.wait_for_turn(Limit::Fetch).await?;
    let object = broker.tables().newest_metadata(&admitted).await.map_err(TableRefusal::from)?;
    let config = file_config(caller, requester, head, table).await?;

    // The metadata goes out as it is stored, so a large one is not parsed for each reader.
    let path = table.path_of(object);
    let lost = || TableRefusal::from(TableError::Unavailable(format!("the object {path} is missing")));
    let opened = api.table_files.open(caller.clone(), admitted.clone(), object).await?.ok_or_else(lost)?;
    let front = format!(r#"{{"metadata-location":{},"config":{config},"metadata":"#, json!(path));
    let body = opened.body_between(front.into(), "}\n".into()).await?.ok_or_else(lost)?;
    Ok(([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")], body).into_response())
}

/// Leads a reader's client for S3 to this server, with a token for the files of this table.
async fn file_config(caller: &Caller, requester: &Requester, head: &Parts, table: &Table) -> Result<Value, Failure> {
    let gate_session = requester.gate_session()?;
    let mut config = json!({
        "s3.endpoint": format!("{}/iceberg/files", origin_of(head, gate_session.is_encrypted())?),
        "s3.path-style-access": "true",
        "s3.region": REGION,
        "client.region": REGION,
        "s3.access-key-id": UNUSED_KEY,
        "s3.secret-access-key": UNUSED_KEY,
        "s3.session-token": NO_TOKEN,
    });
    if let Some(Token { text, expires_at }) = gate_session.table_token(&caller.gate, table.id).await? {
        config["s3.session-token"] = text.into();
        // With these two, Java's readers get a new token in time, without loading the table again.
        config["s3.session-token-expires-at-ms"] = expires_at.saturating_mul(1000).to_string().into();
        config["client.refresh-credentials-endpoint"] =
            format!("v1/namespaces/{NAMESPACE}/tables/{}/credentials", table.name).into();
    }
    Ok(config)
}

/// This server as the client has called it, also behind a proxy that ends TLS. A wrong header misleads only its sender.
fn origin_of(head: &Parts, is_encrypted: bool) -> Result<String, Refusal> {
    let in_header = || Authority::try_from(head.headers.get(header::HOST)?.as_bytes()).ok();
    let host = head.uri.authority().cloned().or_else(in_header);
    let host = host.ok_or_else(|| Refusal::bad_parameter("the request has no header `Host`"))?;
    let has_secure_proxy = head.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    Ok(format!("{}://{host}", if is_encrypted || has_secure_proxy { "https" } else { "http" }))
}
