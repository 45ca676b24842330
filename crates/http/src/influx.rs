//! The paths of InfluxDB 1, 2 and 3, so that its senders only need a new address.
//!
//! These senders expect exactly 204, and drop the whole batch at a 400. So the good lines of a body are stored beside
//! bad ones, as InfluxDB does.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use liftbridge_broker::{CreateStream, CreateStreamError, ReplicationFactor};
use liftbridge_ingest_formats::{Layout, LineProtocolOptions, Precision};
use liftbridge_listener::StoredContext;
use liftbridge_types::{AckPolicy, SettingOverrides, StreamName, Subject};
use serde::Serialize;
use serde_json::json;

use super::context::Api;
use super::login::Requester;
use super::parameters::{Known, Parameters};
use super::publish::{Idempotency, Plan, RequestBody, ingest, precision};
use super::refusal::{Code, Refusal, json_line, quoted};

/// The most bytes of the header that repeats an error, and of a query.
const ERROR_HEADER_BYTES_MAX: usize = 1024;
const QUERY_BYTES_MAX: usize = 16 * 1024;
/// Some libraries choose their calls by this version.
const VERSION_HEADER: (&str, &str) = ("x-influxdb-version", "1.8.10");

/// The version of InfluxDB that a path is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    One,
    Two,
    Three,
}

/// An error that the senders of all versions can read.
#[derive(Serialize)]
struct Error<'a> {
    code: &'static str,
    message: &'a str,
    error: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u64>,
}

pub(super) fn ping() -> Response {
    (StatusCode::NO_CONTENT, [VERSION_HEADER]).into_response()
}

pub(super) async fn write(api: &Api, version: Version, known: Known, head: &Parts, body: Body) -> Response {
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let (stream, outcome) = match plan(api, version, known, head) {
        Ok((stream, plan)) => (stream.clone(), ingest(api, head, &stream, &plan, &mut body).await),
        Err(refusal) => (String::new(), Err(refusal)),
    };
    body.discard().await;
    match outcome {
        Ok(report) => report.refused.first.first().map_or_else(
            || report.mark(ping()),
            |first| refuse(first, &format!("partial write: {} dropped={}", first.error, report.refused.count)),
        ),
        // At this text, Telegraf creates the database and sends its batch again.
        Err(refusal) if refusal.code == Code::NotFound => {
            refuse(&refusal, &format!("database not found: {stream:.200?}"))
        }
        Err(refusal) => refuse(&refusal, &refusal.error),
    }
}

/// The name of the stream, and how the body is published.
fn plan(api: &Api, version: Version, known: Known, head: &Parts) -> Result<(String, Plan), Refusal> {
    let mut parameters = Parameters::parse_ignoring_others(head.uri.query().unwrap_or_default().as_bytes(), known)?;
    let name = if version == Version::Two { "bucket" } else { "db" };
    let database =
        parameters.text(name).ok_or_else(|| Refusal::bad_parameter(format!("the parameter `{name}` is missing")))?;
    // A bucket can have a retention policy after a slash.
    let stream = database.split('/').next().unwrap_or_default().to_owned();
    let usual = if version == Version::Three { Precision::Auto } else { Precision::default() };
    let options =
        LineProtocolOptions { precision: precision(&mut parameters)?.unwrap_or(usual), timestamp_in_value: false };
    let mut plan = Plan::new(api, Layout::LineProtocol(options));
    plan.idempotency = Idempotency::of_request(&head.headers)?;
    plan.context = StoredContext::of(&head.headers);
    plan.may_be_empty = true;
    plan.skips_bad_rows = !parameters.is("accept_partial", "false", "true")?;
    if parameters.is("no_sync", "true", "false")? {
        plan.ack_policy = AckPolicy::Leader;
    }
    Ok((stream, plan))
}

