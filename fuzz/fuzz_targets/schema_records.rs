//! Any lines as the keys and values of `__schemas`, and changes of the state that follows from them.

#![no_main]

use libfuzzer_sys::fuzz_target;
use liftbridge_schemas::{Change, Registration, Registry};
use liftbridge_types::{SchemaDefinition, SchemaType};

fuzz_target!(|data: &[u8]| {
    let (mut registry, mut lines) = (Registry::default(), data.split(|byte| *byte == b'\n'));
    while let (Some(key), Some(value)) = (lines.next(), lines.next()) {
        registry.apply(key, value);
    }
    let definition = SchemaDefinition::new(SchemaType::Avro, r#""int""#);
    let asked = Registration::new("s", definition);
    let delete = |is_permanent| Change::Delete { subject: "s".to_owned(), version: None, is_permanent };
    let (restore, was_damaged) = (Change::Restore(registry.clone().into()), registry.damage().is_some());
    for change in [Change::Register(Box::new(asked)), delete(false), delete(true), restore] {
        for record in registry.decide(&change).into_iter().flat_map(|decision| decision.records) {
            registry.apply(record.key.as_bytes(), &record.value);
        }
    }
    assert_eq!(registry.damage().is_some(), was_damaged);
});
