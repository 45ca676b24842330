//! What must hold for the parser of every format: it does not panic, the rows do not depend on the pieces, a message
//! is within the limit, and the value of a row is JSON.

use liftbridge_ingest_formats::{BadRow, Charset, Layout, Options, Parser, Reach, Row};
use serde::de::IgnoredAny;

/// Checks one input. Its first three bytes choose the options: one for the size of the pieces, one for the options
/// of all formats, and one for `layout`. The rest is the body.
pub(crate) fn check(data: &[u8], layout: impl FnOnce(u8) -> Layout) {
    let [cut, common, own, body @ ..] = data else { return };
    let options = Options {
        key_field: pick(*common, [None, None, Some("a"), Some("tags.a")]).map(str::to_owned),
        charset: pick(common >> 2, [None, None, Some("windows-1252"), Some("utf-16be")]).and_then(Charset::named),
        // Short inputs must reach the limit, too.
        message_bytes_max: pick(common >> 4, [1024 * 1024, 64, 256, 1024]),
        ..Options::new(layout(*own))
    };
    let rows = parse(&options, body, usize::MAX);
    assert_eq!(parse(&options, body, usize::from(*cut).max(1)), rows);
    for (index, row) in rows.iter().enumerate() {
        match row {
            Ok(row) => check_row(&options, row),
            Err(bad) => assert!(bad.reach == Reach::Row || index + 1 == rows.len(), "rows follow `{bad}`"),
        }
    }
}

/// The choice that the lowest bits select.
pub(crate) fn pick<T: Copy, const COUNT: usize>(bits: u8, choices: [T; COUNT]) -> T {
    choices[usize::from(bits) % COUNT]
}

fn parse(options: &Options, body: &[u8], piece_bytes: usize) -> Vec<Result<Row, BadRow>> {
    let (mut parser, mut rows) = (Parser::new(options.clone()), Vec::new());
    for piece in body.chunks(piece_bytes) {
        parser.push(piece);
        rows.extend(std::iter::from_fn(|| parser.next_row()));
    }
    parser.finish();
    rows.extend(std::iter::from_fn(|| parser.next_row()));
    rows
}

fn check_row(options: &Options, Row { message, .. }: &Row) {
    assert!(message.payload_bytes() <= options.message_bytes_max);
    assert!(message.key.as_ref().is_none_or(|key| !key.is_empty()), "an empty key would be no key");
    match &options.layout {
        Layout::Lines | Layout::Whole => return,
        Layout::Json(json) if json.as_messages => return,
        Layout::Json(_) => {}
        _ => assert!(message.value.starts_with(b"{"), "{message:?}"),
    }
    let text = std::str::from_utf8(&message.value).expect("a value is UTF-8");
    serde_json::from_str::<IgnoredAny>(text).expect("a value is JSON");
}
