//! Protobuf's two forms, compatibility, checks, rows and limits.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use liftbridge_types::SchemaType::Protobuf;
use proptest::prelude::*;

use crate::testing::{
    CSV, FITS, JSON, Table, bounded, check, compile, damaged, damaged_text, decode, encode, forms, joined, nested,
    quoted, round_trip, schema, try_schema,
};
use crate::{RowRules, Schema};

const NEW: &str = "syntax = 'proto3'; package shop; option java_package = 'a.b';
    message M { message First { } map<string, int32> m = 1; message Later { sint64 z = 1; }
      optional string s = 2 [json_name = 'other', deprecated = true]; oneof o { M next = 3; bytes b = 4; }
      repeated fixed32 r = 5; E e = 6; double d = 7; reserved 9 to 11, 20 to max; reserved 'old'; }
    enum E { option allow_alias = true; X = 0; Y = 1; Z = 1; reserved 5; }
    service S { rpc Call(stream M) returns (M.Later); }";
const OLD: &str = r"message M { required int32 a = 1 [default = -1]; optional string s = 2 [default = 'a\n\303\251'];
      repeated group G = 3 { optional bytes b = 1 [default = '\001\042']; } optional float f = 4 [default = inf];
      repeated int32 p = 5 [packed = true]; extensions 100 to max; }
    extend M { optional M more = 100; }";
const OPTIONS: &str = "syntax = 'proto3'; import 'confluent/meta.proto'; import 'google/protobuf/descriptor.proto';
    extend google.protobuf.FieldOptions { double weight = 5000; repeated int32 marks = 5001; }
    message M { int32 a = 1 [(confluent.field_meta) = { doc: 'd' params: [{ key: 'k' value: 'v' }, { key: 'l' }]
      tags: ['x', 'y'] }, (weight) = 1.5, (marks) = 1, (marks) = -2]; }";
const ROW: &str = "{'m':{'k':1},'s':'é','next':{'m':{},'b':'AQ==','r':[],'e':'X','d':0.0},'r':[1,2],'e':'Y','d':1.5}";
static COMPILED: LazyLock<Schema> = LazyLock::new(|| schema(Protobuf, NEW));

fn file(body: &str) -> String {
    format!("syntax = 'proto3'; {body}")
}

/// A file whose first message has these fields.
fn message(fields: &str) -> Schema {
    let syntax = if fields.contains("required") || fields.contains("/* 2 */") { "proto2" } else { "proto3" };
    let imports = ["timestamp", "wrappers", "struct", "any"].into_iter().filter(|_| fields.contains("google"));
    let imports = String::from_iter(imports.map(|name| format!("import 'google/protobuf/{name}.proto';")));
    schema(Protobuf, &format!("syntax = '{syntax}'; {imports} message M {{ {fields} }} enum E {{ X = 0; Y = 1; }}"))
}

fn descriptor(text: &str) -> Vec<u8> {
    STANDARD.decode(schema(Protobuf, text).serialized().unwrap()).unwrap()
}

/// A field with a length.
fn counted(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut field);
    field
}

#[test]
fn a_text_and_its_descriptor_are_one_schema() {
    let money = file("import 'google/type/money.proto'; message M { google.type.Money price = 1; }");
    for text in [NEW, OLD, OPTIONS, &money] {
        let own = forms(Protobuf, text);
        let serialized = schema(Protobuf, text).serialized().unwrap();
        assert_eq!(own.stored, quoted(text));
        let other = forms(Protobuf, &serialized);
        assert_eq!((&other.canonical, &other.normalized), (&own.canonical, &own.normalized));
        assert_eq!(forms(Protobuf, &other.stored).canonical, own.canonical);
        let names = |text| Vec::from_iter(schema(Protobuf, text).record_named(Some("M")));
        assert_eq!(names(text), names(&other.stored));
    }
}

