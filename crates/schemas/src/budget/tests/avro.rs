//! The steps of Avro schemas.

use liftbridge_types::SchemaType::Avro;

use crate::testing::{JSON, Table, compile, encode, joined, list, schema};

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

#[test]
fn each_copy_of_a_namespace_is_paid() {
    let text =
        format!("{{'type':'fixed','size':1,'name':'{}.F','aliases':{}}}", "n".repeat(1000), list(110_000, "'a'"));
    Table::default().verdict("aliases", compile(Avro, &text, &[["other", &text]]), "steps");
}

#[test]
fn each_branch_that_reads_a_long_text_pays_for_it() {
    let branches =
        joined(1000, ",", |it| record(&format!("R{it}"), "{'name':'a','type':'string'},{'name':'b','type':'int'}"));
    let row = format!("{{'a':'{}'}}", "a".repeat(500_000));
    Table::default().verdict("union", encode(&schema(Avro, &format!("[{branches}]")), &row, JSON), "50000000 steps");
}

#[test]
fn many_records_around_one_byte_are_costly() {
    let wrap = |inner, level| record(&format!("R{level}"), &format!("{{'name':'a','type':{inner}}}"));
    let is_costly = |depth| schema(Avro, &(0..depth).fold("'int'".to_owned(), wrap)).is_costly;
    assert_eq!([10, 30].map(is_costly), [false, true]);
}

#[test]
fn defaults_and_unions_that_double_are_costly_to_encode() {
    let is_costly = |fields: &str| schema(Avro, &record("R", fields)).is_costly_to_encode;
    assert!(is_costly("{'name':'a','type':{'type':'array','items':'R'},'default':[{},{}]}"));
    assert!(is_costly("{'name':'a','type':['R',{'type':'map','values':'R'}]}"));
    assert!(!is_costly(&joined(500, ",", |it| format!("{{'name':'a{it}','type':['null','R'],'default':null}}"))));
}
