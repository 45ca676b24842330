use liftbridge_types::Header;
use proptest::prelude::*;

use crate::testing::{assert_begin, headers, in_pieces, keyed, parse, texts};
use crate::{CsvOptions, JsonOptions, Layout, LineProtocolOptions, Options, Parser, Reach};

fn layouts() -> Vec<Layout> {
    vec![
        Layout::Csv(CsvOptions::default()),
        Layout::Csv(CsvOptions { skipped_lines: 1, fills_short_rows: true, ..CsvOptions::default() }),
        Layout::Csv(CsvOptions { delimiter: Some(b'|'), ..CsvOptions::default() }),
        Layout::LineProtocol(LineProtocolOptions::default()),
        Layout::Msgpack,
        Layout::MsgpackColumnar,
        Layout::Json(JsonOptions::default()),
        Layout::Json(JsonOptions { items: Some("a".to_owned()), ..JsonOptions::default() }),
        Layout::Lines,
        Layout::Whole,
    ]
}

/// Bodies made of parts that have a meaning in some format.
fn bodies() -> impl Strategy<Value = Vec<u8>> {
    #[rustfmt::skip]
    const PARTS: &[&[u8]] = &[
        b"a", b"b", b"1", b"-", b".", b"e", b"i", b" ", b",", b";", b"=", b"\"", b"\\", b"\n", b"\r", b"#", b"m f=", b"=\"",
        b"{", b"}", b"[", b"]", b":", b"{\"a\":", b"true", b"\\u00", b"sep=", b"|",
        b"\xef\xbb\xbf", b"\xff\xfe", b"\0", b"\xc3\xa4",
        b"\x80", b"\x81", b"\x82", b"\x90", b"\x91", b"\x92", b"\xa1a", b"\xa7columns", b"\xa5batch", b"\xc0", b"\xc1",
        b"\xc4\x01", b"\xd6\xff", b"\xca", b"\xdd", b"\x1f\x8b",
    ];
    prop::collection::vec(prop::sample::select(PARTS), 0..24).prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    #[test]
    fn any_body_gives_the_same_rows_in_any_pieces_and_structured_values_are_json(
        body in bodies(),
        piece_bytes in 1..9_usize,
        has_key: bool,
    ) {
        for layout in layouts() {
            let is_structured = !matches!(layout, Layout::Lines | Layout::Whole);
            let options = if has_key { keyed(layout, "a") } else { Options::new(layout) };
            let whole = in_pieces(&options, &body, usize::MAX);
            prop_assert_eq!(&in_pieces(&options, &body, piece_bytes), &whole, "{:?}", options.layout);
            for row in whole.iter().flatten().filter(|_| is_structured) {
                let text = std::str::from_utf8(&row.message.value).unwrap();
                prop_assert!(serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok(), "{}", text);
            }
        }
    }
}

#[test]
fn plain_bytes_are_one_message_or_one_for_each_line() {
    let options = Options {
        headers: vec![Header { name: "Content-Type".into(), value: "image/png".into() }],
        ..Options::new(Layout::Whole)
    };
    let rows = parse(&options, b"\x1f\x8b\n\xff");
    assert_eq!(rows[0].as_ref().unwrap().message.value, &b"\x1f\x8b\n\xff"[..]);
    assert_eq!((rows.len(), headers(&rows[0]).join(" ")), (1, "X-Liftbridge-Format=raw Content-Type=image/png".into()));
    assert_eq!(texts(&options, ""), [""]);
    assert_eq!(texts(&Options::new(Layout::Lines), " a \r\n\nb"), [" a ", "b"]);
}

#[test]
fn a_large_row_is_bad_and_one_without_an_end_ends_the_body() {
    let options = Options { message_bytes_max: 100, ..Options::new(Layout::Lines) };
    let body = format!("{}\nsmall\n{}\nunread", "x".repeat(100), "x".repeat(70_000));
    let expected = ["line 1: the message has 122 bytes, the limit is 100", "small", "line 3: the row is larger than"];
    assert_begin(&texts(&options, &body), &expected);
    let reaches: Vec<Reach> = parse(&options, &body).into_iter().filter_map(|row| Some(row.err()?.reach)).collect();
    assert_eq!(reaches, [Reach::Row, Reach::Rest]);
}

#[test]
fn the_parser_holds_little_of_a_long_body() {
    let mut parser = Parser::new(Options::new(Layout::LineProtocol(LineProtocolOptions::default())));
    for _ in 0..1000 {
        parser.push("m f=1\n".repeat(100).as_bytes());
        assert_eq!(std::iter::from_fn(|| parser.next_row()).count(), 100);
    }
    assert!(parser.input.capacity() < 2000);
    parser.push(b"bad\n");
    assert_eq!(parser.next_row().unwrap().unwrap_err().to_string(), "line 100001: the line has no fields");
}

#[test]
fn a_compressed_body_names_the_missing_header() {
    for layout in layouts().into_iter().filter(|layout| *layout != Layout::Whole) {
        let found = texts(&Options::new(layout), b"\x1f\x8b\x08\0\0\0\0\0");
        assert!(found.len() == 1 && found[0].ends_with("send `Content-Encoding: gzip`"), "{found:?}");
    }
}
