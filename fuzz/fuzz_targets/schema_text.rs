//! Any bytes as two versions of a schema, and as a value and a row for them.

#![no_main]

use libfuzzer_sys::fuzz_target;
use liftbridge_schemas::{Change, Registration, Registry, RowRules, Schema, View};
use liftbridge_types::{SchemaDefinition, SchemaName, SchemaType};

/// The schema as a server gets it from the records. `None` if it is refused.
fn register(registry: &mut Registry, definition: SchemaDefinition) -> Option<Schema> {
    let asked = Registration::new("s", definition);
    let change = Change::Register(Box::new(asked));
    for record in registry.decide(&change).ok()?.records {
        registry.apply(record.key.as_bytes(), &record.value);
    }
    assert_eq!(registry.decide(&change).map(|again| again.records), Ok(Vec::new()));
    let view = View::new(registry.clone().into(), |_| true);
    let stored = view.schema(&SchemaName::Latest("s".to_owned())).expect("it is registered");
    Some(Schema::compile(&view.bundle(&stored.definition).expect("it has no references")).expect("it was valid"))
}

fuzz_target!(|data: &[u8]| {
    let Some((bits, data)) = data.split_first() else { return };
    let language = [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json][usize::from(bits % 3)];
    let rules =
        RowRules { is_csv: bits & 4 != 0, decimal_sign: Some(b'.'), drops_extra: bits & 8 != 0, ..RowRules::default() };
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let [first, second, value] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let mut registry = Registry::default();
    for text in [first, second].map(String::from_utf8_lossy) {
        let Some(schema) = register(&mut registry, SchemaDefinition::new(language, text)) else { continue };
        let Ok(record) = schema.record_named(None) else { continue };
        drop((schema.check(record, value), schema.decode(record, value)));
        drop(schema.encode(record, &String::from_utf8_lossy(value), rules, &mut Vec::new()));
    }
});
