//! The settings of feature level 19, and the version that a request asks for.

use super::*;

fn with_major(name: &str, major: u32) -> SchemaDefinition {
    let mut definition = avro(name);
    definition.metadata = format!(r#"{{"properties":{{"major":"{major}"}}}}"#);
    definition
}

/// Later releases must read these records.
#[test]
fn the_records_of_level_19_keep_their_bytes_and_their_effect() {
    let mut registry = Logged::default();
    let config =
        [b"\x01", &br#"{"compatibilityGroup":"major","defaultMetadata":{"properties":{"owner":"sales"}}}"#[..]]
            .concat();
    assert_eq!(RecordContent::decode(b"config/a", &config).unwrap().encode().value, config);
    registry.state.apply(b"config/a", &config);
    registry.put("a", with_major("int", 1)).unwrap();
    assert_eq!(registry.state.schemas[&1].definition.metadata, r#"{"properties":{"major":"1","owner":"sales"}}"#);
    assert_eq!(registry.put("a", with_major("string", 1)), Err(Code::Incompatible));
    assert_eq!(registry.put("a", with_major("string", 2)), Ok((2, 2)));
    assert_eq!(registry.put("a", with_major("long", 1)), Ok((3, 3)));

    registry.set_mode(Some("b"), Some(Mode::ReadWrite), false).unwrap();
    registry.state.apply(b"mode", b"\x01\"READONLY_OVERRIDE\"");
    assert_eq!(registry.put("b", avro("int")), Err(Code::ReadOnly));
    assert!(Change::Restore(Arc::new(registry.state)).has_newer_settings());
}

#[test]
fn only_one_of_two_writers_gets_the_next_version() {
    let mut registry = Logged::default();
    let second = |name| Registration { version: WantedVersion::Number(2), ..asked("a", avro(name)) };
    registry.put("a", avro("int")).unwrap();
    assert_eq!(registry.register(second("long")), Ok((2, 2)));
    assert_eq!(registry.register(second("double")), Err(Code::BadSchema));
    assert_eq!(registry.register(second("long")), Ok((2, 2)));
    assert_eq!(registry.put("a", avro("long")), Ok((2, 2)));
}

#[test]
fn a_request_without_a_text_adds_and_ends_rules() {
    let mut registry = Logged::default();
    registry.put("a", avro("int")).unwrap();
    for (rules, wanted) in [(r#"{"domainRules":[{"name":"a"}]}"#, (2, 2)), ("{}", (1, 3)), ("{}", (1, 3))] {
        let mut change = SchemaDefinition::default();
        change.rule_set = rules.to_owned();
        assert_eq!(registry.put("a", change), Ok(wanted));
    }
}
