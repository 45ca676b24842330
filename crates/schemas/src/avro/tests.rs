//! Avro's fixed form, compatibility, checks, rows and limits.

use std::sync::LazyLock;

use liftbridge_types::SchemaType::Avro;
use proptest::prelude::*;

use crate::testing::{
    CSV, FITS, JSON, Table, bounded, check, compile, damaged, damaged_text, decode, encode, forms, joined, nested,
    quoted, round_trip, schema, try_schema,
};
use crate::{RowRules, Schema};

const ALL: &str = "{'type':'record','name':'All','namespace':'shop','fields':[
    {'name':'a','type':'boolean'},{'name':'b','type':['null','int','long','string','bytes'],'default':null},
    {'name':'c','type':{'type':'array','items':{'type':'enum','name':'E','symbols':['X','Y']}}},
    {'name':'d','type':{'type':'map','values':'double'}},{'name':'e','type':{'type':'fixed','name':'F','size':2}},
    {'name':'f','type':{'type':'long','logicalType':'timestamp-micros'}},{'name':'g','type':'float'},
    {'name':'h','type':{'type':'bytes','logicalType':'decimal','precision':20,'scale':2}},
    {'name':'i','type':{'type':'int','logicalType':'date'}},{'name':'next','type':['null','All']}]}";
const ROW: &str = "{'a':true,'b':{'long':5},'c':['Y','X'],'d':{'k':1.5},'e':'AQI=','f':'2026-12-24T10:00:00Z',\
    'g':0.1,'h':-12.50,'i':'1969-12-31','next':null}";
static COMPILED: LazyLock<Schema> = LazyLock::new(|| schema(Avro, ALL));

fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

fn field(of: &str) -> String {
    record(&format!("{{'name':'a','type':{of}}}"))
}

fn enumeration(rest: &str) -> String {
    format!("{{'type':'enum','name':'E','symbols':{rest}}}")
}

#[test]
fn spellings_of_one_schema_have_one_form() {
    for (text, fixed) in [
        ("{ 'type': 'string' }", "'string'"),
        ("{'items':{'type':'int'},'type':'array'}", "{'type':'array','items':'int'}"),
        ("{'z':1,'avro.java.string':'String','type':'string'}", "{'type':'string','avro.java.string':'String','z':1}"),
        ("{'type':'int','x':{'b':1,'a':2}}", "{'type':'int','x':{'a':2,'b':1}}"),
        ("{'size':1,'name':'n.F','type':'fixed'}", "{'type':'fixed','name':'F','namespace':'n','size':1}"),
        (
            "{'fields':[{'default':null,'type':['null','n.R'],'name':'a'}],'doc':'d','name':'n.R','type':'record'}",
            "{'type':'record','name':'R','namespace':'n','doc':'d','fields':[{'name':'a','type':['null','R'],\
             'default':null}]}",
        ),
    ] {
        assert_eq!(forms(Avro, text).stored, quoted(fixed));
        assert_eq!(forms(Avro, fixed).canonical, quoted(fixed));
    }
}

#[test]
fn notes_defaults_aliases_and_unknown_attributes_make_another_schema() {
    for more in ["'doc':'d'", "'default':1", "'aliases':['b']", "'connect.name':'x'"] {
        assert_ne!(forms(Avro, &field(&format!("'int',{more}"))).normalized, forms(Avro, &field("'int'")).normalized);
    }
}

#[test]
fn the_fixed_form_keeps_the_meaning_of_each_name() {
    for fields in [
        "{'name':'a','type':{'type':'fixed','name':'int','size':3}},{'name':'b','type':'n.int'}",
        "{'name':'a','type':{'type':'fixed','name':'F','size':1}},
         {'name':'b','type':{'type':'fixed','name':'F','namespace':'','size':2}},{'name':'c','type':'.F'}",
    ] {
        let text = format!("{{'type':'record','name':'n.R','fields':[{fields}]}}");
        let stored = forms(Avro, &text).stored;
        assert_eq!(schema(Avro, &stored).reads(&schema(Avro, &text), false), Ok(Ok(())), "{stored}");
    }
}