#[test]
fn a_descriptor_with_a_file_name_and_without_json_names_is_the_same_schema() {
    let field = [&counted(1, b"zip_code")[..], b"\x18\x01\x20\x01\x28\x09"].concat();
    let message = [counted(1, b"M"), counted(2, &field)].concat();
    let bytes = [counted(1, b"order.proto"), counted(4, &message), counted(12, b"proto3")].concat();
    let text = file("message M { string zip_code = 1; }");
    assert_eq!(forms(Protobuf, &STANDARD.encode(bytes)).canonical, forms(Protobuf, &text).canonical);
}

#[test]
fn only_normalizing_ignores_the_order_of_fields_and_that_of_messages_always_counts() {
    let date = "import 'google/type/date.proto';";
    let money = "import 'google/type/money.proto';";
    for (one, other, wanted) in [
        ("package p; message A { A a = 1; }", "package p;\n// A note.\nmessage A{.p.A a=1;}", [true, true]),
        ("message A { int32 a = 1; int32 b = 2; }", "message A { int32 b = 2; int32 a = 1; }", [false, true]),
        (&format!("{date}{money}"), &format!("{money}{date}"), [false, true]),
        ("message A {} message B {}", "message B {} message A {}", [false, false]),
        ("message A { message B {} message C {} }", "message A { message C {} message B {} }", [false, false]),
        (
            "message A { message B {} map<int32, B> m = 1; }",
            "message A { map<int32, B> m = 1; message B {} }",
            [false, false],
        ),
        ("message A { int32 a = 1; }", "message A { optional int32 a = 1; }", [false, false]),
        ("message A { int32 a = 1; }", "message A { int32 a = 1 [deprecated = true]; }", [false, false]),
    ] {
        let [a, b] = [one, other].map(|body| forms(Protobuf, &file(body)));
        assert_eq!([a.canonical == b.canonical, a.normalized == b.normalized], wanted, "{one}");
    }
}

#[test]
fn an_invalid_file_is_refused_and_an_import_is_never_read_from_a_disk() {
    let on_disk = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
    let field = [&counted(1, b"a")[..], b"\x18\x01\x20\x01\x28\x0c", &counted(7, br"\777")].concat();
    let wrong_default = counted(4, &[counted(1, b"M"), counted(2, &field)].concat());
    let mut table = Table::default();
    for (text, wanted) in [
        (file("\nmessage M { Gone a = 1; }"), "line 2"),
        (file("import 'Cargo.toml';"), "name it as a reference"),
        (file(&format!("import '{}';", on_disk.display())), "line 1"),
        (STANDARD.encode(wrong_default), "above 255"),
        (STANDARD.encode(counted(7, &counted(1, b".more"))), "`.more` begins with a dot"),
        (STANDARD.encode(counted(4, &counted(6, &counted(1, b".more")))), "a message has no name"),
        (
            STANDARD.encode([counted(3, b"confluent/meta.proto"), counted(8, &counted(1088, b"\xff"))].concat()),
            "failed to decode",
        ),
        (STANDARD.encode(b"\x12\x09"), "ends too early"),
        (file("import 'default';"), "cycle"),
        ("edition = '2023';".to_owned(), "edition"),
        (STANDARD.encode(counted(12, b"editions")), "not `editions`"),
        (file("message M { message E { option map_entry = true; } repeated E m = 1; }"), "the key or the value"),
    ] {
        table.verdict(&text, compile(Protobuf, &text, &[]), wanted);
    }
}

