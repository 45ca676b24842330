//! Helpers for tests: they parse a whole body, and check that its pieces do not matter.

use crate::{BadRow, Layout, Options, Parser, Row};

pub(crate) type Parsed = Vec<Result<Row, BadRow>>;

/// The rows of a body that comes in pieces of this size.
pub(crate) fn in_pieces(options: &Options, body: &[u8], piece_bytes: usize) -> Parsed {
    let (mut parser, mut rows) = (Parser::new(options.clone()), Vec::new());
    for piece in body.chunks(piece_bytes) {
        parser.push(piece);
        rows.extend(std::iter::from_fn(|| parser.next_row()));
    }
    parser.finish();
    rows.extend(std::iter::from_fn(|| parser.next_row()));
    rows
}

/// The rows of a body, which must be the same for every size of pieces.
#[track_caller]
pub(crate) fn parse(options: &Options, body: impl AsRef<[u8]>) -> Parsed {
    let whole = in_pieces(options, body.as_ref(), usize::MAX);
    for piece_bytes in [1, 2, 3, 5, 7, 16, 100] {
        assert_eq!(in_pieces(options, body.as_ref(), piece_bytes), whole, "in pieces of {piece_bytes}");
    }
    whole
}

/// The value of each good row and the error of each bad one.
#[track_caller]
pub(crate) fn texts(options: &Options, body: impl AsRef<[u8]>) -> Vec<String> {
    let value = |row: Row| String::from_utf8_lossy(&row.message.value).into_owned();
    parse(options, body).into_iter().map(|row| row.map_or_else(|bad| bad.to_string(), value)).collect()
}

/// The key of each row. All rows must be good.
#[track_caller]
pub(crate) fn keys(options: &Options, body: impl AsRef<[u8]>) -> Vec<String> {
    let key = |row: Result<Row, BadRow>| String::from_utf8(row.unwrap().message.key.unwrap().to_vec()).unwrap();
    parse(options, body).into_iter().map(key).collect()
}

/// The headers of a row, each as `name=value`.
pub(crate) fn headers(row: &Result<Row, BadRow>) -> Vec<String> {
    let headers = row.as_ref().unwrap().message.headers.iter();
    headers.map(|header| String::from_utf8([&header.name[..], b"=", &header.value].concat()).unwrap()).collect()
}

pub(crate) fn keyed(layout: Layout, key_field: &str) -> Options {
    Options { key_field: Some(key_field.to_owned()), ..Options::new(layout) }
}

/// Checks that there are as many texts as beginnings, and that each text has its beginning.
#[track_caller]
pub(crate) fn assert_begin(texts: &[String], beginnings: &[&str]) {
    let is_same =
        texts.len() == beginnings.len() && texts.iter().zip(beginnings).all(|(text, it)| text.starts_with(it));
    assert!(is_same, "{texts:#?} do not begin with {beginnings:#?}");
}
