//! Validates, encodes and decodes messages with the answers of a registry.

use liftbridge_types::{Header, SchemaCheck, SchemaSettings};

use super::*;
use crate::testing::{FITS, JSON, Table};
use crate::{
    Decoder, Encoder, EncoderChoice, LookupAnswer, Part, PartRule, ResolvedSchema, Schema, SchemaLookup,
    VALUE_ID_HEADER, ValidateError, Validator,
};

impl SchemaLookup for Logged {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        let found = self.view().registered(name).ok().map(|it| {
            let schema = Ok(Arc::new(Schema::compile(&self.view().bundle(&it.definition).unwrap()).unwrap()));
            Arc::new(ResolvedSchema { id: it.id, versions: it.versions, deleted_in: Vec::new(), schema })
        });
        Some(LookupAnswer { found, is_fresh: true })
    }
}

struct Stale(Logged);

impl SchemaLookup for Stale {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        self.0.find(name).map(|answer| LookupAnswer { is_fresh: false, ..answer })
    }
}

fn rule(stream: &str, check: SchemaCheck, subject: &str) -> Arc<PartRule> {
    let mut settings = SchemaSettings::of(&Default::default()).value;
    settings.check = check;
    settings.subject = subject.to_owned();
    Arc::new(PartRule::of_values(stream, &settings).unwrap())
}

/// Id 1 is deleted.
fn registry() -> Logged {
    let mut registry = Logged::default();
    for (subject, language, text) in [
        ("a-value", Avro, "'int'"),
        ("a-value", Avro, "'long'"),
        ("p-value", Protobuf, "message M { optional bool old = 1; }"),
        ("p-value", Protobuf, "message M { optional bool a = 2; } message N { message I { optional bool i = 3; } }"),
        ("j-value", Json, "{'required':['a']}"),
    ] {
        registry.put(subject, definition(language, text)).unwrap();
    }
    registry.put("p-N.I", registry.state.schemas[&4].definition.clone()).unwrap();
    registry.delete("a-value", Some(1), false).unwrap();
    registry
}

#[test]
fn a_value_passes_if_it_names_a_version_of_its_subject_and_fits() {
    use SchemaCheck::{Full, Id, Plain};
    let mut table = Table::default();
    let registry = registry();
    let cases: [(&str, SchemaCheck, &str, &[u8], &str); _] = [
        ("a", Full, "%-value", b"\0\0\0\0\x02\x06", FITS),
        ("a", Full, "%-value", b"\0\0\0\0\x02\x80", "a-value version 2: the bytes end too early"),
        ("a", Id, "%-value", b"\0\0\0\0\x02\x80", FITS),
        ("a", Id, "%-value", b"\0\0\0\0\x01\x06", "no version of `a-value`"),
        ("a", Id, "%-value", b"\0\0\0\0\x05{}", "no version of `a-value`"),
        ("a", Id, "%-value", b"\0\0\0\0\x09", "the registry does not have"),
        ("a", Id, "%-value", b"\0\0", "too short"),
        (
            "a",
            Id,
            "%-value",
            b"{}",
            "begins with `{`, not with a schema id: use a serializer, `publish --encode`, or `--schema-check plain`",
        ),
        ("a", Plain, "%-value", b"\x06", "cannot work with Avro"),
        ("p", Full, "%-value", b"\0\0\0\0\x04\0\x10\x01", FITS),
        ("p", Full, "%-value", b"\0\0\0\0\x04\0\x08\x01", "no field number 1"),
        ("p", Full, "%-value", b"\0\0\0\0\x04\x02\x04", "no such message"),
        ("p", Full, "%-@", b"\0\0\0\0\x04\x04\x02\0\x18\x01", FITS),
        ("p", Full, "%-@", b"\0\0\0\0\x04\0", "no version of `p-M`"),
        ("p", Plain, "%-value", b"\x08\x01", FITS),
        ("p", Plain, "%-value", b"\x18\x01", "no field number 3"),
        ("j", Plain, "%-value", b"{\"a\":1}", FITS),
        ("j", Plain, "%-value", b"{}", "j-value version 1, field `a`"),
    ];
    for (stream, check, subject, bytes, wanted) in cases {
        let mut validator = Validator::new(rule(stream, check, subject));
        // The second time, the validator remembers the schema.
        for _ in 0..2 {
            let found = validator.validate(Part { bytes, header: None }, &registry);
            table.verdict(bytes, found.map(drop).map_err(|stop| format!("{stop:?}")), wanted);
        }
    }
}

#[test]
fn the_header_wins_and_a_stale_answer_refuses_nothing() {
    let stale = Stale(registry());
    let mut validator = Validator::new(rule("a", SchemaCheck::Full, "%-value"));
    let header = [&[1][..], &stale.0.state.schemas[&2].guid.to_be_bytes()].concat();
    assert_eq!(
        validator.validate(Part { bytes: b"\x06", header: Some(&header) }, &stale),
        Ok(crate::Validation::Passed)
    );
    assert!(matches!(
        validator.validate(Part { bytes: b"\0\0\0\0\x02\x06", header: Some(&header) }, &stale),
        Err(ValidateError::Mismatch(_))
    ));
    for id in [5, 9] {
        let found = validator.validate(Part { bytes: &[0, 0, 0, 0, id], header: None }, &stale);
        assert_eq!(found, Err(ValidateError::NeedsLookup(SchemaName::Id(id.into()))));
    }
}

#[test]
fn an_encoded_row_names_its_schema_and_is_decoded() {
    let registry = registry();
    let cases: [(_, _, _, _, &[u8], _); _] = [
        (SchemaCheck::Full, None, None, r#"{"a":true}"#, b"\0\0\0\0\x04\0\x10\x01", 4),
        (SchemaCheck::Id, None, Some("N.I"), r#"{"i":true}"#, b"\0\0\0\0\x04\x04\x02\0\x18\x01", 4),
        (SchemaCheck::Full, Some(1), None, r#"{"old":true}"#, b"\0\0\0\0\x03\0\x08\x01", 3),
        (SchemaCheck::Plain, Some(1), None, r#"{"old":true}"#, b"\x08\x01", 3),
    ];
    for (check, version, message, row, bytes, id) in cases {
        let rule = rule("p", check, "%-value");
        let choice = EncoderChoice { version, message: message.map(Into::into) };
        let mut headers = vec![Header { name: VALUE_ID_HEADER.into(), value: "other".into() }];
        let mut value = row.as_bytes().to_vec();
        Encoder::new(&rule, &choice, &registry).unwrap().encode(&mut value, &mut headers, JSON).unwrap();
        assert_eq!((&*value, headers.len()), (bytes, 0));
        let decoded = Decoder::new(Some(rule)).decode(Part { bytes, header: None }, &registry).unwrap();
        assert_eq!((&*decoded.json, decoded.schema_id), (row, id));
    }
}