#[test]
fn an_invalid_schema_is_refused_with_its_reason() {
    let mut table = Table::default();
    for (text, wanted) in [
        ("{", "not JSON"),
        ("7", "a type is"),
        (&field("'Gone'"), "field `a`: `Gone` is no type"),
        ("['int','int']", "another `int`"),
        ("[['int']]", "another `union`"),
        ("{'type':'array'}", "`items` is missing"),
        ("{'type':'fixed','name':'1x','size':1}", "`1x` is no name"),
        ("{'type':'fixed','name':'F','size':-1}", "`size` must be"),
        (&field(&record("")), "`R` is defined twice"),
        (&record("{'name':'a','type':'int'},{'name':'a','type':'int'}"), "`a` is there twice"),
        (&enumeration("['A'],'default':'B'"), "one of the symbols"),
    ] {
        table.verdict(text, compile(Avro, text, &[]), wanted);
    }
}

#[test]
fn a_type_of_a_reference_is_used_and_compared() {
    let with = |symbols| compile(Avro, &field("'E'"), &[["E", &enumeration(symbols)]]).unwrap();
    assert_eq!(encode(&with("['A','B']"), "{'a':'B'}", JSON), Ok(vec![2]));
    assert!(with("['A']").reads(&with("['A','B']"), false).unwrap().is_err());
}

#[test]
fn compatibility_follows_the_rules_of_resolution() {
    let mut table = Table::default();
    let int = field("'int'");
    let none = record("");
    let list = |of| record(&format!("{{'name':'next','type':['null','R']}},{{'name':'a','type':'{of}'}}"));
    let customer = |inner: &str| record(&format!("{{'name':'customer','type':{}}}", inner.replace("'R'", "'C'")));
    let cases: [(&str, &str, &str); _] = [
        (&field("'int','default':1"), &none, FITS),
        (&none, &int, FITS),
        (&customer(&int), &customer(&none), "field `customer.a` has no default"),
        (&record("{'name':'b','type':'int','aliases':['a']}"), &int, FITS),
        ("{'type':'record','name':'S','aliases':['R'],'fields':[]}", &none, FITS),
        ("{'type':'record','name':'S','fields':[]}", &none, "`S` cannot read `R`"),
        ("{'type':'record','name':'n.R','fields':[]}", &none, FITS),
        (&enumeration("['B','A']"), &enumeration("['A']"), FITS),
        (&enumeration("['A'],'default':'A'"), &enumeration("['A','B']"), FITS),
        (&enumeration("['A']"), &enumeration("['A','B']"), "lacks `B`"),
        ("['null','long']", "'int'", FITS),
        ("'long'", "['int','long']", FITS),
        ("['null','int']", "['int','string']", "no branch for `string`"),
        ("'int'", "['null','int']", "cannot read `null`"),
        ("{'type':'array','items':'long'}", "{'type':'array','items':'int'}", FITS),
        ("{'type':'map','values':'int'}", "{'type':'map','values':'long'}", "`int` cannot read `long`"),
        ("{'type':'map','values':'int'}", "{'type':'array','items':'int'}", "`map` cannot read `array`"),
        ("{'type':'fixed','name':'F','size':1}", "{'type':'fixed','name':'F','size':2}", "from 2 bytes"),
        (&list("long"), &list("int"), FITS),
        (&list("int"), &list("long"), "field `a`"),
    ];
    for (reader, writer, wanted) in cases {
        table.verdict((reader, writer), schema(Avro, reader).reads(&schema(Avro, writer), false).unwrap(), wanted);
    }
}

#[test]
fn a_primitive_type_reads_only_narrower_numbers_and_its_like() {
    let names = ["int", "long", "float", "double", "string", "bytes", "boolean", "null"];
    let all = names.map(|name| schema(Avro, &format!("'{name}'")));
    for (reader, writer) in (0..8).flat_map(|reader| (0..8).map(move |writer| (reader, writer))) {
        let wanted = reader == writer || matches!((reader, writer), (4, 5) | (5, 4)) || (writer..4).contains(&reader);
        assert_eq!(all[reader].reads(&all[writer], false).unwrap().is_ok(), wanted, "{reader} {writer}");
    }
}

