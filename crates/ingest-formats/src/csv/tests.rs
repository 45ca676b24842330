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
    assert_begin(&texts(&plain(), "1,2\n3,4"), &["line 1: the first row has the value `1`"]);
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

#[test]
fn quotes_between_tabs_or_bars_never_join_rows_or_leave_a_value_unless_the_form_is_named() {
    let literal = with(|options| options.quotes = Quotes::None);
    for (rows, titles) in [
        ("1|\"Rolling on|x\n2|Second|x\n3|12\"|x", &["\"Rolling on", "Second", "12\""][..]),
        ("1|a|\"x\r\n2|b|y\"", &["a", "b"]),
        ("1|\"Heroes\"|x", &["\"Heroes\""]),
        ("1|\"Weird Al\" live|x", &["\"Weird Al\" live"]),
        ("1|\"Open|x\n2|b|x", &["\"Open", "b"]),
    ] {
        for delimiter in ["|", "\t"] {
            let body = format!("id|title|note\n{rows}").replace('|', delimiter);
            let found = texts(&plain(), &body);
            assert!(
                found.len() == 1 && found[0].starts_with("line 2: ") && found[0].contains("`quotes=none`"),
                "{found:?}"
            );
            assert_eq!(keys(&Options { key_field: Some("title".to_owned()), ..literal.clone() }, &body), titles);
        }
    }
    let one_column = with(|options| options.delimiter = Some(b'\t'));
    assert_begin(&texts(&one_column, "title\n\"a\nb\""), &["line 2: the quote before `a` would join"]);
    assert_begin(&texts(&plain(), "a|b\nx|\"Hi, Tom\""), &["line 2: the quotes around"]);
    assert_begin(&texts(&plain(), "a\tb\nx\t12\"\ny\t\"Hi, Tom\""), &["{", "line 3: the quotes around"]);
    assert_begin(&texts(&plain(), "a\tb\nx\t\"Hi, Tom\"\ny\t\"Heroes\""), &["{", "line 3: the quotes around"]);
    assert_begin(&texts(&plain(), "a\tb\nx\t\"Hi, Tom\"\ny\t12\""), &["{", "line 3: this row has a quote"]);
    assert_begin(&texts(&plain(), "\"a\"\tb\nx\t\"Rolling\ny\t12\""), &["line 2: the quote before `Rolling`"]);
    let unlikely = with(|options| options.quotes = Quotes::Unlikely);
    assert_begin(&texts(&unlikely, "a\tb\nx\t\"Hi, Tom\""), &["line 2: the quotes around `Hi, Tom` may belong"]);
}

