//! A nested Protobuf message keeps the index that its writer gives it.

use super::*;
use crate::testing::schema;
use crate::{ClientLibrary, Schema, ambiguous_messages};

const MAP_FIRST: &str = "syntax = 'proto3'; message Order { map<string, string> labels = 1; message Paid {} }";
const NESTED_FIRST: &str = "syntax = 'proto3'; message Order { message Paid {} map<string, string> labels = 1; }";

fn sent_by(library: ClientLibrary, text: &str) -> Registration {
    Registration { library, ..asked("a", definition(Protobuf, text)) }
}

fn descriptor() -> String {
    schema(Protobuf, MAP_FIRST).serialized().unwrap()
}

fn index_of_paid(registry: &Logged, id: i32) -> u8 {
    let schema =
        Schema::compile(&registry.state.bundle(registry.state.schemas[&id].definition.clone()).unwrap()).unwrap();
    let mut path = Vec::new();
    schema.write_record_type(schema.record_named(Some("Order.Paid")).unwrap(), &mut path);
    path[2] / 2
}

#[test]
fn writers_that_count_differently_get_different_ids() {
    let mut registry = Logged::default();
    assert_eq!(registry.register(sent_by(ClientLibrary::Other, MAP_FIRST)), Ok((1, 1)));
    assert_eq!(registry.register(sent_by(ClientLibrary::Node, &descriptor())), Ok((1, 1)));
    assert_eq!(registry.register(sent_by(ClientLibrary::Go, MAP_FIRST)), Ok((2, 2)));
    assert_eq!(registry.register(sent_by(ClientLibrary::Other, &descriptor())), Ok((2, 2)));
    let java = sent_by(ClientLibrary::Other, &registry.state.schemas[&2].definition.text);
    assert_eq!(registry.register(java.clone()), Ok((2, 2)));
    assert_eq!(registry.register(Registration { normalizes: true, ..java }), Ok((1, 1)));
    assert_eq!([1, 2].map(|id| index_of_paid(&registry, id)), [0, 1]);
    assert!(registry.state.schemas.values().all(|it| ambiguous_messages(&it.definition).is_empty()));
}

#[test]
fn go_gets_the_order_of_the_registered_file() {
    let mut registry = Logged::default();
    registry.register(sent_by(ClientLibrary::Other, MAP_FIRST)).unwrap();
    assert_eq!(registry.register(sent_by(ClientLibrary::Other, NESTED_FIRST)), Ok((2, 2)));
    assert_eq!(registry.register(sent_by(ClientLibrary::Go, MAP_FIRST)), Ok((2, 2)));
}

#[test]
fn an_ambiguous_id_of_an_earlier_release_keeps_its_meaning_and_its_producers() {
    let mut registry = Logged::default();
    let file = sent_by(ClientLibrary::Other, MAP_FIRST);
    let stored = registry.state.add_version(&file, registry.state.candidate_as_sent(&file).unwrap()).unwrap();
    stored.records.iter().for_each(|it| registry.state.apply(it.key.as_bytes(), &it.value));
    assert_eq!(index_of_paid(&registry, 1), 1);

    let python = sent_by(ClientLibrary::Other, &descriptor());
    assert_eq!(registry.view().look_up(&python, Deleted::Excluded).unwrap().schema.id, 1);
    registry.set_mode(None, Some(Mode::ReadOnly), false).unwrap();
    assert_eq!(registry.register(python.clone()), Ok((1, 1)));
    registry.set_mode(None, None, false).unwrap();
    assert_eq!(registry.register(python), Ok((2, 2)));

    for (guid, index) in [(registry.state.schemas[&1].guid, 1), (7, 0)] {
        let mut copy = Logged::default();
        let imported = Some(Imported { id: 1, version: Some(1), guid: Some(guid), needs_mode: false });
        for _ in 0..2 {
            copy.register(Registration { imported, ..file.clone() }).unwrap();
        }
        assert_eq!(index_of_paid(&copy, 1), index);
        let found = copy.view().look_up(&sent_by(ClientLibrary::Go, MAP_FIRST), Deleted::Excluded).unwrap();
        assert!(found.schema.definition.text.starts_with(&file.definition.text));
    }
}
