//! The check of the `Host` header, for the API and the console.
//!
//! A web page can point its own name to this server's address. For the browser, the server is then that page's origin.
//! So a request must name the server in a way that no other site can.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Uri};

use crate::parameters::header_text;
use crate::refusal::{Code, Refusal, quoted};

/// The host and port that a request names. HTTP/2 has them in the URI.
pub(crate) fn named_host<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> &'a str {
    uri.authority().map_or_else(|| header_text(headers, "host"), Authority::as_str)
}

/// Whether `host` is an address, `localhost`, or one of the names that the operator has listed.
pub(crate) fn is_own(host: &str, listed: &[String]) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host();
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || listed.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Refuses any other host. `how_to_list` says how an operator allows it.
pub(crate) fn check(host: &str, listed: &[String], how_to_list: &str) -> Result<(), Refusal> {
    if is_own(host, listed) {
        return Ok(());
    }
    let error = format!("the host is {}: use `localhost` or an address, or {how_to_list}", quoted(host));
    Err(Refusal::new(Code::Forbidden, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_listed_names_are_own() {
        let listed = ["Log".to_owned()];
        for host in ["LOCALHOST:9293", "10.0.0.1", "[::1]:9293", "log:9293"] {
            assert!(is_own(host, &listed), "{host}");
        }
        for host in ["", "log.example", "localhost.example", "127.0.0.1.example", "log/path"] {
            assert!(!is_own(host, &listed), "{host}");
        }
    }
}
