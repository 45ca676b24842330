//! The steps of JSON Schemas.

use liftbridge_types::SchemaType::Json;

use crate::testing::{CSV, FITS, Table, bounded, check, compile, encode, joined, list, nested, quoted, schema};

#[test]
fn a_pattern_is_paid_before_it_is_compiled() {
    let mut table = Table::default();
    for (pattern, wanted) in [
        (r"\\p{L}".repeat(80_000), "steps to compile"),
        (format!("(?i:{})", r"[ -\\u{10ffff}]".repeat(600)), "steps to compile"),
        (r"\\cA".repeat(5000), "steps to compile"),
        ("(a?)".repeat(5000), "steps to compile"),
        (r"^(?i:[\\p{L} ]+[a-z])$".to_owned(), FITS),
        (joined(3000, "|", |it| format!("code{it}")), FITS),
    ] {
        table.verdict(&pattern, compile(Json, &format!("{{'pattern':'{pattern}'}}"), &[]), wanted);
    }
}

#[test]
fn each_copy_of_a_long_location_is_paid() {
    let text = format!("{{'properties':{{'{}':{{'allOf':{}}}}}}}", "a".repeat(100_000), list(5000, "{}"));
    Table::default().verdict("long", compile(Json, &text, &[]), "steps");
}

#[test]
fn each_way_through_other_documents_is_paid() {
    bounded(|| {
        let note = "x".repeat(8000);
        let diamonds = |levels: usize| {
            let next = |level: usize| {
                format!("'properties':{{'a':{{'$ref':'{}'}},'b':{{'$ref':'{}'}}}}", 2 * level, 2 * level + 1)
            };
            let content = |it: usize| if it / 2 + 1 == levels { "'type':'null'".to_owned() } else { next(it / 2 + 1) };
            let all = joined(2 * levels, ",", |it| format!("'{it}':{{'$id':'{it}','note':'{note}',{}}}", content(it)));
            compile(Json, &format!("{{'$id':'https://s.example/root','definitions':{{{all}}},{}}}", next(0)), &[])
        };
        let mut table = Table::default();
        table.verdict(5, diamonds(5), FITS);
        table.verdict(16, diamonds(16), "steps to compile");
    });
}

#[test]
fn each_copy_within_an_error_is_paid() {
    let wrong = format!("{{'type':5,'examples':{}}}", list(4000, "{'a':1}"));
    Table::default().verdict("deep", compile(Json, &nested("{'items':", &wrong, "}", 90), &[]), "steps to compile");
}

#[test]
fn each_subschema_with_a_draft_of_its_own_is_paid() {
    let drafts = list(7000, "{'$schema':'http://json-schema.org/draft-06/schema'}");
    Table::default().verdict("drafts", compile(Json, &format!("{{'allOf':{drafts}}}"), &[]), "steps to compile");
}

#[test]
fn each_table_of_a_large_definition_is_paid() {
    let names = joined(8000, ",", |it| format!("'{it}':{{}}"));
    let values = joined(20_000, ",", |it| it.to_string());
    let large = format!("{{'properties':{{{names},'kind':{{'enum':[{values}]}}}}}}");
    let mut table = Table::default();
    for user in ["{'allOf':[@,{}]}", "{'oneOf':[@,@,@]}"] {
        let users = list(60, &user.replace('@', "{'$ref':'#/definitions/a'}"));
        table.verdict(user, compile(Json, &format!("{{'definitions':{{'a':{large}}},'items':{users}}}"), &[]), "steps");
    }
}

#[test]
fn a_check_ends_at_its_limit_and_the_next_one_begins_anew() {
    let mut table = Table::default();
    let long = "a".repeat(4000);
    for (items, item, count) in [
        (format!("'enum':[{},[1]]", joined(100, ",", |it| format!("['{long}{it}']"))), "[1]".to_owned(), 5000),
        (format!("'allOf':{}", list(5000, "{'minLength':1}")), format!("'{long}'"), 100),
        ("'pattern':'a|b[ab]{2000}c'".to_owned(), format!("'{long}'"), 30),
        ("'patternProperties':{'a|b[ab]{2000}c':{'type':'null'}}".to_owned(), format!("{{'{long}':null}}"), 30),
        (format!("'allOf':{}", list(1000, "{'multipleOf':2}")), "4".to_owned(), 2500),
        ("'pattern':'a(?=.*)'".to_owned(), format!("'{long}'"), 3000),
    ] {
        let costly = schema(Json, &format!("{{'items':{{{items}}}}}"));
        table.verdict(&items, check(&costly, quoted(&list(count, &item)).as_bytes()), "50000000 steps");
        table.verdict(&items, check(&costly, quoted(&list(2, &item)).as_bytes()), FITS);
    }
}

