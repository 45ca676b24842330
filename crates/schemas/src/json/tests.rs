//! JSON Schema's forms, compatibility, checks, rows and limits.

use std::net::TcpListener;
use std::sync::LazyLock;

use liftbridge_types::SchemaType::Json;
use proptest::prelude::*;
use proptest::sample::select;

use super::JsonSchema;
use crate::budget::Budget;
use crate::testing::{
    CSV, FITS, JSON, Table, bounded, check, compile, damaged_text, decode, encode, forms, joined, nested, quoted,
    round_trip, schema, try_schema,
};
use crate::{RowRules, Schema};

const ORDER: &str = "{'type':'object','additionalProperties':false,'required':['id'],'properties':{
    'id':{'type':'integer','minimum':1},'note':{'type':'string','format':'email','pattern':'^(?!x)'},
    'paid':{'type':'boolean','default':false},'price':{'anyOf':[{'type':'null'},{'type':'number'}]},
    'address':{'$ref':'#/definitions/A'},'a.b':{'type':'integer'},'tags':{'type':'array','items':{'enum':['t']}}},
    'definitions':{'A':{'type':'object','properties':{'zip':{'type':'string'},'next':{'$ref':'#/definitions/A'}}}}}";
const ROW: &str = "{'id':1,'note':'n','price':1.10,'address':{'zip':'007','next':{}},'tags':['t']}";
const LATEST_DRAFT: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";
static COMPILED: LazyLock<Schema> = LazyLock::new(|| schema(Json, ORDER));

#[test]
fn blanks_never_count_and_the_order_of_keys_only_without_normalizing() {
    let texts =
        ["{'type':'string','title':'a b'}", "{ 'type': 'string',\n'title': 'a b' }", "{'title':'a b','type':'string'}"];
    let [one, spaced, turned] = texts.map(|text| forms(Json, text));
    assert_eq!((&spaced.canonical, &spaced.stored), (&one.canonical, &quoted(texts[1])));
    assert_ne!(turned.canonical, one.canonical);
    assert_eq!(turned.normalized, one.normalized);
    assert_ne!(forms(Json, "{'type':'string','title':'ab'}").normalized, one.normalized);
}

#[test]
fn a_wider_schema_reads_a_narrower_one_and_not_the_reverse() {
    let mut table = Table::default();
    let closed = "'additionalProperties':false";
    let list = |of| format!("'properties':{{'next':{{'$ref':'#'}},'v':{{'type':'{of}'}}}}");
    for (wider, narrower, named) in [
        ("'maxLength':9", "'maxLength':5", "`maxLength`"),
        ("", "'minItems':1", "`minItems`"),
        ("'maximum':5", "'exclusiveMaximum':5", "`exclusiveMaximum`"),
        ("'minimum':-2", "'minimum':-1", "`minimum`"),
        ("'multipleOf':2", "'multipleOf':4", "`multipleOf`"),
        ("", "'uniqueItems':true", "`uniqueItems`"),
        ("'type':'number'", "'type':'integer'", "the type `number`"),
        ("'type':['string','null']", "'type':'string'", "the type `null`"),
        ("'enum':[1,2]", "'const':1", "`const`"),
        ("'enum':['a','b']", "'enum':['b']", "`enum`"),
        ("'required':['a']", "'required':['a','b']", "field `b`: it is required now"),
        (&format!("{closed},'properties':{{'a':{{'type':'string'}}}}"), closed, "field `a`: it is not allowed"),
        ("", "'properties':{'a':{'type':'string'}}", "field `a`: it is added to an open object"),
        ("", closed, "`additionalProperties`"),
        ("'items':{'type':'number'}", "'items':{'type':'integer'}", "`number`"),
        ("'items':[{}]", "'items':[{}],'additionalItems':false", "not allowed"),
        ("'oneOf':[{'type':'null'},{'type':'string'}]", "'oneOf':[{'type':'string'}]", "`null`"),
        ("'allOf':[{'minimum':1}]", "'allOf':[{'minimum':1},{'maximum':2}]", "`maximum`"),
        ("'$ref':'#/$defs/a','$defs':{'a':{'type':'number'}}", "'type':'integer'", "`number`"),
        (&list("number"), &list("integer"), "`number`"),
        ("", "'pattern':'a'", "`pattern`"),
        ("'allOf':[{'items':{}}]", "'allOf':[{'items':{}},{'items':{'type':'null'}}]", "not allowed"),
        ("'properties':{'a':{}}", "'properties':{'a':{}},'allOf':[{'properties':{'a':{'const':1}}}]", "`const`"),
    ] {
        let [wide, narrow] = [wider, narrower].map(|members| schema(Json, &format!("{{{members}}}")));
        table.verdict(wider, wide.reads(&narrow, false).unwrap(), FITS);
        table.verdict(narrower, narrow.reads(&wide, false).unwrap(), named);
        table.verdict((narrower, "itself"), narrow.reads(&narrow, false).unwrap(), FITS);
    }
}

