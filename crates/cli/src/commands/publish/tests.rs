//! Tests for what the flags of CSV do, and which input is refused.

use std::path::Path;

use bytes::Bytes;
use liftbridge_ingest_formats::CsvFile;

use super::*;

#[derive(clap::Parser)]
struct Line {
    #[command(flatten)]
    publish: PublishArguments,
}

fn arguments(flags: &[&str]) -> PublishArguments {
    <Line as clap::Parser>::try_parse_from([&["publish", "weather"], flags].concat()).unwrap().publish
}

fn records<'a>(text: &'a [u8], flags: &[&str]) -> impl Iterator<Item = Result<FileMessage, Failure>> + use<'a> {
    let csv = arguments(&[&["--stdin", "--csv"], flags].concat()).csv;
    let file = CsvFile::new(text, csv.options(None), csv.reading(true), drop);
    file.map(|entry| entry.map_err(|error| input::refusal(Path::new("test"), error)))
}

fn values_of(text: &str, flags: &[&str]) -> Vec<Bytes> {
    records(text.as_bytes(), flags).map(|entry| entry.unwrap().message.value).collect()
}

fn keyed_by(key_column: Option<&str>) -> Vec<&str> {
    key_column.into_iter().flat_map(|name| ["--key-column", name]).collect()
}

fn opened(flags: &[&str]) -> Result<Input, Failure> {
    let arguments = arguments(flags);
    Input::read(Source::open(&arguments)?, &arguments, None)
}

#[track_caller]
fn check_csv(text: impl AsRef<[u8]>, key_column: Option<&str>, expected: &[(Option<&str>, &str)]) {
    let records = records(text.as_ref(), &keyed_by(key_column));
    let found: Vec<_> = records.map(Result::unwrap).map(|entry| (entry.message.key, entry.message.value)).collect();
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let expected: Vec<_> = expected.iter().map(|&(key, value)| (key.map(bytes), bytes(value))).collect();
    assert_eq!(found, expected);
}