#[test]
fn fields_are_compared_by_number() {
    let mut table = Table::default();
    for (reader, writer, wanted) in [
        ("int32 a = 1; int32 b = 2;", "int32 a = 1;", FITS),
        ("", "int32 a = 1;", FITS),
        ("int32 b = 1;", "int32 a = 1;", FITS),
        ("optional int32 a = 1;", "int32 a = 1;", FITS),
        ("message B {} message A {}", "message A {}", FITS),
        ("", "message A {}", "`M.A` is missing"),
        ("enum F { B = 0; } F a = 1;", "enum F { A = 0; C = 1; } F a = 1;", FITS),
        (".M a = 1;", "M a = 1;", FITS),
        ("message A {} A a = 1;", "message A {} M a = 1;", "field `M.a`: `.M.A` cannot read `.M`"),
        ("repeated int32 a = 1;", "int32 a = 1;", "repeats"),
        ("int32 a = 1;", "repeated int32 a = 1;", "repeats"),
        ("repeated string a = 1;", "string a = 1;", FITS),
        ("map<string, int64> b = 1;", "map<string, int32> a = 1;", FITS),
        ("map<string, string> a = 1;", "map<string, int32> a = 1;", "`string` cannot read `int32`"),
        ("required int32 a = 1;", "/* 2 */", "requires"),
        ("/* 2 */ optional int32 a = 1;", "required int32 a = 1;", "requires"),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1;", FITS),
        ("oneof o { int32 a = 1; int32 b = 2; }", "oneof o { int32 a = 1; }", FITS),
        ("oneof p { int32 a = 1; int32 b = 2; }", "oneof o { int32 a = 1; int32 b = 2; }", FITS),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1; int32 b = 2;", "several fields"),
        ("oneof o { int32 a = 1; }", "oneof o { int32 a = 1; int32 b = 2; }", "field `M.b`: it is no longer"),
        ("oneof o { int32 a = 1; int32 b = 2; }", "oneof o { int32 a = 1; } int32 b = 2;", "existing oneof"),
    ] {
        table.verdict((reader, writer), message(reader).reads(&message(writer), false).unwrap(), wanted);
    }
}

#[test]
fn a_type_reads_only_those_of_its_group() {
    let groups = "int32 int64 uint32 uint64 bool E,sint32 sint64,fixed32 sfixed32,fixed64 sfixed64,string bytes,float,\
                  double,M";
    let all = groups.split(',').flat_map(|group| group.split(' ').map(move |name| (group, name)));
    let all = Vec::from_iter(all.map(|(group, name)| (group, name, message(&format!("{name} a = 1;")))));
    for (reader, writer) in all.iter().flat_map(|reader| all.iter().map(move |writer| (reader, writer))) {
        assert_eq!(
            reader.2.reads(&writer.2, false).unwrap().is_ok(),
            reader.0 == writer.0,
            "{} {}",
            reader.1,
            writer.1
        );
    }
}

#[test]
fn packages_and_imported_files_are_compared() {
    let mut table = Table::default();
    let own = file("import 'i.proto'; message M { I i = 1; }");
    let with = |of| compile(Protobuf, &own, &[["i.proto", &file(&format!("message I {{ {of} a = 1; }}"))]]).unwrap();
    table.verdict("wider", with("int64").reads(&with("int32"), false).unwrap(), FITS);
    table.verdict("other", with("string").reads(&with("int32"), false).unwrap(), "field `I.a`");
    table.verdict("package", COMPILED.reads(&message(""), false).unwrap(), "the package is `shop`");
}

#[test]
fn a_check_names_the_field_that_is_damaged() {
    let mut table = Table::default();
    let old = schema(Protobuf, OLD);
    let cases: [(&Schema, &[u8], &str); _] = [
        (&COMPILED, b"", FITS),
        (&COMPILED, b"\x12\x01a\x2d1234\x2a\x0812345678\x30\x07", FITS),
        (&COMPILED, b"\x10\x01", "field `s`: expected a string, found an integer"),
        (&COMPILED, b"\x1a\x03\x12\x01\xff", "field `next.s`: the text is not UTF-8"),
        (&COMPILED, b"\x1a\x02\x40\x01", "field `next`: `M` has no field number 8"),
        (&COMPILED, b"\x00\x00", "no field number 0"),
        (&COMPILED, b"\x22\x05abc", "field `b`: the bytes end too early"),
        (&COMPILED, b"\x2a\x03123", "field `r`"),
        (&COMPILED, b"\x32\x01\x01", "field `e`: expected an integer"),
        (&old, b"\x08\x01\x1b\x0a\x00\x1c\xa2\x06\x02\x08\x01", FITS),
        (&old, b"\x12\x00", "field `a`: it is required"),
        (&old, b"\x08\x01\x1b", "field `g`: the bytes end too early"),
    ];
    for (schema, value, wanted) in cases {
        table.verdict(value, check(schema, value), wanted);
    }
}

