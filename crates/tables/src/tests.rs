mod renames;

use std::fs::{self, File};
use std::path::Path;

use liftbridge_schemas::{Branch, DataField, DataType, Decoded, NamedTypes, RecordType};
use liftbridge_types::{Offset, Timestamp};
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::Field;

use crate::{Content, FinishedFile, Row, Source, Table, TableError, TableOptions};

const ORDERS: Source<'_> = Source { stream: "orders", created_at: Some(Timestamp::from_nanos(7)) };

fn open(folder: &Path) -> Table {
    Table::open(folder, &ORDERS, &TableOptions::default(), 1 << 20).unwrap()
}

pub(crate) fn plain(json: &str) -> Content<'_> {
    Content::Plain(json.as_bytes())
}

pub(crate) fn decoded_by(schema_id: i32, json: &str) -> Decoded {
    Decoded { schema_id, record: RecordType::default(), message_type: None, json: json.to_owned() }
}

pub(crate) fn row(offset: u64, content: Content<'_>) -> Row<'_> {
    Row {
        partition: 0,
        offset: Offset::new(offset),
        time: Timestamp::EPOCH,
        producer_time: None,
        key: None,
        decoded_key: None,
        headers: Vec::new(),
        content,
    }
}

/// Writes the values after those that the table has, and returns the files.
fn write<'a>(table: &mut Table, values: impl IntoIterator<Item = Content<'a>>) -> Vec<FinishedFile> {
    let mut files = Vec::new();
    for (number, content) in (table.end_of(0).unwrap_or_default().get()..).zip(values) {
        files.extend(table.write(&row(number, content)).unwrap());
    }
    files.extend(table.finish().unwrap());
    files
}

/// Each row as the library reads it, without the nulls and the columns that all rows have.
fn rows(file: &FinishedFile) -> Vec<String> {
    let is_shown = |(name, field): &(&String, &Field)| {
        !matches!(field, Field::Null) && !["_partition", "_offset", "_time", "_tombstone"].contains(&name.as_str())
            || **field == Field::Bool(true)
    };
    let reader = SerializedFileReader::new(File::open(&file.path).unwrap()).unwrap();
    let text = |row: parquet::record::Row| {
        Vec::from_iter(row.get_column_iter().filter(is_shown).map(|(name, field)| format!("{name}={field}"))).join(" ")
    };
    reader.get_row_iter(None).unwrap().map(|row| text(row.unwrap())).collect()
}

