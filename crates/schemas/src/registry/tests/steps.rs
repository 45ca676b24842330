//! The steps of one call of a registry.

use super::*;
use crate::testing::{joined, list};

/// A schema that pays about so many million steps, but compiles quickly.
fn costing(millions: usize) -> SchemaDefinition {
    definition(Json, &format!("{{'{}':{}}}", "a".repeat(10_000), list(98 * millions, "1")))
}

#[test]
fn a_stored_schema_above_the_limit_for_new_ones_is_still_found() {
    let mut log = Logged::default();
    assert_eq!(log.put("a", costing(150)), Err(Code::BadSchema));
    log.put("a", costing(1)).unwrap();
    let small = Arc::clone(&log.state.schemas[&1]);
    log.state
        .schemas
        .insert(1, Arc::new(Stored { definition: costing(150), text_hashes: Default::default(), ..*small }));
    assert!(log.state.candidate(&asked("a", costing(150))).is_ok());
    assert_eq!(log.put("a", costing(2)), Ok((2, 2)));
}

#[test]
fn all_versions_of_a_transitive_level_share_one_limit() {
    let mut log = Logged::default();
    log.set_level(None, "FULL_TRANSITIVE").unwrap();
    for millions in 80..84 {
        log.put("a", costing(millions)).unwrap();
    }
    let refusal = log.view().conflicts(&asked("a", costing(1)), None).unwrap_err();
    assert!(refusal.text.contains("all versions in 200000000 steps"), "{refusal}");
}

#[test]
fn a_reference_is_paid_for_each_of_its_names() {
    let mut log = Logged::default();
    log.put("a", definition(Json, &format!("{{'title':'{}'}}", "a".repeat(400_000)))).unwrap();
    let mut own = definition(Json, "{}");
    let named = |it: usize| liftbridge_types::SchemaReference::new(it.to_string(), SubjectVersion::new("a", 1));
    own.references = (0..50).map(named).collect();
    assert_eq!(log.put("b", own), Err(Code::BadSchema));
}

#[test]
fn a_message_may_have_ten_thousand_fields_and_reserved_numbers() {
    let fields = joined(10_000, "", |it| format!("int32 f{it}={}; reserved {};", it + 1, it + 30_000));
    let large = definition(Protobuf, &format!("syntax='proto3'; message A{{{fields}}}"));
    assert_eq!(Logged::default().put("a", large), Ok((1, 1)));
}