#[track_caller]
fn check_csv_error(text: impl AsRef<[u8]>, key_column: Option<&str>, expected: &str) {
    let error = records(text.as_ref(), &keyed_by(key_column)).collect::<Result<Vec<_>, _>>().unwrap_err();
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn csv_records_stand_as_they_are_with_the_key_of_their_column() {
    check_csv("origin,temp\nJFK,1\n\nEWR,2\n", Some("origin"), &[(Some("JFK"), "JFK,1"), (Some("EWR"), "EWR,2")]);
    check_csv("origin,temp\nJFK,1\n", None, &[(None, "JFK,1")]);
    check_csv("a,b,c\n1,,\n,,3\n", None, &[(None, "1,,"), (None, ",,3")]);
    check_csv("a\n\"\"\nx\n", None, &[(None, "\"\""), (None, "x")]);
    let quoted = "origin,note\n\"J,\"\"FK\",\"two\nlines\"\nEWR,x";
    check_csv(quoted, Some("origin"), &[(Some("J,\"FK"), "\"J,\"\"FK\",\"two\nlines\""), (Some("EWR"), "EWR,x")]);
}

#[test]
fn csv_records_know_the_line_they_begin_in() {
    let records = records(b"id,note\n1,\"two\nlines\"\n\n2,x\n", &[]);
    assert_eq!(records.map(|entry| entry.unwrap().line).collect::<Vec<_>>(), [Some(2), Some(5)]);
}

#[test]
fn csv_that_cannot_be_keyed_says_where_and_why() {
    check_csv_error("", Some("a"), "no header row");
    check_csv_error("a,b\n1,2\n", Some("c"), "column `c`: there is no such column, only `a`, `b`");
    check_csv_error("a,b\n1\n", Some("b"), "test, line 2: the row has 1 field");
    check_csv_error("a,b\n\"1,2\n", Some("a"), "line 2: a quote is not closed");
}

#[test]
fn csv_as_spreadsheets_save_it_is_read_rightly_or_refused() {
    check_csv("Sales\n\nid;name\n1;a\n;;\n  \n", Some("name"), &[(Some("a"), "1;a")]);
    check_csv("sep=;\r\nid;name\r\n1;a\r\n", None, &[(None, "1;a")]);
    check_csv("id,name\r1,a\r2,b", Some("id"), &[(Some("1"), "1,a"), (Some("2"), "2,b")]);
    let unicode_text: Vec<u8> = "\u{feff}id\tname\r\n1\tZoë\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    check_csv(unicode_text, Some("name"), &[(Some("Zoë"), "1\tZoë")]);
    check_csv(
        "id,size\n1,5\" pipe\n2,6\" pipe\n\x1a",
        Some("id"),
        &[(Some("1"), "1,5\" pipe"), (Some("2"), "2,6\" pipe")],
    );
    check_csv_error(b"PK\x03\x04\x14\0", None, "save the sheet as CSV");
    check_csv_error(
        b"id,name\n1,M\xfcller\n",
        None,
        "line 2: not UTF-8 at byte 4: if this comes from Excel, say `--encoding",
    );
    check_csv_error("Sales\nid,name\n1,a\n", None, "are there lines above the header? say `--header-line`");
}

#[test]
fn the_header_is_where_the_user_says() {
    for text in ["Sales\nid,name\n1,a\n", "sep=,\nid,name\n1,a\n"] {
        let mut records = records(text.as_bytes(), &["--header-line", "2"]);
        assert_eq!(records.next().unwrap().unwrap().message.value, "1,a");
        assert!(records.next().is_none());
    }
}

#[test]
fn a_bad_row_is_refused_in_its_own_line_with_the_flag_that_takes_it() {
    check_csv_error("id,city,temp\n1,Boston,23.5\n7,Er", None, "line 3: the row has 2 fields, the header has 3");
    check_csv_error("id,city,temp\n1,Boston,23.5\n2,Denver\n3,Austin,7,extra\n", None, "line 3: the row has 2");
    check_csv_error("id,city\n1,Boston\n,Total\n", Some("id"), "line 3, column `id`: the key field is empty");
    check_csv_error("Boston,23.5\nDenver,4\n", None, "say `--columns` if there is no header");
    check_csv_error("id\ttitle\n1\t\"Rolling\n2\t12\"\n", None, "say `--quotes none`");
    assert_eq!(values_of("a,b\n1\n2,3", &["--short-rows", "null"]), ["1", "2,3"]);
    assert_eq!(values_of("a,b\n1\n2,3", &["--bad-rows", "skip"]), ["2,3"]);
    assert_eq!(values_of("Boston,23.5\n", &["--columns", "city,temp"]), ["Boston,23.5"]);
    assert_eq!(values_of("a|b\n1|\"x\n2|y\"\n", &["--quotes", "none"]), ["1|\"x", "2|y\""]);
}

#[test]
fn a_file_with_a_bad_row_is_refused_before_its_first_row_is_sent() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "id,city\n1,Boston\n7").unwrap();
    let input = opened(&["--csv", "--file", file.path().to_str().unwrap()]);
    assert!(matches!(input, Err(Failure::BadInput { .. })));
}

#[test]
fn line_ends_within_a_field_stay_in_both_forms_of_a_row() {
    let text = "id,note\r\n1,\"first\r\nsecond\"\r\n";
    assert_eq!(values_of(text, &[]), ["1,\"first\r\nsecond\""]);
    assert_eq!(values_of(text, &["--json-rows"]), [r#"{"id":1,"note":"first\r\nsecond"}"#]);
}

#[test]
fn a_publish_waits_for_all_replicas_by_default() {
    assert_eq!(arguments(&["rain"]).ack, AckPolicy::All);
}

#[test]
fn a_file_called_minus_is_standard_input() {
    let open = |file: &str| opened(&["--file", file]);
    assert!(open("-").is_ok());
    assert!(matches!(open("./-"), Err(Failure::ReadFile { .. })), "a file of that name is reached by its path");
}

#[test]
fn a_header_that_comes_again_is_not_published() {
    let records = records(b"id,name\n1,a\nid,name\n2,b\n", &[]);
    let values: Vec<_> = records.map(|entry| entry.unwrap().message.value).collect();
    assert_eq!(values, ["1,a", "2,b"]);
}

#[test]
fn the_id_of_a_record_comes_from_its_column_and_must_not_be_empty() {
    let mut records = records(b"Orders\nno;city\n\"7\";Oslo\n;Rome", &["--key-column", "city", "--id-column", "No"]);
    let first = records.next().unwrap().unwrap().message;
    assert_eq!(first.headers, [liftbridge_types::Header { name: "Liftbridge-Message-Id".into(), value: "7".into() }]);
    assert_eq!(first.key.unwrap(), "Oslo");
    let error = records.next().unwrap().unwrap_err().to_string();
    assert!(error.contains("line 4") && error.contains("the id needs 1 to 256 bytes"), "{error}");
}
