//! Fields that change their names, and messages of several types.

use liftbridge_schemas::FieldIdentity;
use parquet::file::metadata::KeyValue;
use parquet::file::writer::SerializedFileWriter;

use super::*;
use crate::Renamed;

/// `names` are its aliases, and then its name.
fn avro(names: &[&str]) -> DataField {
    let field = DataField::new(*names.last().unwrap(), DataType::Long);
    let names = if names.len() > 1 { names.iter().map(|name| (*name).to_owned()).collect() } else { Vec::new() };
    DataField { identity: FieldIdentity { names, ..FieldIdentity::default() }, ..field }
}

fn protobuf(message: &str, name: &str, number: u32) -> DataField {
    let identity = FieldIdentity { numbers: [(message.to_owned(), number)].into(), ..FieldIdentity::default() };
    DataField { identity, ..DataField::new(name, DataType::Long) }
}

/// Writes one row in a run of its own. The first field has the value 1, the second 2, and so on.
fn export(folder: &Path, fields: &[DataField]) -> FinishedFile {
    let members = Vec::from_iter(fields.iter().zip(1..).map(|(field, value)| format!(r#""{}":{value}"#, field.name)));
    let value = decoded_by(1, &format!("{{{}}}", members.join(",")));
    write(&mut open(folder), [Content::Decoded(&value, &DataType::Record(fields.to_vec()))]).remove(0)
}

fn moved(field: &str, column: &str) -> Renamed {
    Renamed::Moved { field: field.to_owned(), column: column.to_owned() }
}

#[test]
fn a_renamed_field_stays_in_its_column_and_a_later_field_with_its_old_name_gets_another() {
    let by_alias =
        [vec![avro(&["amount"])], vec![avro(&["amount", "cents"])], vec![avro(&["cents"]), avro(&["amount"])]];
    let field = |name, number| protobuf("Order", name, number);
    let by_number = [vec![field("amount", 1)], vec![field("cents", 1)], vec![field("cents", 1), field("amount", 2)]];
    for [first, second, third] in [by_alias, by_number] {
        let folder = tempfile::tempdir().unwrap();
        export(folder.path(), &first);
        let file = export(folder.path(), &second);
        assert_eq!(rows(&file), ["amount=1 _schema_id=1"]);
        assert_eq!(file.renamed, [moved("cents", "amount")]);
        assert!(!file.has_new_columns);

        let file = export(folder.path(), &third);
        assert_eq!(rows(&file), ["amount=1 amount__2=2 _schema_id=1"]);
        assert_eq!(file.renamed, [moved("amount", "amount__2")]);
        assert_eq!(rows(&export(folder.path(), &first)), ["amount=1 _schema_id=1"]);
    }
}

#[test]
fn the_older_version_may_come_second() {
    let folder = tempfile::tempdir().unwrap();
    export(folder.path(), &[avro(&["amount", "cents"])]);
    assert_eq!(rows(&export(folder.path(), &[avro(&["amount"])])), ["cents=1 _schema_id=1"]);
}

#[test]
fn a_field_of_another_message_does_not_take_the_column_of_its_sibling() {
    let folder = tempfile::tempdir().unwrap();
    export(folder.path(), &[protobuf("Paid", "cents", 1)]);
    export(folder.path(), &[protobuf("Paid", "total", 1)]);
    let file = export(folder.path(), &[protobuf("Refunded", "total", 1), protobuf("Refunded", "cents", 2)]);
    assert_eq!(rows(&file), ["cents=2 total=1 _schema_id=1"]);
}

#[test]
fn the_version_that_reuses_a_name_may_come_first() {
    let folder = tempfile::tempdir().unwrap();
    let file = export(folder.path(), &[avro(&["amount"]), avro(&["amount", "cents"])]);
    assert_eq!(rows(&file), ["cents=2 amount__2=1 _schema_id=1"]);
    assert!(!file.renamed.iter().any(|field| matches!(field, Renamed::Split(_))), "{:?}", file.renamed);
    assert_eq!(rows(&export(folder.path(), &[avro(&["amount"])])), ["cents=1 _schema_id=1"]);
}

#[test]
fn a_field_keeps_its_column_if_its_rename_and_the_reuse_of_its_name_come_together() {
    let folder = tempfile::tempdir().unwrap();
    export(folder.path(), &[avro(&["amount"])]);
    let file = export(folder.path(), &[avro(&["amount"]), avro(&["amount", "cents"])]);
    assert_eq!(rows(&file), ["amount=2 amount__2=1 _schema_id=1"]);
}

#[test]
fn fields_that_swap_their_names_keep_their_columns() {
    let folder = tempfile::tempdir().unwrap();
    export(folder.path(), &[protobuf("Order", "net", 1), protobuf("Order", "gross", 2)]);
    let file = export(folder.path(), &[protobuf("Order", "gross", 1), protobuf("Order", "net", 2)]);
    assert_eq!(rows(&file), ["net=1 gross=2 _schema_id=1"]);
    assert_eq!(file.renamed, [moved("gross", "net"), moved("net", "gross")]);
}

#[test]
fn a_number_counts_only_within_its_message() {
    let folder = tempfile::tempdir().unwrap();
    export(folder.path(), &[protobuf("Paid", "cents", 1)]);
    let file = export(folder.path(), &[protobuf("Refunded", "reason", 1), protobuf("Refunded", "cents", 2)]);
    assert_eq!(rows(&file), ["cents=2 reason=1 _schema_id=1"]);
    assert_eq!(file.renamed, []);
}

#[test]
fn a_nested_field_keeps_its_column_too() {
    let folder = tempfile::tempdir().unwrap();
    for (schema_id, name) in [(1, "amount"), (2, "cents")] {
        let item = DataType::Record(vec![protobuf("Item", name, 1)]);
        let order = DataType::Record(vec![DataField::new("items", DataType::List(item.into()))]);
        let value = decoded_by(schema_id, &format!(r#"{{"items":[{{"{name}":"5"}}]}}"#));
        let files = write(&mut open(folder.path()), [Content::Decoded(&value, &order)]);
        assert_eq!(rows(&files[0]), [format!("items=[{{amount: 5}}] _schema_id={schema_id}")]);
    }
}

#[test]
fn a_folder_of_format_2_keeps_a_column_for_each_name_and_says_so() {
    const FOOTER: &str = concat!(
        r#"{"format":2,"stream":"orders","created":7,"sequence":1,"column_prefix":"_","times_of_day":"time","#,
        r#""named_types":"decoded","columns":[{"name":"amount","data_type":"long"}]}"#
    );
    let by_alias = [avro(&["amount"]), avro(&["amount", "cents"])];
    let by_number = [protobuf("Order", "amount", 1), protobuf("Order", "cents", 1)];
    for [old, new] in [by_alias, by_number] {
        let folder = tempfile::tempdir().unwrap();
        let old_file = File::create(folder.path().join(format!("00000-{0:020}-{0:020}.parquet", 0))).unwrap();
        let (_, schema) = crate::columns::Columns::new(&[DataField::new("amount", DataType::Long)], None).unwrap();
        let mut writer = SerializedFileWriter::new(old_file, schema, Default::default()).unwrap();
        writer.append_key_value_metadata(KeyValue::new("liftbridge.export".to_owned(), FOOTER.to_owned()));
        writer.close().unwrap();
        assert!(open(folder.path()).needs_earlier_rows());

        export(folder.path(), &[old]);
        for _ in 0..2 {
            let file = export(folder.path(), std::slice::from_ref(&new));
            assert_eq!(rows(&file), ["cents=1 _schema_id=1"]);
            assert_eq!(file.renamed, [Renamed::Split(["amount".to_owned(), "cents".to_owned()])]);
        }
    }
}

#[test]
fn a_row_names_its_protobuf_message() {
    let folder = tempfile::tempdir().unwrap();
    let data_type = DataType::Record(vec![DataField::new("cents", DataType::Long)]);
    let values = ["shop.Paid", "shop.Refunded"]
        .map(|name| Decoded { message_type: Some(name.to_owned()), ..decoded_by(1, r#"{"cents":"5"}"#) });
    let files = write(&mut open(folder.path()), values.iter().map(|value| Content::Decoded(value, &data_type)));
    let expected = ["Paid", "Refunded"].map(|name| format!(r#"_message_type="shop.{name}" cents=5 _schema_id=1"#));
    assert_eq!(rows(&files[0]), expected);
}