#[test]
fn defaults_policies_and_keywords_that_are_not_compared() {
    let mut table = Table::default();
    let added = "{'properties':{'a':{'type':'string'}}}";
    let negated = |of| format!("{{'not':{{'$ref':'#/$defs/a'}},'$defs':{{'a':{{'type':'{of}'}}}}}}");
    let patterned = "'additionalProperties':false,'patternProperties':{'^a':{'type':'integer'}}";
    for (reader, writer, is_lenient, wanted) in [
        ("{'required':['a'],'properties':{'a':{'default':1}}}", "{}", false, FITS),
        ("{'title':'new','x-note':1}", "{'title':'old'}", false, FITS),
        (added, "{}", false, "`additionalProperties: false` from the first version on, or the policy `LENIENT`"),
        (added, "{}", true, FITS),
        (added, "{'properties':{'a':{'type':'null'}}}", true, "field `a`"),
        (added, &format!("{{{patterned}}}"), false, "field `a`"),
        ("{'properties':{'b':{'type':'string'}}}", &format!("{{{patterned}}}"), false, FITS),
        ("{'not':{'const':1}}", "{'not':{'const':2}}", false, "`not`"),
        (&negated("number"), &negated("integer"), false, "`not`"),
        (&negated("number"), &negated("number"), false, FITS),
    ] {
        table.verdict((reader, writer), schema(Json, reader).reads(&schema(Json, writer), is_lenient).unwrap(), wanted);
    }
}

#[test]
fn a_check_names_the_field_and_never_its_value() {
    let mut table = Table::default();
    for (value, wanted) in [
        (ROW, FITS),
        ("{}", "field `id`: it is required"),
        ("{'id':'secret'}", "field `id`"),
        ("{'id':1,'address':{'next':{'zip':['secret']}}}", "field `address.next.zip`"),
        ("{'id':1,'tags':['t','secret']}", "field `tags.1`"),
        ("{'id':1,'note':'xsecret'}", "field `note`"),
        ("{'id':1,'price':'secret'}", "field `price`"),
        ("{'id':1,'x':'secret'}", "field `x`: the schema has no such field"),
        ("{'id':1} secret", "not JSON"),
    ] {
        let found = check(&COMPILED, quoted(value).as_bytes());
        assert!(!format!("{found:?}").contains("secret"), "{found:?}");
        table.verdict(value, found, wanted);
    }
}

#[test]
fn the_schema_gives_columns_their_types() {
    let mut table = Table::default();
    for (row, rules, wanted) in [
        (ROW, JSON, ROW),
        ("{'id':'7'}", JSON, "!field `id`"),
        ("{'id':1,'x':2}", RowRules { drops_extra: true, ..JSON }, "{'id':1}"),
        ("{'id':'007','note':'42','paid':'True'}", CSV, "{'id':7,'note':'42','paid':true}"),
        ("{'id':'1','note':null,'paid':null,'price':null}", CSV, "{'id':1,'paid':false,'price':null}"),
        ("{'id':'1','address.zip':'007','a.b':'2'}", CSV, "{'id':1,'a.b':2,'address':{'zip':'007'}}"),
        (
            "{'id':'1','price':'01,50','tags':'[]'}",
            RowRules { decimal_sign: Some(b','), ..CSV },
            "{'id':1,'price':1.50,'tags':[]}",
        ),
        ("{'id':'1.5'}", CSV, "!field `id`"),
        ("{'id':null}", CSV, "!field `id`: it is required"),
        ("{'id':'1','x':'2'}", CSV, "!field `x`"),
    ] {
        table.text(row, round_trip(&COMPILED, row, rules), wanted);
    }
    assert_eq!(decode(&COMPILED, b"[1,\r\n2]").unwrap(), "[1,  2]");
}

