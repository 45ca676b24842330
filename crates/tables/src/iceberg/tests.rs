mod formats;

use std::collections::BTreeMap;

use liftbridge_schemas::{DataField, DataType};
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::Field;
use parquet::record::reader::RowIter;

use super::{Added, Converter, DataFile, Join, TableColumns};
use crate::Content;
use crate::tests::{decoded_by, plain, row};

const MIB: usize = 1024 * 1024;

/// Converts as the rounds of a table do.
#[derive(Default)]
struct Rounds {
    columns: TableColumns,
    next_offset: u64,
}

impl Rounds {
    fn add<'a>(&mut self, values: impl IntoIterator<Item = Content<'a>>) -> Vec<DataFile> {
        let mut converter = Converter::new(std::mem::take(&mut self.columns), &BTreeMap::new(), 32 * MIB);
        let mut files = Vec::new();
        for value in values {
            while converter.add(&row(self.next_offset, value)).unwrap() != Added::Yes {
                files.extend(converter.finish().unwrap());
                converter.settle();
            }
            self.next_offset += 1;
        }
        files.extend(converter.finish().unwrap());
        self.columns = converter.into_columns();
        files
    }

    fn add_record(&mut self, fields: Vec<DataField>, json: &str) -> Vec<DataFile> {
        self.add([Content::Decoded(&decoded_by(1, json), &DataType::Record(fields))])
    }

    fn field_names(&self) -> Vec<&str> {
        self.columns.fields.iter().map(|field| field.name.as_str()).collect()
    }
}

fn read(file: &DataFile) -> RowIter<'static> {
    RowIter::from_file_into(Box::new(SerializedFileReader::new(file.content.clone()).unwrap()))
}

/// Each row without its nulls, and without the columns that all rows have.
fn rows_of(files: &[DataFile]) -> Vec<String> {
    let common = ["_stream_partition", "_offset", "_time", "_tombstone", "_schema_id"];
    let mut rows = Vec::new();
    for row in files.iter().flat_map(read) {
        let mut cells = row.unwrap().into_columns();
        cells.retain(|(name, value)| *value != Field::Null && !common.contains(&name.as_str()));
        rows.push(Vec::from_iter(cells.iter().map(|(name, value)| format!("{name}={value}"))).join(" "));
    }
    rows
}

fn joined(files: &[DataFile]) -> DataFile {
    let mut join =
        Join::new(files.iter().map(|file| file.content.clone()).collect(), files[0].columns_version).unwrap();
    std::iter::repeat_with(|| join.step().unwrap()).flatten().next().unwrap()
}

fn field(name: &str, data_type: DataType) -> DataField {
    DataField::new(name, data_type)
}