#[test]
fn rows_follow_the_json_mapping() {
    assert_eq!(encode(&message("int32 a = 1;"), "{'a':150}", JSON).unwrap(), [0x08, 0x96, 0x01]);
    assert_eq!(round_trip(&COMPILED, ROW, JSON).unwrap(), ROW);
    let mut table = Table::default();
    let time = "google.protobuf.Timestamp a = 1;";
    for (fields, rules, row, wanted) in [
        ("uint64 a = 1;", JSON, "{'a':18446744073709551615}", "{'a':'18446744073709551615'}"),
        ("int32 a_b = 1;", JSON, "{'aB':'7'}", "{'a_b':7}"),
        ("int32 a_b = 1;", JSON, "{'aB':1,'a_b':2}", "!given twice"),
        ("int32 a = 1;", JSON, "{'a':1.5}", "!field `a`: expected a whole number"),
        ("uint32 a = 1;", JSON, "{'a':-1}", "!range"),
        ("int32 a = 1;", JSON, "{'x':1}", "!field `x`"),
        ("int32 a = 1;", RowRules { drops_extra: true, ..JSON }, "{'x':1}", "{'a':0}"),
        ("E a = 1;", JSON, "{'a':1}", "{'a':'Y'}"),
        ("E a = 1;", JSON, "{'a':'Z'}", "!no such value"),
        ("repeated int32 a = 1;", JSON, "{'a':[1,'x']}", "!field `a.1`"),
        ("map<bool, float> a = 1;", JSON, "{'a':{'true':'NaN'}}", "{'a':{'true':'NaN'}}"),
        ("oneof o { int32 a = 1; int32 b = 2; }", JSON, "{'a':0,'b':0}", "!another field of `o`"),
        ("required int32 a = 1;", JSON, "{}", "!field `a`: it is required"),
        ("google.protobuf.Value a = 1;", JSON, "{'a':{'k':[null,true]}}", "{'a':{'k':[null,true]}}"),
        (time, CSV, "{'a':'2026-12-24T11:00:00+01:00'}", "{'a':'2026-12-24T10:00:00Z'}"),
        (time, CSV, "{'a':'soon'}", "!field `a`"),
        ("google.protobuf.Int32Value a = 1;", CSV, "{'a':'007'}", "{'a':7}"),
        ("string a = 1; int32 b = 2; bool c = 3;", CSV, "{'a':'42','b':'007','c':null}", "{'a':'42','b':7,'c':false}"),
        ("M a = 1; optional int32 b = 2;", CSV, "{'a.b':'1','b':null}", "{'a':{'b':1}}"),
        ("repeated string a = 1;", CSV, "{'a':'[]'}", "{'a':[]}"),
    ] {
        table.text((fields, row), round_trip(&message(fields), row, rules), wanted);
    }
}

#[test]
fn the_nesting_of_a_value_is_bounded() {
    bounded(|| {
        let mut table = Table::default();
        let list = message("M a = 1;");
        for (depth, wanted) in [(99, FITS), (102, "100 deep"), (5000, "100 deep")] {
            table.verdict(depth, decode(&list, &(0..depth).fold(Vec::new(), |inner, _| counted(1, &inner))), wanted);
            table.verdict(depth, encode(&list, &nested("{'a':", "{}", "}", depth), JSON), wanted);
        }
    });
}

