use proptest::prelude::*;

use super::*;
use crate::testing::{assert_begin, headers, keyed, keys, parse, texts};
use crate::{Charset, Layout, Options};

fn with(change: impl FnOnce(&mut CsvOptions)) -> Options {
    let mut options = CsvOptions::default();
    change(&mut options);
    Options::new(Layout::Csv(options))
}

fn plain() -> Options {
    with(|_| ())
}

/// The JSON of one field in a file with this separator.
fn json_of(options: &Options, delimiter: char, field: &str) -> String {
    let row = texts(options, format!("a{delimiter}v\nx{delimiter}{field}")).concat();
    row.strip_prefix(r#"{"a":"x","v":"#).and_then(|rest| rest.strip_suffix('}')).unwrap_or(&row).to_owned()
}

#[test]
fn the_example_of_the_manual_holds_to_the_byte() {
    let options = keyed(Layout::Csv(CsvOptions::default()), "sensor_id");
    let body = "timestamp,sensor_id,temp\n2024-01-15,sensor-1,23.5";
    assert_eq!(texts(&options, body), [r#"{"timestamp":"2024-01-15","sensor_id":"sensor-1","temp":23.5}"#]);
    assert_eq!(keys(&options, body), ["sensor-1"]);
    assert_eq!(headers(&parse(&options, body)[0]), ["X-Liftbridge-Format=csv"]);
}

#[test]
fn only_what_is_certainly_a_number_or_a_boolean_becomes_one() {
    for copied in ["0", "-5", "9007199254740991", "23.5", "24.0", "-0.25", "1e-05", "1.5E+20", "true", "false"] {
        assert_eq!(json_of(&plain(), ',', copied), copied);
    }
    let texts = "007 01.5 +4930 .5 5. 1_000 NaN null TRUE 12E5 1e+309 9007199254740992 2024-01-15 12:30 - 1.2.3";
    for text in texts.split(' ').chain([" 5", "5 "]) {
        assert_eq!(json_of(&plain(), ',', text), format!("\"{text}\""));
    }
    for (field, json) in [("", "null"), (r#""""#, r#""""#), (r#""5""#, r#""5""#), (r#"5" pipe"#, r#""5\" pipe""#)] {
        assert_eq!(json_of(&plain(), ',', field), json);
    }
}

#[test]
fn a_file_with_semicolons_has_numbers_only_with_a_decimal_sign() {
    let comma = with(|options| options.decimal = Some(b','));
    for (field, unknown, known) in
        [("23,5", r#""23,5""#, "23.5"), ("7", r#""7""#, "7"), ("1.234", r#""1.234""#, r#""1.234""#)]
    {
        assert_eq!([json_of(&plain(), ';', field), json_of(&comma, ';', field)], [unknown, known]);
    }
}

#[test]
fn types_can_be_set_for_all_columns_and_for_single_ones() {
    let options = with(|options| {
        options.default_type = ColumnType::Text;
        options.types = vec![("temp".to_owned(), ColumnType::Number)];
    });
    let found = texts(&options, "zip,temp\n1.10,\" 12E5\"\n  \ntrue,\n1,warm");
    let bad = "line 5, column `temp`: `warm` is not a number";
    assert_eq!(found, [r#"{"zip":"1.10","temp":12E5}"#, r#"{"zip":"true","temp":null}"#, bad]);
    assert_eq!(texts(&options, "zip\n1"), ["line 1, column `temp`: there is no such column, only `zip`"]);
}

#[test]
fn the_separator_comes_from_the_header_row_or_a_first_line() {
    for body in ["a;b\nx,y;z", "a\tb\nx,y\tz", "a|b\rx,y|z\r", "sep=:\r\na:b\r\nx,y:z", ";;\n\na;b;\n;;\nx,y;z;\n"] {
        assert_eq!(texts(&plain(), body), [r#"{"a":"x,y","b":"z"}"#], "{body:?}");
    }
    assert_eq!(texts(&plain(), "\"a;;\",b;c\nx,y"), [r#"{"a;;":"x","b;c":"y"}"#]);
}

#[test]
fn text_is_decoded_and_invalid_bytes_are_never_replaced() {
    let (text, expected) = ("ort\tb\r\nKöln\t😀\r\n", [r#"{"ort":"Köln","b":"😀"}"#]);
    let utf16 = |mark: &str, order: fn(u16) -> [u8; 2]| {
        format!("{mark}{text}").encode_utf16().flat_map(order).collect::<Vec<u8>>()
    };
    let marked = format!("\u{feff}{text}").into_bytes();
    for body in
        [marked, utf16("\u{feff}", u16::to_le_bytes), utf16("\u{feff}", u16::to_be_bytes), utf16("", u16::to_le_bytes)]
    {
        assert_eq!(texts(&plain(), body), expected);
    }
    let excel = Options { charset: Charset::named("windows-1252"), ..plain() };
    assert_eq!(texts(&excel, b"ort\nK\xf6ln"), [r#"{"ort":"Köln"}"#]);
    assert_begin(
        &texts(&plain(), b"ort\nK\xf6ln\nBonn"),
        &["line 2: not UTF-8 at byte 2: if this comes from Excel", "{"],
    );
    assert_begin(&texts(&plain(), b"\xff\xfea\0\n\0\0\xd8\n\0"), &["line 2: not UTF-8"]);
}

#[test]
fn names_are_trimmed_and_made_distinct() {
    let found = texts(&plain(), ", temp ,temp,temp_2,\n0,1,2,3,\n0,1,2,3,4");
    let good = r#"{"column1":0,"temp":1,"temp_2":2,"temp_2_2":3}"#;
    assert_begin(&found, &[good, "line 3: the row has 5 fields, the header has 4"]);
}

#[test]
fn titles_above_the_header_are_named_or_skipped() {
    let body = "Report of \"May\r\n\r\na,b\r\n1,2\r\n";
    assert!(
        texts(&plain(), body)[0].starts_with("line 3: the row has 2 fields, the header has 1: are there lines above")
    );
    assert_eq!(texts(&with(|options| options.skipped_lines = 2), body), [r#"{"a":1,"b":2}"#]);
    assert_begin(&texts(&with(|options| options.skipped_lines = 5), body), &["line 5: no row is left"]);
    assert_begin(&texts(&plain(), "Report\nid;temp"), &["line 2: the row has a separator, and the header has none"]);
    assert_eq!(texts(&with(|options| options.delimiter = Some(b',')), "note\na;b"), [r#"{"note":"a;b"}"#]);
}

#[test]
fn with_columns_a_header_row_is_optional() {
    let named = with(|options| options.columns = Some(vec!["a".to_owned(), "b".to_owned()]));
    for body in ["1,2", "a,b\n1,2"] {
        assert_eq!(texts(&named, body), [r#"{"a":1,"b":2}"#]);
    }
    assert_eq!(texts(&named, "1,x|y|z"), [r#"{"a":1,"b":"x|y|z"}"#]);
    assert_begin(&texts(&plain(), "1,2\n3,4"), &["line 1: the first name is the number `1`"]);
    assert_eq!(texts(&with(|options| options.header = HeaderRow::First), "1,2\n3,4"), [r#"{"1":3,"2":4}"#]);
}

#[test]
fn a_short_row_is_bad_unless_it_may_be_filled() {
    assert_begin(&texts(&plain(), "a,b\n1\n2,3"), &["line 2: the row has 1 field,", r#"{"a":2"#]);
    assert_eq!(texts(&with(|options| options.fills_short_rows = true), "a,b\n1"), [r#"{"a":1,"b":null}"#]);
}

#[test]
fn wrong_quotes_name_their_line() {
    let found = texts(&plain(), "a,b\n\"x\ny\",\"z\"!\n1,2\n\"p\nq\",\"open\n3,4\n");
    assert_begin(&found, &["line 3: text follows a closing quote", r#"{"a":1"#, "line 6: a quote is not closed"]);
    assert_begin(&texts(&plain(), "a,b\n1,\"x\n2,y\n3,\"z\"\n4,v"), &["line 2: a quote is not closed"]);
    let small = Options { message_bytes_max: 100, ..plain() };
    assert_begin(&texts(&small, format!("a\n\"{}", "1\n".repeat(40_000))), &["line 2: a quote is not closed within"]);
}

#[test]
fn a_key_is_the_text_of_its_field_and_must_not_be_empty() {
    let options = keyed(Layout::Csv(CsvOptions::default()), "id");
    assert_eq!(keys(&options, "id,v\n007,1\n\"a\"\"b\",2\n1.10,3"), ["007", "a\"b", "1.10"]);
    assert_eq!(texts(&options, "id,v\n,1"), ["line 2, column `id`: the key field is empty"]);
}

proptest! {
    #[test]
    fn what_the_csv_crate_writes_is_read_back(
        rows in prop::collection::vec(["[a,;\"\r\n ä]{1,6}", "[b,\t\"\n\\\\]{1,6}"], 0..6),
        delimiter in prop::sample::select(&b",;\t|"[..]),
        quotes_all: bool,
    ) {
        let style = if quotes_all { ::csv::QuoteStyle::Always } else { ::csv::QuoteStyle::Necessary };
        let mut writer = ::csv::WriterBuilder::new().delimiter(delimiter).quote_style(style).from_writer(Vec::new());
        writer.write_record(["x", "y"]).unwrap();
        rows.iter().for_each(|row| writer.write_record(row).unwrap());
        let expected: Vec<String> = rows.iter().map(|[x, y]| serde_json::json!({ "x": x, "y": y }).to_string()).collect();
        prop_assert_eq!(texts(&plain(), writer.into_inner().unwrap()), expected);
    }
}