#[test]
fn values_that_were_expected_share_one_file_and_lose_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut table = open(folder.path());
    let values = [
        plain(r#"{"rain": 2, "gust": "NA", "id": 7, "tags": {"a": [1]}, "none": null}"#),
        plain(r#"{"rain": 0.5, "gust": 20, "id": "x7", "ID": 1, "_time": 2, "rain": 3}"#),
        plain("no JSON"),
        Content::Plain(b"\xff"),
        Content::Plain(b""),
        Content::Tombstone,
        Content::Undecoded(b"\0a", "too short"),
    ];
    values.iter().for_each(|value| table.expect(&row(0, *value)));
    let [file] = &write(&mut table, values)[..] else { panic!("one file") };
    let expected = [
        r#"rain=2.0 id="7" tags="{"a": [1]}" _rest="{"gust":"NA"}""#,
        r#"rain=0.5 gust=20 id="x7" _rest="{"ID":1,"_time":2,"rain":3}""#,
        r#"_value="no JSON""#,
        "_value_bytes=[255]",
        r#"_value="""#,
        "_tombstone=true",
        r#"_value_bytes=[0, 97] _error="too short""#,
    ];
    assert_eq!(rows(file), expected);
    assert_eq!((file.rows, file.rows_with_rest, file.undecoded_rows, file.has_new_columns), (7, 2, 1, false));
}

#[test]
fn a_written_column_only_becomes_wider_also_in_a_later_run() {
    let folder = tempfile::tempdir().unwrap();
    write(&mut open(folder.path()), [plain(r#"{"n": 1}"#)]);
    let later = [r#"{"n": "one"}"#, r#"{"n": 2}"#, r#"{"n": 2.5}"#, r#"{"n": 3}"#, r#"{"m": true}"#];
    let files = write(&mut open(folder.path()), later.map(plain));
    let expected = [vec![r#"_rest="{"n":"one"}""#, "n=2"], vec!["n=2.5", "n=3.0"], vec!["m=true"]];
    assert_eq!(Vec::from_iter(files.iter().map(rows)), expected);
    assert_eq!(Vec::from_iter(files.iter().map(|file| file.has_new_columns)), [false, true, true]);
    assert!(files[1].path.ends_with("00000-00000000000000000003-00000000000000000004.parquet"));
}

#[test]
fn rare_texts_leave_a_column_of_numbers_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let mut table = open(folder.path());
    let texts = [r#"{"n": "error"}"#, r#"{"n": "1e3"}"#].map(plain);
    texts.into_iter().chain([plain(r#"{"n": 0.5}"#); 200]).for_each(|value| table.expect(&row(0, value)));
    assert_eq!(rows(&write(&mut table, texts)[0]), [r#"_rest="{"n":"error"}""#, r#"n=1000.0 _rest="{"n":"1e3"}""#]);
}

#[test]
fn a_large_integer_is_never_in_a_column_of_doubles() {
    let folder = tempfile::tempdir().unwrap();
    write(&mut open(folder.path()), [plain(r#"{"id": 9007199254740993, "x": 0.5}"#)]);
    let later = [r#"{"id": 1.5, "x": 9007199254740993}"#, r#"{"id": 18446744073709551615}"#, r#"{"id": 7}"#];
    let files = write(&mut open(folder.path()), later.map(plain));
    let expected = [vec![r#"_rest="{"id":1.5,"x":9007199254740993}""#], vec!["id=18446744073709551615.", "id=7."]];
    assert_eq!(Vec::from_iter(files.iter().map(rows)), expected);
}

#[test]
fn nested_values_keep_their_nulls_and_empty_lists() {
    let field = |name: &str, data_type| DataField::new(name, data_type);
    let item = DataType::Record(vec![field("n", DataType::Int), field("m", DataType::List(DataType::Text.into()))]);
    let fields = vec![field("items", DataType::List(item.into())), field("sums", DataType::Map(DataType::Long.into()))];
    let decoded = [
        r#"{"items": [{"n": 1, "m": ["a", null]}, null, {"n": null, "m": []}], "sums": {"x": "2", "y": null}}"#,
        r#"{"items": [], "sums": {}}"#,
        r#"{"items": [{"n": 1, "other": 2}], "sums": null}"#,
    ];
    let decoded = decoded.map(|json| decoded_by(1, json));
    let (folder, data_type) = (tempfile::tempdir().unwrap(), DataType::Record(fields));
    let files = write(&mut open(folder.path()), decoded.iter().map(|it| Content::Decoded(it, &data_type)));
    let expected = [
        r#"items=[{n: 1, m: ["a", null]}, null, {n: null, m: []}] sums={"x" -> 2, "y" -> null} _schema_id=1"#,
        "items=[] sums={} _schema_id=1",
        r#"items=[{n: 1, m: null}] _schema_id=1 _rest="{"items":[{"n": 1, "other": 2}]}""#,
    ];
    assert_eq!(rows(&files[0]), expected);
}

#[test]
fn rows_of_a_file_that_was_not_finished_do_not_count() {
    let folder = tempfile::tempdir().unwrap();
    let mut table = Table::open(folder.path(), &ORDERS, &TableOptions::default(), 1).unwrap();
    assert_eq!(write(&mut table, [plain("a"), plain("b")]).len(), 2);
    table.write(&row(9, plain("c"))).unwrap();
    assert!(matches!(Table::open(folder.path(), &ORDERS, &TableOptions::default(), 1), Err(TableError::Locked(_))));
    drop(table);
    let table = open(folder.path());
    assert_eq!([0, 1].map(|partition| table.end_of(partition)), [Some(Offset::new(2)), None]);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
}

#[track_caller]
fn assert_refuses_other_streams(folder: &Path) {
    for other in [&Source { stream: "other", ..ORDERS }, &Source { created_at: None, ..ORDERS }] {
        assert!(matches!(Table::open(folder, other, &TableOptions::default(), 1), Err(TableError::OtherExport { .. })));
    }
}

/// Later releases must go on in the folders of this one.
#[test]
fn the_description_of_format_3_stays_the_same_and_names_its_stream() {
    let folder = tempfile::tempdir().unwrap();
    let files = write(&mut open(folder.path()), [plain(r#"{"n": 1}"#)]);
    open(folder.path()).pass(0, Offset::new(5)).unwrap();
    let reader = SerializedFileReader::new(File::open(&files[0].path).unwrap()).unwrap();
    let footer = &reader.metadata().file_metadata().key_value_metadata().unwrap()[0];
    let text = concat!(
        r#"{"format":3,"stream":"orders","created":7,"sequence":1,"column_prefix":"_","times_of_day":"time","#,
        r#""named_types":"decoded","renames":"joined","columns":[{"name":"n","data_type":"long"}]}"#
    );
    assert_eq!([footer.key.as_str(), footer.value.as_ref().unwrap()], ["liftbridge.export", text]);
    assert!(["_stream-7", "_passed-0-5"].iter().all(|name| folder.path().join(name).exists()));
    assert_refuses_other_streams(folder.path());
}

#[test]
fn a_folder_of_format_1_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("_export.json");
    let refusal = || Table::open(folder.path(), &ORDERS, &TableOptions::default(), 1).unwrap_err();
    let old_file = File::create(folder.path().join(format!("00000-{0:020}-{0:020}.parquet", 0))).unwrap();
    let (_, schema) = crate::columns::Columns::new(&[DataField::new("n", DataType::Long)], None).unwrap();
    parquet::file::writer::SerializedFileWriter::new(old_file, schema, Default::default()).unwrap().close().unwrap();
    assert!(matches!(refusal(), TableError::OtherExport { .. }));
    let text =
        r#"{"format":1,"stream":"orders","created":7,"columns":[{"name":"n","data_type":"long"}],"passed":{"3":9}}"#;
    for wrong in [&text.replace(":1,", ":2,"), &text[..20]] {
        fs::write(&path, wrong).unwrap();
        assert!(matches!(refusal(), TableError::Unreadable { .. }));
    }
    fs::write(&path, text).unwrap();
    assert_refuses_other_streams(folder.path());
    assert_eq!(rows(&write(&mut open(folder.path()), [plain(r#"{"n": "x"}"#)])[0]), [r#"_rest="{"n":"x"}""#]);
    assert!(!path.exists());
    let table = open(folder.path());
    assert_eq!([0, 3].map(|partition| table.end_of(partition).unwrap().get()), [2, 9]);
    assert_eq!(table.named_types(), NamedTypes::Stored);
}

#[test]
fn a_type_that_its_column_cannot_hold_gets_a_column_beside_it() {
    let record = |name: &str, data_type| DataType::Record(vec![DataField::new(name, data_type)]);
    let either =
        DataType::Union([DataType::Text, DataType::Long].map(|data_type| Branch { wrapper: None, data_type }).into());
    let folder = tempfile::tempdir().unwrap();
    for (item, items, wanted) in [
        (DataType::Long, "9007199254740993", "v: [9007199254740993]"),
        (either, r#""a",2"#, r#"v: [null, 2], v__text: ["a", null]"#),
        (DataType::Double, "0.5", "v: null, v__text: null, v__double: [0.5]"),
    ] {
        let data_type = record("after", record("v", DataType::List(item.into())));
        let decoded = decoded_by(1, &format!(r#"{{"after":{{"v":[{items}]}}}}"#));
        let files = write(&mut open(folder.path()), [Content::Decoded(&decoded, &data_type)]);
        assert_eq!(rows(&files[0]), [format!("after={{{wanted}}} _schema_id=1")]);
    }
}

#[test]
fn a_decimal_with_more_digits_stays_in_its_column() {
    let record = |name: &str, data_type| DataType::Record(vec![DataField::new(name, data_type)]);
    let folder = tempfile::tempdir().unwrap();
    for (precision, scale, amount) in [(10, 2, "10.50"), (12, 2, "1234567890.25"), (6, 4, "1.2345")] {
        let data_type = record("after", record("amount", DataType::Decimal { precision, scale }));
        let json = format!(r#"{{"after":{{"amount":{amount}}}}}"#);
        let decoded = decoded_by(1, &json);
        let files = write(&mut open(folder.path()), [Content::Decoded(&decoded, &data_type)]);
        assert_eq!(rows(&files[0]), [format!("after={{amount: {amount}}} _schema_id=1")]);
    }
}

#[test]
fn a_folder_without_files_remembers_its_options() {
    let folder = tempfile::tempdir().unwrap();
    let options = TableOptions { column_prefix: Some("msg_".to_owned()), times_of_day: None };
    Table::open(folder.path(), &ORDERS, &options, 1).unwrap();
    assert!(rows(&write(&mut open(folder.path()), [plain("a")])[0])[0].starts_with("msg_partition=0"));
}
