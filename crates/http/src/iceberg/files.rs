//! Serves the objects of tables as S3 would, so that a reader needs no key to the bucket.
//!
//! **The same bucket holds the archive and password verifiers.** So no part of a path reaches the store: the path only
//! has to equal that of an object whose name a server could have given, in the folder of a table that the token opens.

mod streaming;

use std::ops::Range;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_auth::Limit;
use liftbridge_broker::{ReadTable, TableId, TableLife};
use liftbridge_gate::Credentials;
use percent_encoding::percent_decode_str;
pub(crate) use streaming::TableFiles;

use crate::context::Api;
use crate::login::Requester;
use crate::refusal::{Code, Refusal, RefusalText};

/// What a client without a name gets in place of a token.
pub(super) const NO_TOKEN: &str = "anonymous";
const TOKEN_HEADER: &str = "x-amz-security-token";
/// Clients need a time, and an object never changes.
const LAST_MODIFIED: &str = "Thu, 01 Jan 2026 00:00:00 GMT";

/// A refused request, in S3's form.
pub(super) struct Failure(Refusal);

impl<R: Into<Refusal>> From<R> for Failure {
    fn from(refusal: R) -> Self {
        Self(refusal.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self(Refusal { error, code, .. }) = self;
        let (status, name) = match code.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => (StatusCode::FORBIDDEN, "AccessDenied"),
            status @ StatusCode::NOT_FOUND => (status, "NoSuchKey"),
            status @ StatusCode::RANGE_NOT_SATISFIABLE => (status, "InvalidRange"),
            status @ StatusCode::SERVICE_UNAVAILABLE => (status, "SlowDown"),
            status => (status, "InvalidRequest"),
        };
        let text = error.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let body = format!(
            r#"<?xml version="1.0" encoding="UTF-8"?><Error><Code>{name}</Code><Message>{text}</Message></Error>"#
        );
        let mut answer = (status, [(header::CONTENT_TYPE, "application/xml")], body).into_response();
        answer.extensions_mut().insert(RefusalText(error));
        answer
    }
}

/// `path` is `BUCKET/KEY`.
pub(super) async fn serve(api: &Api, head: &Parts, path: &str) -> Result<Response, Failure> {
    let denied = |why| Failure(Refusal::new(Code::Forbidden, why));
    if head.method != Method::GET && head.method != Method::HEAD {
        return Err(denied("the files of tables are read-only"));
    }
    let path = format!("s3://{}", percent_decode_str(path).decode_utf8_lossy());
    let foreign = || denied("this is not the path of a table's file");
    let id = path.rsplit('/').nth(2).and_then(TableId::parse).ok_or_else(foreign)?;

    // S3's own header `Authorization` has a signature with keys that mean nothing here.
    let token = head.headers.get(TOKEN_HEADER).map(|token| String::from_utf8_lossy(token.as_bytes()).into_owned());
    let credentials =
        token.filter(|token| token != NO_TOKEN).map(|token| Credentials::TableToken { token, table: id.to_string() });
    let caller = api.caller(&Requester::of(head).with(credentials)).await?;
    let table =
        caller.broker.tables().with_id(id).filter(|table| table.life == TableLife::Alive).ok_or_else(foreign)?;
    let admitted = caller.gate.admit(ReadTable(table))?;
    let object = admitted.request().0.object_at(&path).ok_or_else(foreign)?;

    caller.wait_for_turn(Limit::Fetch).await?;
    let missing = || Failure(Refusal::new(Code::NotFound, "the table no longer has this file: load the table again"));
    let mut opened = api.table_files.open(caller, admitted, object).await?.ok_or_else(missing)?;
    let size = opened.range.end;
    let mut answer = Response::builder()
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::LAST_MODIFIED, LAST_MODIFIED)
        .header(header::ETAG, format!(r#""{:x}-{:x}-{:x}""#, object.epoch, object.number, object.salt));
    if let Some(range) = head.headers.get(header::RANGE).and_then(|range| range_in(range.to_str().ok()?, size)) {
        if range.is_empty() {
            let failure = Failure(Refusal::new(Code::BeyondEnd, format!("the file has {size} bytes")));
            return Ok(([(header::CONTENT_RANGE, format!("bytes */{size}"))], failure).into_response());
        }
        let described = format!("bytes {}-{}/{size}", range.start, range.end - 1);
        answer = answer.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, described);
        opened.range = range;
    }
    let answer = answer.header(header::CONTENT_LENGTH, opened.range.end - opened.range.start);
    let body = if head.method == Method::HEAD { Body::empty() } else { opened.body().await?.ok_or_else(missing)? };
    Ok(answer.body(body).expect("the headers have only letters, digits and signs"))
}

/// The part of a file that a header asks for. `None` if it is not one range, which HTTP lets a server ignore.
fn range_in(header: &str, size: u64) -> Option<Range<u64>> {
    let (first, last) = header.strip_prefix("bytes=")?.split_once('-')?;
    if first.is_empty() {
        return Some(size.saturating_sub(last.parse().ok()?)..size);
    }
    let first: u64 = first.parse().ok()?;
    let last = if last.is_empty() { u64::MAX } else { last.parse().ok().filter(|last| *last >= first)? };
    Some(first.min(size)..last.saturating_add(1).min(size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_cut_to_the_file_and_any_other_header_is_ignored() {
        let ranges =
            ["bytes=0-3", "bytes=4-", "bytes=-3", "bytes=-99", "bytes=8-18446744073709551615", "bytes=10-", "bytes=-0"];
        assert_eq!(
            ranges.map(|header| range_in(header, 10).unwrap()),
            [0..4, 4..10, 7..10, 0..10, 8..10, 10..10, 10..10]
        );
        for header in ["bytes=3-2", "bytes=0-1,4-5", "bytes=-", "items=0-1", "bytes=x-"] {
            assert_eq!(range_in(header, 10), None, "{header}");
        }
    }
}