#[test]
fn a_reference_is_found_by_its_name_and_compared() {
    for (id, name) in [("", "a.json"), ("'$id':'https://example.invalid/s/own.json',", "a.json"), ("", "urn:shop:a")] {
        let own = format!("{{{id}'properties':{{'a':{{'$ref':'{name}#/$defs/a'}}}}}}");
        let with = |of| compile(Json, &own, &[[name, &format!("{{'$defs':{{'a':{{'type':'{of}'}}}}}}")]]).unwrap();
        let wide = with("number");
        let narrow = with("integer");
        assert_eq!(round_trip(&wide, "{'a':'1.5'}", CSV).unwrap(), "{'a':1.5}");
        assert!(encode(&narrow, "{'a':1.5}", JSON).is_err());
        assert_eq!(
            [wide.reads(&narrow, false), narrow.reads(&wide, false)].map(|it| it.unwrap().is_ok()),
            [true, false]
        );
    }
}

#[test]
fn a_reference_opens_no_file_and_no_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let path = std::env::temp_dir().join(format!("liftbridge-schemas-{}.json", std::process::id()));
    std::fs::write(&path, "{}").unwrap();
    let addresses = [format!("http://{}/a", listener.local_addr().unwrap()), format!("file://{}", path.display())];
    let texts = addresses.iter().flat_map(|it| ["$ref", "$schema"].map(|keyword| format!("{{'{keyword}':'{it}'}}")));
    let taken = Vec::from_iter(texts.filter(|text| compile(Json, text, &[]).is_ok()));
    std::fs::remove_file(path).unwrap();
    assert_eq!((taken, listener.accept().is_err()), (Vec::new(), true));
}

#[test]
fn a_circle_that_reads_no_part_of_the_value_is_refused() {
    bounded(|| {
        let mut table = Table::default();
        for members in [
            "'$ref':'#'",
            "'anyOf':[{'$ref':'#/$defs/a'}],'$defs':{'a':{'not':{'$ref':'#'}}}",
            "'$ref':'#a','$defs':{'a':{'$id':'#a','allOf':[{'$ref':'#a'}]}}",
        ] {
            table.verdict(members, compile(Json, &format!("{{{members}}}"), &[]), "leads back to itself");
        }
    });
}

#[test]
fn a_circle_through_a_rare_keyword_or_a_relative_address_ends() {
    bounded(|| {
        for members in [
            "'dependencies':{'a':{'$ref':'#'}}",
            &format!("{LATEST_DRAFT},'dependentSchemas':{{'a':{{'$ref':'#'}}}},'unevaluatedProperties':false"),
            &format!(
                "{LATEST_DRAFT},'$dynamicAnchor':'a','allOf':[{{'$dynamicRef':'#a'}}],'unevaluatedProperties':false"
            ),
            "'$id':'https://example.invalid/s/own.json','allOf':[{'$ref':'../s/own.json'}]",
        ] {
            drop(compile(Json, &format!("{{{members}}}"), &[]).map(|it| encode(&it, "{'a':'1'}", CSV)));
        }
    });
}

/// Definitions that each have `link`, with `@` for the one before it. The first one is a string.
fn chain(count: usize, link: &str, start: &str) -> Result<Schema, crate::InvalidSchema> {
    let named = |text: &str, at: usize| text.replace('@', &format!("{{'$ref':'#/$defs/{at:05}'}}"));
    let links = joined(count, ",", |at| format!("'{:05}':{}", at + 1, named(link, at)));
    compile(Json, &format!("{{'$defs':{{'00000':{{'type':'string'}},{links}}},{}}}", named(start, count)), &[])
}

const AS_PROPERTY: &str = "'properties':{'a':@}";

#[test]
fn a_long_chain_for_one_value_is_refused() {
    bounded(|| {
        let mut table = Table::default();
        for (count, link, wanted) in [
            (10, "{'anyOf':[@,@]}", FITS),
            (40, "{'allOf':[@,@]}", "too many"),
            (90, "@", FITS),
            (5000, "@", "too many"),
            (5000, "{'anyOf':[@]}", "too many"),
        ] {
            let used = |schema: Schema| assert!(encode(&schema, "{'a':'1'}", CSV).is_ok());
            table.verdict((count, link), chain(count, link, AS_PROPERTY).map(used), wanted);
        }
    });
}