#[test]
fn tabs_with_the_quotes_of_a_spreadsheet_need_no_option() {
    for (field, json) in
        [("\"a\nb\"", r#""a\nb""#), ("\"a\tb\"", r#""a\tb""#), ("\"5\"\"\"", r#""5\"""#), ("\"a, b\"", r#""a, b""#)]
    {
        assert_eq!(json_of(&plain(), '\t', field), json);
    }
    assert_eq!(texts(&plain(), "\"a\"\t\"b\"\n\"x\"\t1"), [r#"{"a":"x","b":1}"#]);
}

#[test]
fn a_first_row_that_may_be_data_or_a_title_is_refused() {
    for (body, reason) in [
        ("Boston,23.5\nDenver,4", "line 1: the first row has the value `23.5`"),
        ("Boston,2019\nDenver,2004", "the value `2019`"),
        ("Ann,2024-01-15,2024-02-01\nBob,2024-01-16,2024-02-02", "the value `2024-01-15`"),
        ("Ann;true\nBob;false", "the value `true`"),
        ("1,Anna\n2,Bob\n3,Cid", "the value `1`"),
        ("Exported,2024-06-01\nid,name\n1,a", "the value `2024-06-01`"),
        (",2024,2024\nid,a,b\n1,2,3", "the value `2024`"),
        ("sep=,\nOrder,,Customer\nid,price,name\n1,2,a", "line 2: some columns have no name"),
        ("Buyer,Buyer,Order,Order\nid,name,no,day\n1,a,2,3", "the same name"),
        ("Sales 2024\nid,name\n1,a", "are there lines above"),
        ("Sales, by region\nid,n,x\n1,2,3", "line 2: the row has 3 fields"),
        ("Sales, by region, in May\nid,n\n1,2", "line 2: the row has 2 fields"),
    ] {
        let found = texts(&plain(), body);
        assert!(found[0].contains(reason), "{body:?}: {found:?}");
    }
    for body in [
        "country,2023,2024\nCuba,1,2",
        "city,1/22/20,1/23/20\nOslo,0,1",
        "country,2023\nCuba,83.2",
        "name,zip\nann,SW1A\nbob,10115\ncy,80331",
        "time,T1,Z2\n1,2,3",
        "city,wind\nBern,NA\nOslo,3\nRome,4",
        ",a,b\n0,x,y",
        "a,,c\n1,2,3",
        "id,n,n\n1,2,3",
        "city;price, net, EUR\nOslo;3\nRome;4",
        "SEP=;;\na;b\n1;2\na;b\n\x1a",
    ] {
        assert!(parse(&plain(), body).iter().all(Result::is_ok), "{:?}", texts(&plain(), body));
    }
}

#[test]
fn the_column_of_the_key_shows_the_header_below_a_title() {
    let options = keyed(Layout::Csv(CsvOptions::default()), "name");
    for body in ["Sales 2024\n\nid;name\n1;a", "Order,,Customer\nid,price,name\n1,2,a", "ID, Name\n1,a\nID, Name\n"] {
        assert_eq!(keys(&options, body), ["a"], "{body:?}");
    }
    assert_begin(&texts(&options, "k,v\n1,a\n2,name\n3,b"), &["line 1, column `name`: there is no such column"]);
    assert_begin(&texts(&options, "name,n,name\n1,2,3"), &["line 1, column `name`: 2 columns have this name"]);
}

#[test]
fn a_parser_in_a_hurry_gives_each_complete_row() {
    let mut parser = crate::Parser::new(plain());
    for (piece, count) in [("id,name\n", 0), ("1,a\n2,a long name", 1), ("\n", 1)] {
        parser.push(piece.as_bytes());
        parser.hurry();
        assert_eq!(std::iter::from_fn(|| parser.next_row()).map(Result::unwrap).count(), count);
    }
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
        let body = writer.into_inner().unwrap();
        prop_assert_eq!(&texts(&with(|options| options.quotes = Quotes::Double), &body), &expected);
        let mut unnamed = texts(&plain(), &body);
        let is_refused = b"\t|".contains(&delimiter) && unnamed.pop_if(|last| last.contains("`quotes=double`")).is_some();
        prop_assert_eq!(&unnamed[..], &expected[..if is_refused { unnamed.len() } else { expected.len() }]);
    }
}

fn type_report(options: Options, body: &str) -> Option<TypeReport> {
    let mut parser = crate::Parser::new(options);
    parser.push(body.as_bytes());
    parser.finish();
    while parser.next_row().is_some() {}
    parser.type_report()
}

fn type_names(report: &TypeReport) -> String {
    Vec::from_iter(report.columns.iter().map(|it| format!("{}:{}", it.name, it.type_name))).join(" ")
}

#[test]
fn the_types_of_the_columns_are_reported_with_a_warning_for_a_mixed_one() {
    let body = "city,zip,temp,open,note\nLA,90210,,true,\nBoston,01234,4.5,false,\n";
    let report = type_report(plain(), body).unwrap();
    assert_eq!(type_names(&report), "city:text zip:mixed temp:number open:boolean note:null");
    assert_eq!(
        report.warnings,
        ["column `zip` is stored as numbers and text: next time, say `types=zip:text` to get only text"]
    );
    let cured = type_report(with(|options| options.types = vec![("zip".to_owned(), ColumnType::Text)]), body).unwrap();
    assert_eq!((cured.columns[1].type_name, cured.warnings), ("text", Vec::new()));
    assert_eq!(type_report(with(|options| options.keeps_rows = true), body), None);
}

#[test]
fn the_advice_for_mixed_columns_can_be_pasted() {
    for (header, advice) in [("a,b", "`types=a:text,b:text`"), ("a,Zip Code", "`types=text`")] {
        let report = type_report(plain(), &format!("{header}\n1,2\nx,y\n")).unwrap();
        assert_eq!(report.warnings.iter().filter(|warning| warning.contains(advice)).count(), 2, "{report:?}");
    }
}

#[test]
fn a_bad_row_adds_no_type() {
    let options = with(|options| options.types = vec![("temp".to_owned(), ColumnType::Number)]);
    let report = type_report(options, "id,temp\n1,4.5\ntotal,none\n").unwrap();
    assert_eq!(type_names(&report), "id:number temp:number");
}
