//! The steps of Protobuf files.

use liftbridge_types::SchemaType::Protobuf;

use crate::testing::{FITS, JSON, Table, compile, decode, encode, joined, list, schema};

fn fields(label: &str, count: usize) -> String {
    joined(count, "", |it| format!("{label} int32 f{it}={};", it + 2))
}

#[test]
fn products_within_a_file_are_paid_before_it_is_compiled() {
    let mut table = Table::default();
    let fields = fields("optional", 1000);
    let long = "a".repeat(150_000);
    for text in [
        format!("package {long}; message A {{ {fields} }}"),
        format!("extend {long} {{ {fields} }}"),
        format!("message A {{ {fields} {} }}", "reserved 1 to 2000;".repeat(500)),
        format!("message A {{ extensions {} [a='{long}']; }}", joined(3000, ",", |it| (it + 1).to_string())),
    ] {
        table.verdict(&text, compile(Protobuf, &text, &[]), "steps to compile");
    }
}

#[test]
fn each_way_through_public_imports_is_paid() {
    let imports = |count| joined(count, "", |it| format!("import public '{it}';"));
    let files = Vec::from_iter((0..40).map(|it| [it.to_string(), imports(it)]));
    let files = Vec::from_iter(files.iter().map(|file| file.each_ref().map(String::as_str)));
    let mut table = Table::default();
    table.verdict(8, compile(Protobuf, &imports(8), &files), FITS);
    table.verdict(40, compile(Protobuf, &imports(40), &files), "steps to compile");
}

#[test]
fn only_a_file_that_can_have_very_many_errors_gets_no_line() {
    let has_line = |count| {
        let text = format!("message A {{ optional B b=1; {} }}", fields("optional", count));
        compile(Protobuf, &text, &[]).unwrap_err().to_string().starts_with("line 1")
    };
    assert_eq!([1000, 5000].map(has_line), [true, false]);
}

#[test]
fn each_message_with_many_fields_is_paid_also_within_an_any() {
    let text = format!(
        "import 'google/protobuf/any.proto'; message A {{ repeated A a=1; oneof o {{ {} }} \
        optional google.protobuf.Any any=9000; }}",
        fields("", 5000)
    );
    let wide = schema(Protobuf, &text);
    let many = b"\x0a\x00".repeat(12_000);
    let mut any = b"\x0a\x15type.googleapis.com/A".to_vec();
    prost::encoding::bytes::encode(2, &many, &mut any);
    let mut wrapped = Vec::new();
    prost::encoding::bytes::encode(9000, &any, &mut wrapped);
    let mut table = Table::default();
    table.verdict("few", decode(&wide, &many[..20]), FITS);
    table.verdict("many", decode(&wide, &many), "150000000 steps");
    table.verdict("any", decode(&wide, &wrapped), "150000000 steps");
    table.verdict("row", encode(&wide, &format!("{{'a':{}}}", list(11_000, "{'f1':1}")), JSON), "50000000 steps");
    assert!(wide.is_costly_to_encode && !wide.is_costly);
}
