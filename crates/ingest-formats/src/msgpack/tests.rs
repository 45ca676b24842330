use proptest::prelude::*;
use serde_json::{Value, json};

use crate::testing::{assert_begin, headers, in_pieces, keyed, keys, parse, texts};
use crate::{Layout, Options, Reach};

fn pack(value: &Value) -> Vec<u8> {
    rmp_serde::to_vec(value).unwrap()
}

fn rows(body: impl AsRef<[u8]>) -> Vec<String> {
    texts(&Options::new(Layout::Msgpack), body)
}

fn columns(value: &Value) -> Vec<String> {
    texts(&Options::new(Layout::MsgpackColumnar), pack(value))
}

#[test]
fn maps_come_one_after_the_other_or_in_arrays() {
    let body = [json!({ "a": 1 }), json!([{ "a": 2 }, { "a": 3 }]), json!([]), json!(7), json!([{ "a": 4 }, [5]])];
    let body: Vec<u8> = body.iter().flat_map(pack).collect();
    let bad = ["row 4 at byte 14: a row must be a map", "row 6 at byte 20: a row must be a map"];
    assert_eq!(rows(&body), [r#"{"a":1}"#, r#"{"a":2}"#, r#"{"a":3}"#, bad[0], r#"{"a":4}"#, bad[1]]);
    assert_eq!(keys(&keyed(Layout::Msgpack, "a"), &body[..13]), ["1", "2", "3"]);
}

#[test]
fn every_type_keeps_its_value() {
    let cases: [(&[u8], &str); 13] = [
        (b"\xa1v\xcf\xff\xff\xff\xff\xff\xff\xff\xff", r#""v":18446744073709551615"#),
        (b"\xa1v\xca\x3d\xcc\xcc\xcd", r#""v":0.1"#),
        (b"\xa1v\xca\x7f\xc0\0\0", r#""v":"NaN""#),
        (b"\xa1v\xcb\xff\xf0\0\0\0\0\0\0", r#""v":"-Infinity""#),
        (b"\xa1v\xc4\x02\xff\xd8", r#""v_base64":"/9g=""#),
        (b"\xa1v\x91\xa2\xff\xd8", r#""v":[{"base64":"/9g="}]"#),
        (b"\xa1v\xd6\xff\x65\xa4\x76\x00", r#""v":"2024-01-15T00:02:08.000000000Z""#),
        (b"\xa1v\xd7\xff\0\0\0\x04\0\0\0\x02", r#""v":"1970-01-01T00:00:02.000000001Z""#),
        (b"\xa1v\xc7\x0c\xff\0\0\0\x01\xff\xff\xff\xff\xff\xff\xff\xff", r#""v":"1969-12-31T23:59:59.000000001Z""#),
        (b"\xa1v\xd4\x05a", r#""v":{"ext":5,"base64":"YQ=="}"#),
        (b"\xff\xc0", r#""-1":null"#),
        (b"\xc3\xc2", r#""true":false"#),
        (b"\xc4\x01k\x80", r#""k":{}"#),
    ];
    for (member, json) in cases {
        assert_eq!(rows([b"\x81", member].concat()), [format!("{{{json}}}")]);
    }
}

#[test]
fn a_value_that_json_cannot_keep_is_a_bad_row_and_the_next_one_is_read() {
    let deep = [&b"\x81\xa1v"[..], &[0x91; 100], b"\0"].concat();
    for (row, reason) in [
        (&b"\x82\xa11\0\x01\0"[..], ", column `1`: this name occurs twice"),
        (b"\x81\x90\0", ": a name must be UTF-8"),
        (&deep, ", column `v`: the value has more than 100 levels"),
    ] {
        assert_begin(&rows([row, b"\x80"].concat()), &[&format!("row 1 at byte 0{reason}"), "{}"]);
    }
}

#[test]
fn a_wrong_length_is_a_body_that_was_cut_off() {
    for body in [&b"\x80\xdf\xff\xff\xff\xff"[..], b"\x80\x81\xdb\xff\xff\xff\xff"] {
        assert_eq!(rows(body), ["{}", "row 2 at byte 1: the body ends within a value"]);
    }
    assert_eq!(rows(b"\x93\x80"), ["{}", "row 2 at byte 2: the body ends within a value"]);
    assert_eq!(rows(b"\x81\xc1\x80\x80"), ["row 1 at byte 1: this is not MessagePack"]);
}

#[test]
fn the_events_of_fluent_bit_have_their_time_in_a_header() {
    let time = b"\xd7\0\0\0\0\x02\0\0\0\x03";
    let event = |metadata: &[u8]| [b"\x92\x92", &time[..], metadata, b"\x81\xa1a\x01"].concat();
    let body = [event(b"\x80"), event(b"\x81\xa1m\x02"), pack(&json!([2, { "a": 1 }]))].concat();
    assert_eq!(rows(&body), [r#"{"a":1}"#, r#"{"a":1,"_metadata":{"m":2}}"#, r#"{"a":1}"#]);
    let times: Vec<String> =
        parse(&Options::new(Layout::Msgpack), &body).iter().map(|row| headers(row).remove(1)).collect();
    assert_eq!(times, ["3", "3", "0"].map(|last| format!("X-Liftbridge-Timestamp=200000000{last}")));
}

#[test]
fn the_example_of_the_manual_holds_to_the_byte() {
    let table = json!({ "columns": { "id": [1, 2], "name": ["A", "B"] } });
    let expected = [r#"{"id":1,"name":"A"}"#, r#"{"id":2,"name":"B"}"#];
    assert_eq!(columns(&table), expected);
    assert_eq!(columns(&table["columns"]), expected);
    let parsed = parse(&Options::new(Layout::MsgpackColumnar), pack(&table));
    assert_eq!(headers(&parsed[0]), ["X-Liftbridge-Format=msgpack-columnar"]);
}

#[test]
fn the_shapes_of_arc_become_rows() {
    let tables = json!([
        { "columns": { "v": [1, null] }, "m": "cpu" },
        { "columns": { "v": [] } },
        { "fields": { "v": 2 }, "m": "mem" },
    ]);
    let expected = [r#"{"m":"cpu","v":1}"#, r#"{"m":"cpu","v":null}"#, r#"{"fields":{"v":2},"m":"mem"}"#];
    assert_eq!(columns(&tables), expected);
    assert_eq!(columns(&json!({ "batch": tables })), expected);
    assert_eq!(columns(&json!({ "batch": [7] })), [r#"{"batch":7}"#]);
}

#[test]
fn columns_that_make_no_table_are_refused() {
    for (table, reason) in [
        (json!({ "columns": { "a": [1, 2, 3], "host": [1, 2] } }), "column `host`: it has 2 values, `a` has 3"),
        (json!({ "columns": { "a": 1 } }), "column `a`: a column must be an array"),
        (json!({ "columns": { "a": [1] }, "a": 2 }), "column `a`: this name occurs twice"),
        (json!({ "columns": {} }), "there are no columns"),
        (json!(5), "expected a map of columns"),
    ] {
        let found = columns(&json!([table, { "a": [1] }]));
        assert!(found.len() == 2 && found[0].ends_with(reason) && found[1] == r#"{"a":1}"#, "{found:?}");
    }
}

#[test]
fn a_large_body_of_columns_and_one_with_far_larger_rows_are_refused() {
    let options = Options::new(Layout::MsgpackColumnar);
    let large = in_pieces(&options, &vec![0x90; 17 << 20], 1 << 20);
    assert_eq!(large.into_iter().map(|row| row.unwrap_err().reach).collect::<Vec<_>>(), [Reach::Size]);
    let mut parser = crate::Parser::new(options);
    parser.push(
        &[&b"\x82\xa7columns\x81\xa1v\xdc\xff\xff"[..], &[0; 0xffff], b"\xa1m\xc6\0\x0f\0\0", &[0; 0xf_0000]].concat(),
    );
    parser.finish();
    let (count, last) = std::iter::from_fn(|| parser.next_row()).enumerate().last().unwrap();
    assert_eq!((count, last.unwrap_err().reach), (204, Reach::Size));
}

proptest! {
    #[test]
    fn any_json_comes_back_from_messagepack(value in {
        let leaf = prop_oneof![
            any::<Option<bool>>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            ".{0,40}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 40, 20, |inner| prop_oneof![
            prop::collection::vec(inner.clone(), 0..20).prop_map(Value::from),
            prop::collection::btree_map(".{0,3}", inner, 0..20).prop_map(Value::from_iter),
        ])
    }) {
        let row = json!({ "v": value });
        prop_assert_eq!(rows(pack(&row)), [row.to_string()]);
        prop_assert_eq!(columns(&json!({ "v": [value] })), [row.to_string()]);
    }
}

#[test]
fn a_stored_value_is_shown_as_json_only_if_it_is_one_whole_map() {
    let map = b"\x82\xa1a\x01\xa1b\x92\xc3\xc0";
    assert_eq!(super::msgpack_as_json(map).unwrap(), r#"{"a":1,"b":[true,null]}"#);
    for other in [&map[..map.len() - 1], &[map, &b"\x01"[..]].concat(), b"\x80", b"\x01", b"{}", b""] {
        assert_eq!(super::msgpack_as_json(other), None, "{other:?}");
    }
}