#[test]
fn definitions_that_each_name_the_next_twice_are_checked_and_compared() {
    bounded(|| {
        let doubling = chain(60, "{'properties':{'a':@,'b':@}}", AS_PROPERTY).unwrap();
        assert_eq!(doubling.reads(&doubling, false), Ok(Ok(())));
        assert!(encode(&doubling, &nested("{'a':", "1", "}", 61), JSON).is_err());
    });
}

#[test]
fn a_long_chain_of_properties_is_too_complex_to_compare() {
    bounded(|| {
        let deep = nested("{'contains':", "@", "}", 90);
        for (count, link) in [(3000, "{'properties':{'a':@}}"), (20, &deep)] {
            let long = chain(count, link, AS_PROPERTY).unwrap();
            assert_eq!(check(&long, b"{}"), Ok(()));
            Table::default().verdict(count, long.reads(&long, false), "too complex");
        }
    });
}

#[test]
fn a_chain_of_deep_definitions_fits_the_stack() {
    bounded(|| {
        let start = format!("{LATEST_DRAFT},'unevaluatedProperties':false,'allOf':[@]");
        let closed = "{'unevaluatedProperties':false,'allOf':[{'additionalProperties':";
        for link in [nested("{'unevaluatedProperties':", "@", "}", 90), nested(closed, "@", "}]}", 3)] {
            let long = chain(20, &link, &start).unwrap();
            drop(encode(&long, &nested("{'a':", "1", "}", 99), JSON));
        }
    });
}

#[test]
fn a_deep_value_of_a_schema_with_a_chain_at_each_level_fits_the_stack() {
    bounded(|| {
        let links = joined(45, ",", |at| format!("'{at}':{{'anyOf':[{{'$ref':'#/$defs/{}'}}]}}", at + 1));
        let text = format!("{{'$ref':'#/$defs/0','$defs':{{{links},'45':{{'type':'array','items':{{'$ref':'#'}}}}}}}}");
        let mut table = Table::default();
        let chained = schema(Json, &text);
        for (depth, innermost, wanted) in [(11, "", FITS), (2, "1", "anyOf"), (10, "1", "not fit"), (99, "", "10 deep")]
        {
            table.verdict(depth, encode(&chained, &nested("[", innermost, "]", depth), CSV), wanted);
        }
    });
}

#[test]
fn a_deep_value_of_a_schema_that_doubles_at_each_level_is_validated() {
    bounded(|| {
        for word in ["allOf", "anyOf"] {
            let branch = "{'type':'array','items':{'$ref':'#'}}";
            let doubling = schema(Json, &format!("{{'{word}':[{branch},{branch}]}}"));
            assert_eq!(
                ["", "1"].map(|it| check(&doubling, nested("[", it, "]", 60).as_bytes()).is_ok()),
                [true, false]
            );
        }
    });
}

#[test]
fn the_columns_of_a_schema_that_doubles_at_each_level_get_their_types() {
    bounded(|| {
        let branch = "{'properties':{'a':{'$ref':'#'}}}";
        let doubling = schema(Json, &format!("{{'anyOf':[{branch},{branch}]}}"));
        assert!(encode(&doubling, &nested("{'a':", "1", "}", 60), CSV).is_ok());
    });
}

#[test]
fn nesting_items_and_backtracking_are_bounded() {
    bounded(|| {
        let mut table = Table::default();
        let list = schema(Json, "{'items':{'$ref':'#'}}");
        for (depth, wanted) in [(99, FITS), (102, "100 deep"), (10_000, "recursion limit")] {
            table.verdict(depth, compile(Json, &nested("{'items':", "{}", "}", depth), &[]), wanted);
            table.verdict(depth, check(&list, nested("[", "1", "]", depth).as_bytes()), wanted);
        }
        table.verdict("items", check(&list, nested("[", &"1,".repeat(1_000_000), "1]", 1).as_bytes()), "1000000 items");
        table.verdict("bytes", decode(&list, &vec![b' '; 17 << 20]), "its JSON has");
        let pattern = schema(Json, "{'pattern':'^((?=a)a+)+$'}");
        assert!(encode(&pattern, &format!("'{}b'", "a".repeat(60)), JSON).is_err());
    });
}

