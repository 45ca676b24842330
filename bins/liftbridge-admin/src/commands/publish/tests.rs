//! Tests for how input is split into messages, and which input is refused.

use std::io::Cursor;

use bytes::Bytes;

use super::csv_records::{CsvOptions, CsvRecords};
use super::lines::{LINE_BYTES_MAX, Lines};
use super::saved_text::SavedText;
use super::*;

fn lines(text: &[u8]) -> Lines {
    let text = SavedText::open(Cursor::new(text.to_vec()), None, true).unwrap();
    Lines::new(text, PathBuf::from("test"))
}

fn keyed_by(key_column: Option<&str>) -> CsvOptions<'_> {
    CsvOptions { key_column, ..CsvOptions::default() }
}

#[track_caller]
fn check_lines(text: &[u8], expected: &[&[u8]]) {
    let found: Vec<_> = lines(text).map(Result::unwrap).collect();
    assert_eq!(found, expected);
}

#[track_caller]
fn check_csv(text: impl AsRef<[u8]>, key_column: Option<&str>, expected: &[(Option<&str>, &str)]) {
    let records = CsvRecords::new(lines(text.as_ref()), keyed_by(key_column)).unwrap();
    let found: Vec<_> = records.map(Result::unwrap).map(|entry| (entry.key, entry.value)).collect();
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let expected: Vec<_> = expected.iter().map(|&(key, value)| (key.map(bytes), bytes(value))).collect();
    assert_eq!(found, expected);
}

#[track_caller]
fn check_csv_error(text: impl AsRef<[u8]>, key_column: Option<&str>, expected: &str) {
    let error = CsvRecords::new(lines(text.as_ref()), keyed_by(key_column))
        .and_then(|records| records.collect::<Result<Vec<_>, _>>())
        .unwrap_err();
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn lines_are_any_bytes_without_their_ends() {
    check_lines(b"", &[]);
    check_lines(b"a\nb", &[b"a", b"b"]);
    check_lines(b"a\r\n\n\xff\n", &[b"a", b"", b"\xff"]);
}

#[test]
fn a_line_of_the_largest_size_is_taken_and_a_longer_one_is_not() {
    let mut text = vec![b'x'; LINE_BYTES_MAX];
    text.push(b'\n');
    assert_eq!(lines(&text).next().unwrap().unwrap().len(), LINE_BYTES_MAX);
    text.insert(0, b'x');
    assert!(lines(&text).next().unwrap().is_err());
}

#[test]
fn csv_records_stand_as_they_are_with_the_key_of_their_column() {
    check_csv("origin,temp\nJFK,1\n\nEWR,2\n", Some("origin"), &[(Some("JFK"), "JFK,1"), (Some("EWR"), "EWR,2")]);
    check_csv("origin,temp\nJFK,1\n", None, &[(None, "JFK,1")]);
    check_csv("a,b,c\n1,,\n,,3\n", Some("c"), &[(Some(""), "1,,"), (Some("3"), ",,3")]);
    check_csv("a\n\"\"\nx\n", Some("a"), &[(Some(""), "\"\""), (Some("x"), "x")]);
    let quoted = "origin,note\n\"J,\"\"FK\",\"two\nlines\"\nEWR,x";
    check_csv(quoted, Some("origin"), &[(Some("J,\"FK"), "\"J,\"\"FK\",\"two\nlines\""), (Some("EWR"), "EWR,x")]);
}

#[test]
fn csv_records_know_the_line_they_begin_in() {
    let records = CsvRecords::new(lines(b"id,note\n1,\"two\nlines\"\n\n2,x\n"), keyed_by(None)).unwrap();
    assert_eq!(records.map(|entry| entry.unwrap().line).collect::<Vec<_>>(), [Some(2), Some(5)]);
}

#[test]
fn csv_that_cannot_be_keyed_says_where_and_why() {
    check_csv_error("", Some("a"), "no header row");
    check_csv_error("a,b\n1,2\n", Some("c"), "no column `c`, only a, b");
    check_csv_error("a,b\n1\n", Some("b"), "test, line 2: the key's column is missing");
    check_csv_error("a,b\n\"1,2\n", Some("a"), "line 2: a quote that opens here is not closed");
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
    check_csv_error(b"id,name\n1,M\xfcller\n", None, "line 2: not UTF-8 behind `1,M`");
    check_csv_error("Sales\nid,name\n1,a\n", None, "line 1: this looks like a title");
}

#[test]
fn the_header_is_where_the_user_says() {
    let options = CsvOptions { header_line: Some(2), ..CsvOptions::default() };
    let records = CsvRecords::new(lines(b"Sales\nid,name\n1,a\n"), options).unwrap();
    assert_eq!(records.header(), (2, &["id".to_owned(), "name".to_owned()][..]));
    assert_eq!(records.map(Result::unwrap).map(|entry| entry.value).collect::<Vec<_>>(), ["1,a"]);
}

#[test]
fn a_file_called_minus_is_standard_input() {
    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        publish: PublishArguments,
    }
    let open = |file: &str| {
        let line = <Line as clap::Parser>::try_parse_from(["publish", "weather", "--file", file]).unwrap();
        Input::open(&line.publish)
    };
    assert!(open("-").is_ok());
    assert!(matches!(open("./-"), Err(Failure::ReadFile { .. })), "a file of that name is reached by its path");
}

#[test]
fn a_header_that_comes_again_is_not_published() {
    let records = CsvRecords::new(lines(b"id,name\n1,a\nid,name\n2,b\n"), keyed_by(None)).unwrap();
    let values: Vec<_> = records.map(|entry| entry.unwrap().value).collect();
    assert_eq!(values, ["1,a", "2,b"]);
}

#[test]
fn the_id_of_a_record_comes_from_its_column_and_must_not_be_empty() {
    let options = CsvOptions { key_column: Some("city"), id_column: Some("No"), ..CsvOptions::default() };
    let mut records = CsvRecords::new(lines(b"Orders\nno;city\n\"7\";Oslo\n;Rome"), options).unwrap();
    let first = records.next().unwrap().unwrap();
    assert_eq!((first.id.unwrap(), first.key.unwrap()), ("7".into(), "Oslo".into()));
    let error = records.next().unwrap().unwrap_err().to_string();
    assert!(error.contains("line 4") && error.contains("the id needs 1 to 256 bytes"), "{error}");
}