#[test]
fn a_plain_number_is_a_double_unless_its_first_value_is_a_large_integer() {
    let mut rounds = Rounds::default();
    let mut files = rounds.add([plain(r#"{"temp":24,"id":9007199254740993}"#)]);
    files.extend(rounds.add([plain(r#"{"temp":3.5,"id":1}"#), plain(r#"{"temp":"hot","id":0.5}"#)]));
    let unfit = r#"_rest="{"temp":"hot","id":0.5}""#;
    assert_eq!(rows_of(&files), ["temp=24.0 id=9007199254740993", "temp=3.5 id=1", unfit]);
    assert_eq!(rounds.columns.version, 1);
}

#[test]
fn a_type_changes_only_as_iceberg_allows_and_the_column_keeps_its_id() {
    let mut rounds = Rounds::default();
    let mut columns = Vec::new();
    for data_type in [DataType::Int, DataType::Long, DataType::Double] {
        rounds.add_record(vec![field("n", data_type)], r#"{"n":1}"#);
        let schema = rounds.columns.schema();
        let own = schema["fields"].as_array().unwrap().iter().filter(|it| !it["name"].to_string().starts_with("\"_"));
        columns.push(String::from_iter(own.map(|it| format!("{} {} {};", it["id"], it["name"], it["type"]))));
    }
    let first_id = columns[0].split(' ').next().unwrap();
    assert_eq!(columns[..2], [format!(r#"{first_id} "n" "int";"#), format!(r#"{first_id} "n" "long";"#)]);
    assert!(columns[2].starts_with(&columns[1]) && columns[2].ends_with(r#" "n__double" "double";"#), "{columns:?}");
}

#[test]
fn no_column_has_a_name_that_stops_a_reader() {
    let mut rounds = Rounds::default();
    let files = rounds.add([plain(r#"{"a.b":1,"a_b":2,"n\u0000l":3,"_file":4,"__filename":5}"#)]);
    assert_eq!(rows_of(&files), [r#"a_b=1.0 n_l=3.0 _rest="{"a_b":2,"_file":4,"__filename":5}""#]);

    let files = rounds.add_record(vec![field("a.b", DataType::Double)], r#"{"a.b":5.5}"#);
    assert_eq!(rows_of(&files), ["a_b=5.5"]);

    let inner = vec![field("b.c", DataType::Int), field("", DataType::Int)];
    let files = rounds.add_record(vec![field("r", DataType::Record(inner))], r#"{"r":{"b.c":6,"":7}}"#);
    assert_eq!(rows_of(&files), ["r={b_c: 6, _: 7}"]);
}

#[test]
fn a_nested_field_with_a_long_name_gets_no_column_and_is_kept() {
    let name = "n".repeat(256);
    let json = format!(r#"{{"r":{{"short":1,"{name}":2}}}}"#);
    let inner = vec![field("short", DataType::Int), field(&name, DataType::Int)];
    let files = Rounds::default().add_record(vec![field("r", DataType::Record(inner))], &json);
    assert_eq!(rows_of(&files), [format!(r#"r={{short: 1}} _rest="{json}""#)]);
}

#[test]
fn a_schema_with_too_many_fields_is_taken_as_plain_json() {
    let inner = Vec::from_iter((0..1000).map(|number| field(&format!("f{number}"), DataType::Int)));
    let mut rounds = Rounds::default();
    let files = rounds.add_record(vec![field("r", DataType::Record(inner))], r#"{"r":{"f0":1}}"#);
    assert_eq!(rounds.field_names(), ["r"]);
    assert_eq!(rows_of(&files), [r#"r="{"f0":1}""#]);
}

#[test]
fn a_join_keeps_each_row_and_the_bounds() {
    let fields = vec![field("n", DataType::Long), field("items", DataType::List(DataType::Text.into()))];
    let mut rounds = Rounds::default();
    let values = [r#"{"n":5,"items":["a",null]}"#, r#"{"n":null,"items":[]}"#, r#"{"n":-3,"items":null}"#];
    let files = Vec::from_iter(values.iter().flat_map(|json| rounds.add_record(fields.clone(), json)));
    let joined = joined(&files);
    assert_eq!(rows_of(std::slice::from_ref(&joined)), rows_of(&files));
    assert_eq!(SerializedFileReader::new(joined.content).unwrap().num_row_groups(), 1);
    let of_n = joined.summary.columns.last().unwrap();
    assert_eq!((of_n.nulls, &of_n.bounds), (1, &Some((-3_i64).to_le_bytes().to_vec()..=5_i64.to_le_bytes().to_vec())));
}

#[test]
fn a_join_does_not_inflate_what_dictionaries_have_made_small() {
    let mut state = 1_u32;
    let mut random_bytes = || {
        let next = |_| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            state.to_be_bytes()[0]
        };
        Vec::from_iter((0..600_000).map(next))
    };
    let mut rounds = Rounds::default();
    let files = Vec::from_iter((0..16).flat_map(|_| rounds.add([Content::Plain(&random_bytes()); 10])));
    let joined = joined(&files);
    assert_eq!(joined.summary.rows, 160);
    assert!(joined.content.len() < 16 * MIB, "{}", joined.content.len());
    assert!(read(&joined).map(Result::unwrap).eq(files.iter().flat_map(read).map(Result::unwrap)));
}

#[test]
fn files_with_different_columns_are_not_joined() {
    let files = Rounds::default().add([plain(r#"{"a":1}"#), plain(r#"{"b":1}"#)]);
    assert!(Join::new(files.into_iter().map(|file| file.content).collect(), 1).is_err());
}