#[test]
fn the_nesting_within_an_any_is_bounded() {
    bounded(|| {
        let mut table = Table::default();
        let holder = message("google.protobuf.Any a = 1;");
        let wrap = |inner: Vec<u8>, _| counted(1, &[counted(1, b"type.googleapis.com/M"), counted(2, &inner)].concat());
        for (depth, wanted) in [(3, FITS), (3000, "100 deep")] {
            table.verdict(depth, decode(&holder, &(0..depth).fold(Vec::new(), wrap)), wanted);
        }
        let row = nested("{'@type':'type.googleapis.com/M','a':", "null", "}", 98);
        drop(encode(&holder, &format!("{{'a':{row}}}"), JSON));
    });
}

#[test]
fn the_nesting_of_messages_is_bounded() {
    bounded(|| {
        try_schema(Protobuf, &nested("message M {", "", "}", 30));
        try_schema(Protobuf, &nested("message M {", "", "}", 99));
        assert!(compile(Protobuf, &nested("message M {", "", "}", 20_000), &[]).is_err());
        let groups = nested("optional group G = 1 {", "", "}", 10_000);
        assert!(compile(Protobuf, &format!("message M {{ {groups} }}"), &[]).is_err());
        let inner = (0..5000).fold(Vec::new(), |inner, _| [counted(1, b"M"), counted(3, &inner)].concat());
        assert!(compile(Protobuf, &STANDARD.encode(counted(4, &inner)), &[]).is_err());
    });
}

#[test]
fn the_nesting_of_options_is_bounded() {
    let start = "import 'google/protobuf/descriptor.proto'; message M { optional M a = 1; }
        extend google.protobuf.FileOptions { optional M o = 5000; }";
    bounded(move || {
        for (depth, is_valid) in [(5, true), (20_000, false)] {
            for option in [
                format!("(o) = {{ {} }}", nested("a {", "", "}", depth)),
                format!("(o) = {{ {} }}", nested("a <", "", ">", depth)),
                format!("(o){} = {{}}", ".a".repeat(depth)),
            ] {
                assert_eq!(compile(Protobuf, &format!("{start} option {option};"), &[]).is_ok(), is_valid);
            }
        }
    });
}

#[test]
fn a_long_chain_of_messages_that_each_name_the_next_twice_is_compared() {
    bounded(|| {
        let link = |at| format!("message M{at} {{ M{next} a = 1; M{next} b = 2; }}", next = at + 1);
        let chain = schema(Protobuf, &file(&format!("{} message M1000 {{}}", joined(1000, "\n", link))));
        assert_eq!(chain.reads(&chain, false), Ok(Ok(())));
        assert_eq!(round_trip(&chain, "{}", JSON).unwrap(), "{}");
    });
}

proptest! {
    #[test]
    fn what_is_decoded_can_be_published_again(value in damaged(encode(&COMPILED, ROW, JSON).unwrap())) {
        let Ok(json) = decode(&COMPILED, &value) else { return Ok(()) };
        COMPILED.encode(COMPILED.record_named(None).unwrap(), &json, JSON, &mut Vec::new()).unwrap();
    }

    #[test]
    fn no_value_or_row_panics(value: Vec<u8>, row in damaged_text(ROW)) {
        drop((decode(&COMPILED, &value), encode(&COMPILED, &row, JSON), encode(&COMPILED, &row, CSV)));
    }

    #[test]
    fn no_text_panics(text in prop_oneof![damaged_text(NEW), damaged_text(OLD)]) {
        try_schema(Protobuf, &quoted(&text));
    }

    #[test]
    fn no_descriptor_panics(bytes in prop_oneof![damaged(descriptor(NEW)), damaged(descriptor(OLD))]) {
        try_schema(Protobuf, &STANDARD.encode(bytes));
    }
}

