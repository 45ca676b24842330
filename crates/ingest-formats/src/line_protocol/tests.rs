use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::testing::{assert_begin, headers, keyed, keys, parse, texts};
use crate::{Layout, Options};

fn plain() -> Options {
    Options::new(Layout::LineProtocol(LineProtocolOptions::default()))
}

/// The JSON of a field's value, or the error.
fn json_of(value: &str) -> String {
    let row = texts(&plain(), format!("m f={value}")).concat();
    let value =
        row.strip_prefix(r#"{"measurement":"m","tags":{},"fields":{"f":"#).and_then(|rest| rest.strip_suffix("}}"));
    value.unwrap_or(&row).to_owned()
}

#[test]
fn the_example_of_the_manual_holds_to_the_byte() {
    let body = "weather,loc=us temp=82 1465839830";
    assert_eq!(texts(&plain(), body), [r#"{"measurement":"weather","tags":{"loc":"us"},"fields":{"temp":82}}"#]);
    assert_eq!(keys(&plain(), body), ["weather"]);
    let expected = ["X-Liftbridge-Format=lineprotocol", "X-Liftbridge-Timestamp=1465839830"];
    assert_eq!(headers(&parse(&plain(), body)[0]), expected);
    assert_eq!(keys(&keyed(plain().layout, "tags.loc"), body), ["us"]);
}

#[test]
fn numbers_are_copied_and_only_zeros_are_added_or_removed() {
    for copied in ["82", "82.50", "-1e3", "1.5E-7", "0"] {
        assert_eq!(json_of(copied), copied);
    }
    let changed = [(".5", "0.5"), ("-5.", "-5.0"), ("007", "7"), ("5.e1", "5.0e1"), ("T", "true"), ("False", "false")];
    let integers =
        [("-9223372036854775808i", "-9223372036854775808"), ("18446744073709551615u", "18446744073709551615")];
    for (written, json) in changed.into_iter().chain(integers) {
        assert_eq!(json_of(written), json);
    }
    for bad in ["NaN", "inf", "1e999", "9223372036854775808i", "-1u", "+1", "+1i", ".", "1e", "1.5i", "1x", "tRUE", "-"]
    {
        assert!(json_of(bad).starts_with(&format!("line 1, column `f`: `{bad}` is no number")), "{}", json_of(bad));
    }
}

#[test]
fn a_backslash_escapes_only_what_would_end_its_text() {
    let line = r#"a\ b\,c\=d,t\=\ =\\server\share,q=5" f\,="\"\\\n",g="x y,z""#;
    let point: Value = serde_json::from_str(&texts(&plain(), line).concat()).unwrap();
    let (tags, fields) = (json!({ "t= ": r"\\server\share", "q": "5\"" }), json!({ "f,": r#""\\n"#, "g": "x y,z" }));
    assert_eq!(point, json!({ "measurement": r"a b,c\=d", "tags": tags, "fields": fields }));
}

#[test]
fn comments_and_blank_lines_are_passed_and_a_line_feed_in_quotes_is_text() {
    let found = texts(&plain(), "\u{feff}\n  # a=\"b\\\n\r\n m f=100i\r\nm f=\"a\nb\" 5\r\nm");
    let point = |value: &str| format!(r#"{{"measurement":"m","tags":{{}},"fields":{{"f":{value}}}}}"#);
    assert_eq!(found, [point("100"), point(r#""a\nb""#), "line 7: the line has no fields".to_owned()]);
}

#[test]
fn a_bad_line_takes_no_other_line_with_it() {
    let cases = [
        ("m bad_field", ", column `bad_field`: the field has no value"),
        ("m,host= f=1", ", column `host`: the tag has no value"),
        ("m,a=1,a=2 f=1", ", column `a`: this name occurs twice"),
        ("m f=1,f=2", ", column `f`: this name occurs twice"),
        ("m f=\"open", ", column `f`: a quote is not closed"),
        ("m f=\"a\"b", ", column `f`: `b` follows the closing quote"),
        (",a=1 f=1", ": the measurement is missing"),
        ("m f=1 soon", ": the timestamp `soon` is not an integer"),
        ("m f=1,", ": a field has no name"),
    ];
    for (line, reason) in cases {
        let found = texts(&plain(), format!("m f=1\n{line}\nm f=2\nm f=\"x\"\n"));
        assert_begin(&found, &["{", &format!("line 2{reason}"), "{", "{"]);
    }
    assert_begin(&texts(&plain(), "m e=x,f=\"a\nm f=1\n\"\nm f=2"), &["line 1, column `e`", "{"]);
}

#[test]
fn the_precision_gives_nanoseconds() {
    let time = |precision: &str, written: &str| {
        let options = LineProtocolOptions { precision: Precision::named(precision).unwrap(), timestamp_in_value: true };
        texts(&Options::new(Layout::LineProtocol(options)), format!("m f=1 {written}")).concat()
    };
    for (precision, zeros) in [("s", ""), ("ms", "000"), ("u", "000000"), ("nanosecond", "000000000")] {
        for precision in [precision, "auto"] {
            let found = time(precision, &format!("1465839830{zeros}"));
            assert!(found.ends_with(r#"},"timestamp":"2016-06-13T17:43:50.000000000Z"}"#), "{found}");
        }
    }
    assert!(time("h", "1465839830").contains("is out of range"));
}

proptest! {
    /// The escapes are those of InfluxData's libraries. They cannot send a name that ends with a backslash.
    #[test]
    fn what_a_library_writes_is_read_back(names in prop::array::uniform4("[a, =\"\\\\😀]{0,5}z"), text in "[a, =\"\\\\\n]{0,8}") {
        let escape = |name: &str, special: &str| -> String {
            name.chars().flat_map(|it| special.contains(it).then_some('\\').into_iter().chain([it])).collect()
        };
        let [measurement, tag, value, field] = &names;
        let [t, v, f] = [tag, value, field].map(|name| escape(name, ", ="));
        let line = format!("{},{t}={v} {f}=\"{}\"\nm f=1", escape(measurement, ", "), escape(&text, "\"\\"));
        let found = texts(&plain(), &line);
        let expected = json!({ "measurement": measurement, "tags": { tag: value }, "fields": { field: text } });
        prop_assert_eq!((found.len(), serde_json::from_str::<Value>(&found[0]).ok()), (2, Some(expected)), "{}", line);
    }
}
