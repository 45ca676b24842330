//! Decides which web pages may use the API.
//!
//! Any page can send a `POST` to the loopback address, or open a WebSocket there. CORS prevents neither. So a request
//! from a page is refused before any other step, unless its origin is listed.

use std::str::FromStr;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use thiserror::Error;
use tracing::warn;

use super::own_hosts::{self, named_host};
use super::parameters::header_text;
use super::refusal::{Code, Refusal, quoted};

/// The request headers that a page may set, besides those that begin with `x-liftbridge-`.
const ALLOWED_HEADERS: [&str; 12] = [
    "accept",
    "authorization",
    "client-id",
    "content-encoding",
    "content-type",
    "idempotency-key",
    "liftbridge-duplicate",
    "liftbridge-message-id",
    "last-event-id",
    "liftbridge-delay",
    "liftbridge-deliver-at",
    "prefer",
];

/// The origin of web pages, such as `https://example.com`, or `*` for every origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// As browsers send it.
    text: String,
    /// `None` for every origin.
    host: Option<String>,
}

/// A text is not an origin.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "`{0}` is not an origin: write the scheme, the host and any port, such as `http://localhost:8080`, without a path"
)]
pub struct InvalidOrigin(String);

impl FromStr for Origin {
    type Err = InvalidOrigin;

    fn from_str(written: &str) -> Result<Self, InvalidOrigin> {
        if written == "*" {
            return Ok(Self { text: written.to_owned(), host: None });
        }
        let parsed = written
            .to_ascii_lowercase()
            .parse::<Uri>()
            .ok()
            .filter(|uri| uri.path_and_query().is_some_and(|it| it == "/"));
        let parts = parsed.as_ref().and_then(|uri| Some((uri.scheme_str()?, uri.authority()?)));
        let parts = parts.filter(|(_, authority)| !authority.as_str().contains(['*', '@']));
        let (scheme, authority) = parts.ok_or_else(|| InvalidOrigin(written.to_owned()))?;
        let is_usual_port = matches!((scheme, authority.port_u16()), ("http", Some(80)) | ("https", Some(443)));
        let text = format!("{scheme}://{}", if is_usual_port { authority.host() } else { authority.as_str() });
        Ok(Self { text, host: Some(authority.host().to_owned()) })
    }
}

/// The rules for requests from browsers.
#[derive(Debug)]
pub(super) struct Browsers {
    origins: Vec<Origin>,
    /// The name of this server, and those of the origins. No other site can have a page with such a name.
    hosts: Vec<String>,
    is_on_loopback: bool,
}

impl Browsers {
    pub(super) fn new(origins: Vec<Origin>, host: Option<String>, is_on_loopback: bool) -> Self {
        if origins.iter().any(|origin| origin.host.is_none()) {
            warn!("`http.origins` has `*`: every web page that a user of this network opens can publish and read");
        }
        let hosts = origins.iter().filter_map(|origin| origin.host.clone()).chain(host).collect();
        Self { origins, hosts, is_on_loopback }
    }

    /// Checks a request, and returns the origin of its page if it has one.
    pub(super) fn admit(&self, request: &Request) -> Result<Option<HeaderValue>, Refusal> {
        let refused = |error: String| Err(Refusal::new(Code::Forbidden, error));
        let headers = request.headers();
        let host = named_host(request.uri(), headers);
        // A page that has pointed its name to the loopback address needs no `Origin`. A browser always names a host.
        if self.is_on_loopback && !host.is_empty() {
            own_hosts::check(host, &self.hosts, "add its origin to `http.origins`")?;
        }
        let Some(origin) = headers.get(header::ORIGIN) else {
            // Images and links have no `Origin` either.
            return match header_text(headers, "sec-fetch-site") {
                "cross-site" | "same-site" => {
                    refused("another site has made this request without an origin".to_owned())
                }
                _ => Ok(None),
            };
        };
        if self.origins.iter().any(|listed| listed.host.is_none() || listed.text.as_bytes() == origin.as_bytes()) {
            return Ok(Some(origin.clone()));
        }
        refused(format!("the origin {} is not in the server's `http.origins`", quoted(header_text(headers, "origin"))))
    }

    /// Whether a request names this server as its origin, as Paho's clients do. No other site has such a page.
    pub(super) fn has_own_origin(&self, request: &Request) -> bool {
        let host = header_text(request.headers(), "host");
        let origin = header_text(request.headers(), "origin").split_once("://");
        origin.is_some_and(|(_, authority)| authority == host) && own_hosts::is_own(host, &self.hosts)
    }
}

/// The answer to a browser that asks whether a page may make a request. `None` for any other request.
pub(super) fn answer_preflight(request: &Request) -> Option<Response> {
    let headers = request.headers();
    if request.method() != Method::OPTIONS || !headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD) {
        return None;
    }
    let asked = header_text(headers, "access-control-request-headers").to_ascii_lowercase();
    let is_allowed = |name: &&str| ALLOWED_HEADERS.contains(name) || name.starts_with("x-liftbridge-");
    let allowed: Vec<&str> = asked.split(',').map(str::trim).filter(is_allowed).collect();
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, POST".to_owned()),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, allowed.join(", ")),
        (header::ACCESS_CONTROL_MAX_AGE, "7200".to_owned()),
    ];
    Some((StatusCode::NO_CONTENT, headers).into_response())
}

/// Adds the headers that every answer has. Errors need them, too, or a page cannot read the reason.
pub(super) fn add_headers(origin: Option<HeaderValue>, headers: &mut HeaderMap) {
    // Answers contain users' text. A browser must never take one for a page or a script.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(origin) = origin {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            HeaderValue::from_static("retry-after, idempotency-replayed"),
        );
        headers.insert(header::VARY, HeaderValue::from_static("Origin"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_written_as_browsers_send_it() {
        let text = |written: &str| written.parse::<Origin>().ok().map(|origin| origin.text);
        assert_eq!(text("HTTPS://Example.com:443/").unwrap(), "https://example.com");
        assert_eq!(text("http://[::1]:8080").unwrap(), "http://[::1]:8080");
        for wrong in ["example.com", "https://example.com/page", "https://*.example.com", "null", ""] {
            assert_eq!(text(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_programs_and_listed_pages_are_admitted() {
        let is_admitted = |is_on_loopback, headers: &[(&str, &str)]| {
            let request =
                headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
            let browsers =
                Browsers::new(vec!["https://app.example".parse().unwrap()], Some("Log".into()), is_on_loopback);
            browsers.admit(&request.body(().into()).unwrap()).is_ok()
        };
        for host in ["localhost:9293", "127.0.0.1", "[::1]:9293", "app.example", "log:9293"] {
            assert!(is_admitted(true, &[("host", host)]), "{host}");
        }
        assert!(!is_admitted(true, &[("host", "other.example")]) && is_admitted(false, &[("host", "other.example")]));
        assert!(is_admitted(true, &[("origin", "https://app.example"), ("sec-fetch-site", "cross-site")]));
        for header in [("origin", "http://app.example"), ("origin", "null"), ("sec-fetch-site", "cross-site")] {
            assert!(!is_admitted(false, &[header]), "{header:?}");
        }
    }
}
