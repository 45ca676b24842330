use super::*;
use crate::testing::{assert_begin, headers, keyed, keys, parse, texts};
use crate::{Layout, Options};

fn with(change: impl FnOnce(&mut JsonOptions)) -> Options {
    let mut options = JsonOptions::default();
    change(&mut options);
    Options::new(Layout::Json(options))
}

fn plain() -> Options {
    with(|_| ())
}

#[test]
fn values_keep_their_bytes_however_they_are_joined() {
    let values = [r#"{ "b":1.10, "b" : 1e400 }"#, r#"{"a":"\u00e4"}"#, "12345678901234567890123"];
    for body in [values.join("\r\n"), values.concat(), format!(" [ {} ] []", values.join(" ,\n"))] {
        assert_eq!(texts(&plain(), body), values);
    }
    assert_eq!(texts(&plain(), "[[1],2]"), ["[1]", "2"]);
    assert_eq!(texts(&with(|options| options.keeps_arrays = true), "[[1],2]"), ["[[1],2]"]);
    assert_eq!(keys(&keyed(plain().layout, "a"), r#"{"a":"\u00e4"} {"a":1.10}"#), ["ä", "1.10"]);
}

#[test]
fn items_are_the_elements_of_one_member() {
    let options = with(|options| options.items = Some("metrics".to_owned()));
    let body = r#"{"x":{"metrics":[0]}, "metrics" : [{"a":1}, 2], "y":3} {"metrics":[]}{"metrics":[3]}"#;
    assert_eq!(texts(&options, body), [r#"{"a":1}"#, "2", "3"]);
    for (body, reason) in
        [("{}", "the object has no"), (r#"{"metrics":1}"#, "the items must"), ("[1]", "`items=` needs")]
    {
        assert_begin(&texts(&options, body), &[&format!("line 1, column `metrics`: {reason}")]);
    }
}

#[test]
fn after_a_bad_line_the_next_one_is_read_unless_it_may_belong_to_the_bad_value() {
    let found = texts(&plain(), b"{\"a\":1\n {\"a\":2}\n{\"a\":x}\n5\n{\"a\":\"\xff\"}\n{\"a\":1");
    let (cut_off, invalid) = ("line 6: the body ends within", "line 3: invalid JSON: expected value");
    assert_begin(&found, &["line 1: invalid JSON", r#"{"a":2}"#, invalid, "5", "line 5: not UTF-8 at byte 7", cut_off]);
    assert_begin(&texts(&plain(), "{\n  \"a\": x\n}\n{}"), &["line 2: invalid JSON"]);
    assert_begin(&texts(&plain(), "{\"a\":\n".repeat(100)), &["line 100: the body ends within"]);
    assert_begin(&texts(&plain(), "[1,\nx,\n{}]"), &["1", "line 2: invalid JSON"]);
    assert_begin(&texts(&plain(), "[1,2"), &["1", "2", "line 1: the body ends within"]);
    assert_begin(&texts(&plain(), "[1,]"), &["1", "line 1: invalid JSON"]);
}

#[test]
fn a_message_that_was_read_can_be_published_again() {
    let options = with(|options| options.as_messages = true);
    let read = r#"{"partition":2,"offset":17,"timestamp":"x","key_base64":"/w==","json":null,"subject":"s",
        "headers":{"X-Liftbridge-Format":"csv"},"headers_base64":{"b":"YQ=="}}"#;
    let rows = parse(&options, read);
    assert_eq!(headers(&rows[0]), ["X-Liftbridge-Format=csv", "b=a"]);
    let row = rows[0].as_ref().unwrap();
    assert_eq!(
        (row.partition, row.message.key.as_deref(), &row.message.value[..]),
        (Some(2), Some(&[255][..]), &b"null"[..])
    );
    let bad = r#"{"key":"a"} {"valeu":1} {"value_base64":"!"} {"value":"","headers":{"Liftbridge-TTL":"x"}} 5"#;
    let reasons =
        ["a message needs exactly", "unknown field `valeu`", "`value_base64` is not", "header `Lift", "a message must"];
    assert_begin(&texts(&options, bad), &reasons.map(|reason| format!("line 1: {reason}")).each_ref().map(|it| &**it));
}

#[test]
fn invalid_json_names_its_column_and_shows_the_text_before_it() {
    let check = |body: &str, expected: &str| assert_eq!(texts(&plain(), body).last().unwrap(), expected);
    check(r#"{"ä":x}"#, r#"line 1: invalid JSON: expected value in column 6, at the end of `{"ä":x`"#);
    check("[1,\n 2 3]", "line 2: invalid JSON: expected `,` or `]` in column 4, at the end of `3`");
    check(r#"[10,{"a":“b”}]"#, r#"line 1: invalid JSON: expected value in column 10, after `{"a":`"#);
}