proptest! {
    // Each case compiles `descriptor.proto`, which is slow.
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn no_custom_option_panics(bytes in damaged(descriptor(OPTIONS)), text in damaged_text(OPTIONS)) {
        try_schema(Protobuf, &STANDARD.encode(bytes));
        try_schema(Protobuf, &quoted(&text));
    }
}

#[test]
fn a_row_of_defaults_without_an_id_does_not_become_a_tombstone() {
    for (field, wanted) in [("int32", Some(&[8, 0][..])), ("float", Some(&[13, 0, 0, 0, 0])), ("optional int32", None)]
    {
        let text = format!(r#"syntax = "proto3"; message M {{ {field} a = 1; }}"#);
        let schema = crate::testing::schema(liftbridge_types::SchemaType::Protobuf, &text);
        let mut value = Vec::new();
        let encoded = schema.fill_empty(crate::RecordType(0), &mut value);
        assert_eq!(encoded.ok().map(|()| &value[..]), wanted, "{field}");
    }
}

#[test]
fn a_message_without_json_is_shown_as_bytes_and_encoded_again() {
    let text = "syntax='proto3'; import 'google/protobuf/any.proto'; import 'google/protobuf/timestamp.proto';
        message E { google.protobuf.Any data = 1; google.protobuf.Timestamp at = 2; }";
    let event = schema(Protobuf, text);
    for row in [
        "{'data':{'@type':'x/shop.Paid','@bytes':'CAU='}}",
        "{'data':{'@type':'x/E','@bytes':'/w=='}}",
        "{'data':{}}",
        "{'at':{'@bytes':'CP///////wE='}}",
    ] {
        assert_eq!(round_trip(&event, row, JSON).unwrap(), row);
    }
}

#[test]
fn a_field_may_leave_a_oneof_but_a_renamed_oneof_may_not_lose_one() {
    let message = |body: &str| schema(Protobuf, &format!("syntax='proto3'; message M {{ {body} }}"));
    let reads_old = |body| message(body).reads(&message("oneof g { int32 a = 1; int32 b = 2; }"), false).unwrap();
    assert!(reads_old("oneof h { int32 a = 1; }").is_err());
    assert!(reads_old("oneof g { int32 a = 1; } int32 b = 2;").is_ok());
    assert!(reads_old("oneof g { int32 a = 1; } oneof h { int32 b = 2; }").is_ok());
}

#[test]
fn an_imported_message_may_move_to_another_package() {
    let file = |package: &str, kind: &str| {
        let import = format!("syntax='proto3'; package {package}; message Zip {{ {kind} code = 1; }}");
        let text = format!("syntax='proto3'; import 'zip'; message M {{ {package}.Zip zip = 1; }}");
        compile(Protobuf, &text, &[["zip", &import]]).unwrap()
    };
    assert!(file("v2", "int64").reads(&file("v1", "int32"), false).unwrap().is_ok());
    assert!(file("v2", "string").reads(&file("v1", "int32"), false).unwrap().is_err());
}

#[test]
fn two_extensions_cannot_have_one_number() {
    let text = "syntax='proto3'; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions { double weight = 5001; repeated int32 marks = 5001; }
        message M { int32 a = 1 [(marks) = 1, (marks) = 2]; }";
    assert!(compile(Protobuf, text, &[]).unwrap_err().to_string().contains("another extension"));
}

#[test]
fn the_nesting_of_an_any_is_bounded_also_if_its_type_and_its_content_come_apart() {
    let field = |number, content: Vec<u8>| {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(number, &content, &mut bytes);
        bytes
    };
    let wrap = |inner, _| [field(1, field(1, b"x/E".to_vec())), field(1, field(2, inner))].concat();
    let value = (0..3000).fold(Vec::new(), wrap);
    let text = "syntax='proto3'; import 'google/protobuf/any.proto'; message E { google.protobuf.Any data = 1; }";
    bounded(move || assert_eq!(decode(&schema(Protobuf, text), &value), Err(crate::Mismatch::too_deep())));
}
