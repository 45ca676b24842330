//! Keeps other web pages away from the console. They run in the operator's browser, which can reach this server.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, header};

use crate::own_hosts::{self, named_host};
use crate::parameters::header_text;
use crate::refusal::{Code, Refusal};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      frame-ancestors 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";

/// Refuses a request that another page may have made.
pub(super) fn admit(head: &Parts, hosts: &[String]) -> Result<(), Refusal> {
    let (headers, refused) = (&head.headers, |error: String| Err(Refusal::new(Code::Forbidden, error)));
    let host = named_host(&head.uri, headers);
    own_hosts::check(host, hosts, "add it to `console.hosts`")?;
    if matches!(header_text(headers, "sec-fetch-site"), "cross-site" | "same-site") {
        return refused("another site has made this request: type the console's address, or use a bookmark".to_owned());
    }
    let is_from_here =
        header_text(headers, "origin").split_once("://").is_some_and(|(_, origin)| origin.eq_ignore_ascii_case(host));
    if head.method != Method::GET && !(is_from_here && header_text(headers, "content-type") == "application/json") {
        return refused("a change must be JSON, and come from the console's own origin".to_owned());
    }
    Ok(())
}

/// Adds the headers that every answer has.
pub(super) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