#[test]
fn usual_look_arounds_take_many_strings_and_name_their_faults() {
    let words = schema(Json, r"{'items':{'pattern':'^(?!x-)(?=.*\\d)([a-z0-9]+\\.?)+$'}}");
    let mut table = Table::default();
    table.verdict("many", check(&words, quoted(&list(20_000, "'some.name1'")).as_bytes()), FITS);
    table.verdict("wrong", check(&words, br#"["a1","x-1"]"#), "field `1`: the value does not match");
}

#[test]
fn a_schema_is_costly_if_one_item_can_take_many_steps() {
    let is_costly = |members: &str| schema(Json, &format!("{{{members}}}")).is_costly;
    assert!(is_costly(&format!("'enum':[{}]", joined(500, ",", |it| format!("[{it}]")))));
    assert!(is_costly(&format!("'allOf':{}", list(20, &format!("{{'items':{{'allOf':{}}}}}", list(20, "{}"))))));
    assert!(is_costly("'allOf':[{'items':{'$ref':'#'}},{'items':{'$ref':'#'}}]"));
    assert!(is_costly("'pattern':'a[ab]{500}c'"));
    assert!(!is_costly(&format!("'enum':[{}]", joined(500, ",", |it| format!("'{it}'")))));
    assert!(!is_costly(&format!("'properties':{{{}}}", joined(5000, ",", |it| format!("'{it}':{{'type':'string'}}")))));
    assert!(!is_costly("'properties':{'left':{'$ref':'#'},'rest':{'items':{'$ref':'#'},'uniqueItems':true}}"));
    assert!(!is_costly("'pattern':'^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$'"));
    assert!(!is_costly("'pattern':'^[a-z][a-z0-9]{0,254}$'"));
}

#[test]
fn the_search_for_a_fault_does_not_gather_each_missing_name_of_each_item() {
    let names = joined(2000, ",", |it| format!("'{it}'"));
    let strict = schema(Json, &format!("{{'anyOf':[{{'items':{{'required':[{names}]}}}},false]}}"));
    Table::default().verdict("many", check(&strict, list(200, "{}").as_bytes()), "it does not fit");
}

#[test]
fn the_items_of_a_long_text_are_counted_before_it_is_parsed() {
    let unfinished = format!("[{}", "1,".repeat(1_100_000));
    Table::default().verdict("long", check(&schema(Json, "{}"), unfinished.as_bytes()), "1000000 items");
}

#[test]
fn each_copy_of_a_default_is_paid() {
    let text = format!("{{'properties':{{'a':{{'type':'array','default':{}}}}}}}", list(1000, "{'b':1}"));
    let row = format!("{{{}}}", joined(100, ",", |_| "'a':null".to_owned()));
    Table::default().verdict("copies", encode(&schema(Json, &text), &row, CSV), "50000000 steps");
}

#[test]
fn a_comparison_pays_for_the_values_that_it_reads() {
    let reader = schema(Json, &format!("{{'anyOf':{}}}", list(2000, "{'const':'a'}")));
    let writer = schema(Json, &format!("{{'enum':[{}]}}", joined(2000, ",", |it| format!("'{it}'"))));
    Table::default().verdict("wide", reader.reads(&writer, false), "1000000 steps");
}

#[test]
fn a_repetition_that_reads_nothing_is_paid() {
    bounded(|| {
        let costly = schema(Json, "{'pattern':'(?:(?:(?=a)(?=a)){1000000}){1000000}a'}");
        Table::default().verdict("look-ahead", check(&costly, br#""a""#), "steps");
    });
}

#[test]
fn usual_patterns_take_long_strings() {
    let mut table = Table::default();
    let address = format!("'https://{}'", "a".repeat(700));
    for (pattern, count) in [(r"^(?:(?!<\\s*script).)*$", 10), ("^https?://[!-~]{1,2048}$", 1000)] {
        let usual = schema(Json, &format!("{{'items':{{'pattern':'{pattern}'}}}}"));
        table.verdict(pattern, check(&usual, quoted(&list(count, &address)).as_bytes()), FITS);
    }
}
