//! The cookies that hold a token. A browser drops a cookie of more than 4,096 bytes, so a long token takes several.

use axum::http::{HeaderMap, header};

const NAME: &str = "liftbridge_console";
/// The length of each part of a token but the last. A shorter part ends the token, so a leftover cookie does no harm.
const PART_BYTES: usize = 3800;
/// The longest token, and the empty part that ends it.
const PARTS_MAX: usize = liftbridge_auth::TOKEN_BYTES_MAX / PART_BYTES + 2;

/// The token in the cookies of a request.
pub(super) fn token(headers: &HeaderMap) -> Option<String> {
    let mut token = part(headers, 0)?.to_owned();
    for number in 1..PARTS_MAX {
        match part(headers, number) {
            Some(part) if token.len() == number * PART_BYTES => token.push_str(part),
            _ => break,
        }
    }
    Some(token)
}

/// The values of `Set-Cookie` that replace the token of a request. An empty token removes the cookies.
pub(super) fn replacing(request: &HeaderMap, token: &str, seconds: u64, attributes: &str) -> Vec<String> {
    let cookie = |number: usize| {
        let start = token.len().min(number * PART_BYTES);
        let text = token.get(start..token.len().min(start + PART_BYTES)).unwrap_or_default();
        let seconds = if text.is_empty() { 0 } else { seconds };
        let is_needed = number * PART_BYTES <= token.len() || part(request, number).is_some();
        is_needed.then(|| format!("{}={text}; Path=/console/; Max-Age={seconds}; {attributes}", name(number)))
    };
    (0..PARTS_MAX).filter_map(cookie).collect()
}

fn name(number: usize) -> String {
    if number == 0 { NAME.to_owned() } else { format!("{NAME}_{number}") }
}

fn part(headers: &HeaderMap, number: usize) -> Option<&str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
    let (mut cookies, name) = (lines.flat_map(|it| it.split(';')), name(number));
    cookies.find_map(|cookie| cookie.trim().strip_prefix(&name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use liftbridge_auth::{TOKEN_BYTES_MAX, TOKEN_ROOM_BYTES};

    use super::*;

    #[test]
    fn a_browser_sends_back_each_token_whatever_it_had_before() {
        let (mut jar, mut request) = (BTreeMap::new(), HeaderMap::new());
        for bytes in [300, TOKEN_BYTES_MAX, 2 * PART_BYTES, PART_BYTES + 1, PART_BYTES, 14_000, 300, 14_000, 0] {
            let sent: String = ('a'..='z').cycle().skip(bytes % 7).take(bytes).collect();
            for cookie in replacing(&request, &sent, 60, "HttpOnly; SameSite=Strict; Secure") {
                assert!(cookie.len() <= 4096);
                let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
                match cookie.contains("Max-Age=0;") {
                    true => jar.remove(name),
                    false => jar.insert(name.to_owned(), format!("{name}={value}")),
                };
            }
            let line = Vec::from_iter(jar.values().rev().cloned()).join("; ");
            assert!(line.len() < TOKEN_ROOM_BYTES - 8192);
            request.insert(header::COOKIE, line.parse().unwrap());
            assert_eq!(token(&request).unwrap_or_default(), sent);
        }
        assert!(jar.is_empty());
    }
}