#[test]
fn a_check_names_the_field_that_is_damaged() {
    let mut table = Table::default();
    let ints = "{'type':'array','items':'int'}";
    let cases: [(&str, &[u8], &str); _] = [
        ("'string'", b"\x06foo", FITS),
        ("'string'", b"\x06fo", "field `a`: the bytes end too early"),
        ("'string'", b"\x02\xff", "field `a`: the text is not UTF-8"),
        ("'bytes'", b"\x01", "field `a`: a length is negative"),
        ("'int'", b"\x02\x00", "1 bytes are left"),
        ("'int'", b"\xff\xff\xff\xff\x0f", FITS),
        ("'int'", b"\x80\x80\x80\x80\x10", "field `a`: expected an int"),
        ("'long'", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", FITS),
        ("'long'", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", "more than 64 bits"),
        ("'boolean'", b"\x02", "field `a`: expected a boolean"),
        ("'double'", b"1234", "end too early"),
        ("['null','int']", b"\x04", "no such branch"),
        (&enumeration("['A']"), b"\x01", "no such symbol"),
        (ints, b"\x04\x06\x36\x00", FITS),
        (ints, b"\x03\x04\x06\x36\x02\x02\x00", FITS),
        (ints, b"\x03\x06\x06\x36\x00", "another size"),
        (ints, b"\x04\x06", "field `a.1`"),
    ];
    for (of, value, wanted) in cases {
        table.verdict((of, value), check(&schema(Avro, &field(of)), value), wanted);
    }
}

#[test]
fn a_row_has_the_bytes_of_the_specification() {
    let example = schema(Avro, &record("{'name':'a','type':'long'},{'name':'b','type':'string'}"));
    assert_eq!(encode(&example, "{'b':'foo','a':27}", JSON).unwrap(), b"\x36\x06foo");
    let decimal = schema(Avro, "{'type':'fixed','name':'D','size':3,'logicalType':'decimal','precision':5,'scale':2}");
    assert_eq!(encode(&decimal, "-1.29", JSON).unwrap(), [0xff, 0xff, 0x7f]);
    assert_eq!(round_trip(&COMPILED, ROW, JSON).unwrap(), ROW);
}

#[test]
fn a_field_keeps_its_value_or_is_refused() {
    let logical = |of, name| format!("{{'type':'{of}','logicalType':'{name}','precision':4,'scale':2}}");
    let decimal = logical("bytes", "decimal");
    let instant = logical("long", "timestamp-millis");
    let mut table = Table::default();
    let comma = RowRules { decimal_sign: Some(b','), ..CSV };
    for (of, rules, given, wanted) in [
        ("'long'", JSON, "9007199254740993", "9007199254740993"),
        ("'int'", JSON, "1.5", "!field `a`: expected a whole number"),
        ("'int'", JSON, "2147483648", "!range"),
        ("'int'", JSON, "'7'", "!expected a number, found a string"),
        ("'string'", JSON, "42", "!field `a`: expected a string, found a number"),
        ("'string'", JSON, r"'\u00e9\n'", r"'é\n'"),
        ("'double'", JSON, "'NaN'", "'NaN'"),
        ("'bytes'", JSON, "'_w'", "'/w=='"),
        ("'bytes'", JSON, "'*'", "!base64"),
        ("{'type':'fixed','name':'F','size':2}", JSON, "'AA=='", "!expected 2 bytes"),
        ("['null','string']", JSON, "{'string':'x'}", "'x'"),
        ("['int','long']", JSON, "3000000000", "{'long':3000000000}"),
        ("['null','int','boolean']", JSON, "'x'", "!null or int or boolean"),
        (&decimal, JSON, "1.5", "1.50"),
        (&decimal, JSON, "0", "0.00"),
        (&decimal, JSON, "1.505", "!2 digits after the point"),
        (&decimal, JSON, "100", "!more than 4 digits"),
        (&instant, JSON, "'1970-01-01T01:00:00.5+01:00'", "'1970-01-01T00:00:00.500Z'"),
        (&instant, JSON, "-1", "'1969-12-31T23:59:59.999Z'"),
        (&instant, JSON, "9223372036854775807", "9223372036854775807"),
        (&instant, JSON, "'1970-01-01T00:00:00.0001Z'", "!more digits"),
        (&logical("int", "time-millis"), JSON, "'10:00:00.25'", "'10:00:00.250'"),
        (&logical("long", "local-timestamp-micros"), CSV, "'2026-12-24 10:00:00'", "'2026-12-24T10:00:00'"),
        (&logical("int", "date"), CSV, "'1'", "'1970-01-02'"),
        ("'string'", CSV, "'42'", "'42'"),
        ("'int'", CSV, "'007'", "7"),
        ("'boolean'", CSV, "'TRUE'", "true"),
        ("'double'", comma, "'1,5'", "1.5"),
        ("'double'", comma, "'1.500'", "!decimal sign"),
        ("['int','null'],'default':3", CSV, "null", "null"),
        ("'int','default':3", CSV, "null", "3"),
        ("'bytes','default':'\\u00ff'", CSV, "null", "'/w=='"),
        ("'int'", CSV, "null", "!field `a`: it is empty"),
        ("['null','string']", CSV, "''", "''"),
        ("{'type':'array','items':'int'}", CSV, "'[1, 2]'", "[1,2]"),
    ] {
        let found = round_trip(&schema(Avro, &field(of)), &format!("{{'a':{given}}}"), rules);
        table.text((of, given), found.map(|row| row["{'a':".len()..row.len() - 1].to_owned()), wanted);
    }
}

#[test]
fn columns_find_their_fields() {
    let inner = "{'type':'record','name':'I','fields':[{'name':'b','type':'int'},{'name':'c','type':['null','int']}]}";
    let mut table = Table::default();
    let schema = schema(Avro, &field(&format!("['null',{inner}]")));
    for (row, rules, wanted) in [
        ("{'a.c':'2','a.b':'1'}", CSV, "{'a':{'b':1,'c':2}}"),
        ("{'a.b':null,'a.c':null}", CSV, "{'a':null}"),
        ("{'a.b':'x'}", CSV, "!field `a.b`"),
        ("{'a':{}}", JSON, "!field `a.b`: it is missing"),
        ("{'x':1}", JSON, "!field `x`: the schema has no such field"),
        ("{'x':1}", RowRules { drops_extra: true, ..JSON }, "{'a':null}"),
        ("{'a':null,'a':null}", JSON, "!given twice"),
        ("{'a':null} 1", JSON, "!not JSON"),
    ] {
        table.text(row, round_trip(&schema, row, rules), wanted);
    }
}

#[test]
fn nesting_is_bounded() {
    bounded(|| {
        let mut table = Table::default();
        for (depth, wanted) in [(99, FITS), (101, "100 deep"), (10_000, "recursion limit")] {
            table.verdict(depth, compile(Avro, &nested("{'type':'array','items':", "'int'", "}", depth), &[]), wanted);
        }
        let list = schema(Avro, &field("['null','R']"));
        for (depth, wanted) in [(99, FITS), (101, "100 deep"), (10_000, "100 deep")] {
            table.verdict(depth, decode(&list, &[vec![2; depth], vec![0]].concat()), wanted);
            table.verdict(depth, encode(&list, &nested("{'a':", "null", "}", depth), JSON), wanted);
            table.verdict(depth, encode(&list, &format!("{{'{}':null}}", nested("a.", "a", "", depth)), CSV), wanted);
        }
        let endless = schema(Avro, &field("'R','default':{}"));
        table.verdict("endless", check(&endless, b""), "100 deep");
        table.verdict("endless", encode(&endless, "{}", JSON), "100 deep");
    });
}

/// Records that each have `width` fields of the one before. The last one comes first in a comparison.
fn chain(count: usize, width: usize) -> [Schema; 2] {
    let link = |at: usize| {
        let field = |name| format!("{{'name':'f{name}','type':'T{at}'}}");
        format!("{{'type':'record','name':'T{}','fields':[{}]}}", at + 1, joined(width, ",", field))
    };
    let types = format!("[{{'type':'record','name':'T0','fields':[]}},{}]", joined(count, ",", link));
    [(); 2].map(|()| compile(Avro, &format!("'T{count}'"), &[["types", &types]]).unwrap())
}

#[test]
fn work_is_bounded() {
    bounded(|| {
        let mut table = Table::default();
        let nulls = schema(Avro, "{'type':'array','items':'null'}");
        table.verdict("nulls", check(&nulls, b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f\x00"), "1000000 items");
        let [doubling, again] = chain(60, 2);
        assert_eq!(doubling.reads(&again, false), Ok(Ok(())));
        table.verdict("doubling", check(&doubling, b""), "1000000 items");
        let [long, again] = chain(2000, 1);
        table.verdict("long", long.reads(&again, false), "too complex");
        let wide = format!("{{'type':'array','items':{}}}", enumeration(&format!("['{}']", "A".repeat(100_000))));
        table.verdict("wide", decode(&schema(Avro, &wide), &[&[0x90, 0x03][..], &[0; 201]].concat()), "its JSON has");
    });
}

proptest! {
    #[test]
    fn what_is_decoded_can_be_published_again(value in damaged(encode(&COMPILED, ROW, JSON).unwrap())) {
        let Ok(json) = decode(&COMPILED, &value) else { return Ok(()) };
        prop_assert_eq!(check(&COMPILED, &value), Ok(()));
        let mut again = Vec::new();
        COMPILED.encode(crate::RecordType::default(), &json, JSON, &mut again).unwrap();
        prop_assert_eq!(decode(&COMPILED, &again), Ok(json));
    }

    #[test]
    fn no_input_panics(value: Vec<u8>, row in damaged_text(ROW), text in damaged_text(ALL)) {
        drop(decode(&COMPILED, &value));
        for value in [JSON, CSV].into_iter().flat_map(|rules| encode(&COMPILED, &row, rules)) {
            prop_assert_eq!(check(&COMPILED, &value), Ok(()));
        }
        try_schema(Avro, &quoted(&text));
    }
}

#[test]
fn comments_are_left_out_and_a_type_may_be_used_before_its_definition() {
    let record = |a: &str, b: &str| {
        format!(
            "{{'type':'record','name':'n.R','doc':'a//b','fields':[{{'name':'a','type':{a}}},{{'name':'b','type':{b}}}]}}"
        )
    };
    let fixed = "{'type':'fixed','name':'F','size':1}";
    let early = format!("/* It's free. */ {} // The end.", record("'F'", fixed));
    assert_eq!(forms(Avro, &early).stored, forms(Avro, &record(fixed, "'F'")).stored);
}

#[test]
fn a_union_takes_the_branch_that_keeps_most_of_a_value() {
    let numbers = schema(Avro, "['float','double']");
    let events = schema(
        Avro,
        "[{'type':'record','name':'Made','fields':[{'name':'id','type':'int'}]},
        {'type':'record','name':'Paid','fields':[{'name':'id','type':'int'},{'name':'cents','type':'int'}]},
        {'type':'record','name':'Sent','fields':[{'name':'id','type':'int'},{'name':'zip','type':'int'}]}]",
    );
    let mut table = Table::default();
    for (schema, row, wanted) in [
        (&numbers, "0.1", "0.1"),
        (&numbers, "1234567.89", "{'double':1234567.89}"),
        (&numbers, "0.123456789012", "{'double':0.123456789012}"),
        (&events, "{'id':1,'cents':5,'other':0}", "{'Paid':{'id':1,'cents':5}}"),
        (&events, "{'Made':{'id':1,'cents':5}}", "{'Made':{'id':1}}"),
        (&events, "{'id':1,'cents':5,'zip':8}", "!several branches"),
    ] {
        table.text(row, round_trip(schema, row, RowRules { drops_extra: true, ..JSON }), wanted);
    }
}

#[test]
fn a_year_has_four_digits() {
    let date = schema(Avro, "{'type':'int','logicalType':'date'}");
    let local = schema(Avro, "{'type':'long','logicalType':'local-timestamp-millis'}");
    assert!(encode(&date, "'24-12-26'", CSV).is_err());
    assert!(encode(&local, "'24-12-26 10:00:00'", CSV).is_err());
    assert_eq!(round_trip(&date, "'0024-12-26'", CSV).unwrap(), "'0024-12-26'");
}