/// Small schemas that meet often. They have no `oneOf` and no `default`, for which the comparison is more generous.
fn small_schema() -> impl Strategy<Value = String> {
    let plain = "'type':'integer' 'type':'number' 'type':['string','null'] 'type':'object' 'type':'array' 'minimum':1 \
        'exclusiveMinimum':1 'maximum':2 'enum':[1,'a'] 'const':1 'maxLength':1 'required':['a'] 'minItems':1";
    let leaf = select(Vec::from_iter(plain.split(' '))).prop_map(|member| format!("{{{member}}}"));
    leaf.prop_recursive(2, 6, 2, |inner| {
        let holders = "'properties':{'a':@} 'additionalProperties':@ 'patternProperties':{'a':@} 'items':@ 'items':[@] \
            'additionalItems':@ 'anyOf':[@,{'type':'null'}] 'allOf':[@] 'not':@";
        let member =
            (select(Vec::from_iter(holders.split(' '))), inner).prop_map(|(it, inner)| it.replace('@', &inner));
        prop::collection::vec(member, 1..3).prop_map(|members| format!("{{{}}}", members.join(",")))
    })
}

proptest! {
    #[test]
    fn a_compatible_reader_takes_each_value_of_the_writer(texts in prop::collection::vec(small_schema(), 4)) {
        let simple = ["null", "0", "1", "1.5", "3", "'a'", "'ab'", "[]", "{}"];
        let holders = ["@", "[@]", "[1,@]", "{'a':@}", "{'b':@}"];
        let values = holders.map(|it| simple.map(|value| quoted(&it.replace('@', value)))).concat();
        let taken = |it: &Schema| Vec::from_iter(values.iter().filter(|value| check(it, value.as_bytes()).is_ok()));
        let compiled = texts.iter().map(|text| (text, schema(Json, text)));
        let all = Vec::from_iter(compiled.map(|(text, it)| (text, taken(&it), it)));
        for (reader, writer) in all.iter().flat_map(|reader| all.iter().map(move |writer| (reader, writer))) {
            let lost = writer.1.iter().find(|value| !reader.1.contains(value));
            let is_compatible = reader.2.reads(&writer.2, false).unwrap().is_ok();
            prop_assert!(!is_compatible || lost.is_none(), "{} reads {} but not {lost:?}", reader.0, writer.0);
            prop_assert!(is_compatible || reader.0 != writer.0, "{} does not read itself", reader.0);
        }
    }

    #[test]
    fn no_input_panics(value: Vec<u8>, row in damaged_text(ROW), text in damaged_text(ORDER)) {
        drop((check(&COMPILED, &value), decode(&COMPILED, &value)));
        drop((encode(&COMPILED, &row, JSON), encode(&COMPILED, &row, CSV)));
        try_schema(Json, &quoted(&text));
    }
}

#[test]
fn unevaluated_and_conditional_keywords_are_compared_by_their_effect() {
    let of = |members: &str| {
        schema(Json, &format!("{{'$schema':'https://json-schema.org/draft/2020-12/schema',{members}}}"))
    };
    for [narrow, wide] in [
        ["'unevaluatedProperties':false", "'unevaluatedProperties':false,'properties':{'a':{'type':'string'}}"],
        ["'unevaluatedProperties':false", "'unevaluatedProperties':false,'allOf':[{'properties':{'a':{}}}]"],
        ["'unevaluatedItems':false", "'unevaluatedItems':false,'prefixItems':[{'type':'string'}]"],
        ["'not':{'type':'number'}", "'not':{'type':'integer','description':'Whole.'}"],
        ["'if':{},'then':{'maximum':1}", "'if':{},'then':{'maximum':2}"],
        ["'patternProperties':{'^a':{'maximum':1}}", "'patternProperties':{'^a':{'maximum':2}}"],
        ["'dependentRequired':{'a':['b','c']}", "'dependentRequired':{'a':['b']}"],
        ["'multipleOf':0.3", "'multipleOf':0.1"],
        [
            "'unevaluatedProperties':false,'allOf':[{'$ref':'#/$defs/b'}],'$defs':{'b':{}}",
            "'unevaluatedProperties':false,'allOf':[{'$ref':'#/$defs/b'}],'$defs':{'b':{'properties':{'a':{}}}}",
        ],
    ] {
        assert_eq!(of(wide).reads(&of(narrow), false), Ok(Ok(())), "{wide}");
        assert!(of(narrow).reads(&of(wide), false).unwrap().is_err(), "{narrow}");
    }
    for [old, new] in [
        ["'not':{'oneOf':[{'minimum':1},{'maximum':2}]}", "'not':{'anyOf':[{'minimum':1},{'maximum':2}]}"],
        ["'contains':{},'minContains':0", "'contains':{}"],
    ] {
        assert!(of(new).reads(&of(old), false).unwrap().is_err(), "{new}");
    }
}

