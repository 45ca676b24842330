//! Parses header blocks of NATS messages into headers of stored messages.

use bytes::Bytes;
use liftbridge_types::Header;

/// The headers in a block, sorted by name.
///
/// The first line is `NATS/1.0`, perhaps with a status for NATS clients, and is left out. If a name comes several
/// times, its values are joined with `, ` as in HTTP, because a message of the API has each name only once. Lines
/// that are not headers are skipped.
pub(crate) fn parse(block: &Bytes) -> Vec<Header> {
    let mut headers: Vec<Header> = Vec::new();
    for line in block.split(|byte| *byte == b'\n').skip(1) {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let (name, value) = line.split_at(colon);
        let (name, value) = (name.trim_ascii(), value.strip_prefix(b":").unwrap_or(value).trim_ascii());
        if !name.is_empty() && std::str::from_utf8(name).is_ok() {
            headers.push(Header { name: block.slice_ref(name), value: block.slice_ref(value) });
        }
    }
    joined(headers)
}

/// Sorts headers by name and joins those with the same name.
pub(crate) fn joined(mut headers: Vec<Header>) -> Vec<Header> {
    headers.sort_by(|a, b| a.name.cmp(&b.name));
    headers.chunk_by(|a, b| a.name == b.name).filter_map(one_of).collect()
}

/// Joins headers of the same name. Each value is copied only once, because there may be hundreds of thousands of
/// them.
fn one_of(headers: &[Header]) -> Option<Header> {
    let (first, others) = headers.split_first()?;
    if others.is_empty() {
        return Some(first.clone());
    }
    let values: Vec<&[u8]> = headers.iter().map(|header| &header.value[..]).collect();
    Some(Header { name: first.name.clone(), value: values.join(&b", "[..]).into() })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn check(block: &'static str, expected: &[(&str, &str)]) {
        let headers = parse(&Bytes::from_static(block.as_bytes()));
        let headers: Vec<(&str, &str)> = headers
            .iter()
            .map(|header| (std::str::from_utf8(&header.name).unwrap(), std::str::from_utf8(&header.value).unwrap()))
            .collect();
        assert_eq!(headers, expected, "{block:?}");
    }

    #[test]
    fn headers_are_read_by_name_and_each_name_once() {
        check("NATS/1.0\r\n\r\n", &[]);
        check("NATS/1.0\r\nB: 2\r\nA:1\r\n\r\n", &[("A", "1"), ("B", "2")]);
        check("NATS/1.0\r\nB: 2\r\nA: 1\r\nB: 1, 3\r\nb: 4\r\n\r\n", &[("A", "1"), ("B", "2, 1, 3"), ("b", "4")]);
        check("NATS/1.0 503 No Responders\r\nA: with: colon \r\n\r\n", &[("A", "with: colon")]);
        check("NATS/1.0\r\nempty:\r\n\r\n", &[("empty", "")]);
    }

    #[test]
    fn lines_that_are_no_headers_are_passed_over() {
        check("", &[]);
        check("NATS/1.0", &[]);
        check("NATS/1.0\r\nno colon\r\n: no name\r\nA: 1", &[("A", "1")]);
    }

    #[test]
    fn a_name_that_comes_hundreds_of_thousands_of_times_costs_little() {
        let block = Bytes::from(["NATS/1.0\r\n", &"a:\n".repeat(349_000), "\r\n"].concat());
        let headers = parse(&block);
        assert_eq!(headers.iter().map(|header| header.value.len()).collect::<Vec<_>>(), [2 * 349_000 - 2]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_headers_or_none(block in proptest::collection::vec(any::<u8>(), 0..80)) {
            for header in parse(&block.into()) {
                prop_assert!(std::str::from_utf8(&header.name).is_ok());
            }
        }
    }
}