/// Answers the only query that senders need: Telegraf creates its database when it starts.
pub(super) async fn query(api: &Api, known: Known, head: &Parts, body: Body) -> Response {
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let created = async {
        let mut form = [head.uri.query().unwrap_or_default(), "&"].concat().into_bytes();
        while form.len() + body.decompressor_bytes() < QUERY_BYTES_MAX
            && let Some(piece) = body.next_piece().await?
        {
            form.extend_from_slice(&piece);
        }
        let query = Parameters::parse_ignoring_others(&form, known)?.text("q").unwrap_or_default();
        let other =
            || Refusal::bad_parameter("this is a log, not a database: read with GET /v1/streams/{stream}/messages");
        create_stream(api, head, created_database(&query).ok_or_else(other)?).await
    };
    match created.await {
        Ok(()) => ([VERSION_HEADER], json_line(StatusCode::OK, &json!({ "results": [{ "statement_id": 0 }] })))
            .into_response(),
        Err(refusal) => refuse(&refusal, &refusal.error),
    }
}

/// The name in `CREATE DATABASE "name"`. `None` for any other query.
fn created_database(query: &str) -> Option<&str> {
    let words: Vec<&str> = query.trim().trim_end_matches(';').split_whitespace().collect();
    let [create, database, name] = words[..] else { return None };
    (create.eq_ignore_ascii_case("create") && database.eq_ignore_ascii_case("database")).then(|| name.trim_matches('"'))
}

/// Creates a stream with one partition and one replica, unless it exists. The number of replicas is released, so the
/// usual default does not apply.
async fn create_stream(api: &Api, head: &Parts, name: &str) -> Result<(), Refusal> {
    let invalid = |reason: String| Refusal::bad_parameter(format!("{} cannot be a stream: {reason}", quoted(name)));
    let request = CreateStream {
        name: StreamName::new(name).map_err(|error| invalid(error.to_string()))?,
        subject: Subject::new(name).map_err(|error| invalid(error.to_string()))?,
        group: None,
        partitions: 1,
        replication_factor: ReplicationFactor::Count(1),
        overrides: SettingOverrides::default(),
    };
    let caller = api.caller(&Requester::of(head)).await?;
    match caller.gate.change(request, |it| caller.broker.streams().create_stream(it)).await? {
        Ok(()) | Err(CreateStreamError::Exists) => Ok(()),
        Err(error @ CreateStreamError::Reserved) => Err(invalid(error.to_string())),
        Err(error) => Err(Refusal::unavailable(error.to_string())),
    }
}

/// The answer for a refusal. Version 2 reads its own text as `message`, and versions 1 and 3 read `error`.
fn refuse(refusal: &Refusal, error: &str) -> Response {
    let code = match refusal.code.status() {
        StatusCode::UNAUTHORIZED => "unauthorized",
        StatusCode::FORBIDDEN => "forbidden",
        StatusCode::NOT_FOUND => "not found",
        StatusCode::PAYLOAD_TOO_LARGE => "request too large",
        StatusCode::UNSUPPORTED_MEDIA_TYPE => "unsupported media type",
        StatusCode::SERVICE_UNAVAILABLE => "unavailable",
        _ => "invalid",
    };
    let mut answer = refusal.answer_with(&Error { code, message: &refusal.error, error, line: refusal.details.line });
    let printable = |character: char| if character.is_ascii_graphic() { character } else { ' ' };
    let text: String = error.chars().map(printable).take(ERROR_HEADER_BYTES_MAX).collect();
    answer
        .headers_mut()
        .extend(HeaderValue::try_from(text.trim()).map(|value| (HeaderName::from_static("x-influxdb-error"), value)));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_plain_creation_of_a_database_is_understood() {
        for query in [r#"CREATE DATABASE "x""#, " create  database x; "] {
            assert_eq!(created_database(query), Some("x"));
        }
        for query in ["CREATE DATABASE x WITH DURATION 1d", "DROP DATABASE x", "SELECT * FROM x", ""] {
            assert_eq!(created_database(query), None);
        }
    }
}