#[test]
fn small_faults_with_one_reading_are_passed_over() {
    let text = r"{'definitions':{'List[int]':{'pattern':'^[\\w-\\.]+$','examples':'a'}},'required':['a','a'],
        'properties':{'a':{'$ref':'#/definitions/List[int]'}}}";
    let lenient = schema(Json, text);
    assert!(check(&lenient, br#"{"a":"a-b.c"}"#).is_ok());
    assert!(check(&lenient, br#"{"a":"a b"}"#).is_err());
}

#[test]
fn no_long_chain_of_subschemas_overflows_the_stack_in_a_comparison() {
    bounded(|| {
        for keyword in ["additionalProperties", "unevaluatedProperties", "unevaluatedItems", "items", "contains"] {
            let chain = |last: &str| {
                let links = joined(300, ",", |at| format!("'{at}':{{'{keyword}':{{'$ref':'#/$defs/{}'}}}}", at + 1));
                let draft = "https://json-schema.org/draft/2020-12/schema";
                schema(Json, &format!("{{'$schema':'{draft}','$ref':'#/$defs/0','$defs':{{{links},'300':{last}}}}}"))
            };
            assert!(chain("true").reads(&chain("false"), false).is_err(), "{keyword}");
        }
    });
}

const QUICK: &str = "{'type':'object','required':['id'],'additionalProperties':{'items':{'$ref':'#'}},'properties':{
    'id':{'type':'integer','minimum':1},'name':{'pattern':'^a','maxLength':3},'kind':{'enum':[1,'é',[{}]]},
    'tags':{'uniqueItems':true},'next':{'$ref':'#'}}}";
const QUICK_VALUE: &str = r#"{"id":1,"name":"a\u00e9:","kind":1.0,"tags":[[1],[2],{"a":1}],"next":{"id":2,"x":[]}}"#;

/// The same schema with the check in place, and without it.
static BOTH: LazyLock<[JsonSchema; 2]> = LazyLock::new(|| {
    let compile = || JsonSchema::compile(&quoted(QUICK), &[], &Budget::new(usize::MAX)).unwrap();
    [compile(), JsonSchema { in_place: None, ..compile() }]
});

#[test]
fn an_ordinary_value_is_accepted_in_place_and_all_others_get_the_full_check() {
    let accepts = |text: &str| BOTH[0].in_place.as_ref().unwrap().accepts(quoted(text).as_bytes(), 2);
    assert!(accepts("{'id':1,'name':'a:','next':{'id':2}}"));
    let wide = format!("{{'id':1,{}}}", joined(100, ",", |it| format!("'{it}':0")));
    for other in [
        "{'id':0}",
        "{'id':0,'id':1}",
        r"{'id':0,'\u0069d':1}",
        "{'id':1,'$serde_json::private::RawValue':'1'}",
        "{'id':1,'next':{'id':1,'next':{'id':1}}}",
        "{'id':1,'tags':[1,1.0]}",
        "{'id':1}x",
        &wide,
    ] {
        assert!(!accepts(other), "{other}");
    }
    assert!(BOTH[0].check(quoted(&wide).as_bytes()).is_ok());
}

proptest! {
    #[test]
    fn the_check_in_place_changes_no_verdict(text in damaged_text(QUICK_VALUE)) {
        prop_assert!(BOTH[1].check(QUICK_VALUE.as_bytes()).is_ok());
        let [in_place, full] = BOTH.each_ref().map(|schema| schema.check(text.as_bytes()).map_err(|it| it.to_string()));
        prop_assert_eq!(in_place, full);
    }
}
