//! Changes of a registry, through its records.

mod contracts;
mod matching;
mod message_indexes;
mod messages;
mod records;
mod steps;
mod strays;

use liftbridge_types::SchemaName;
use liftbridge_types::SchemaType::{Avro, Json, Protobuf};

use super::*;
use crate::testing::{definition, reference};

/// A registry and its stream.
#[derive(Default)]
struct Logged {
    state: Registry,
    records: Vec<Record>,
}

impl Logged {
    fn change(&mut self, change: &Change) -> Result<Outcome, RegistryError> {
        for _ in 0..10 {
            let Decision { records, outcome, has_more } = self.state.decide(change)?;
            records.iter().for_each(|it| self.state.apply(it.key.as_bytes(), &it.value));
            self.records.extend(records);
            if !has_more {
                return Ok(outcome);
            }
        }
        panic!("the change does not end");
    }

    /// Returns the id and the version.
    fn register(&mut self, asked: Registration) -> Result<(i32, u32), Code> {
        match self.change(&Change::Register(Box::new(asked))).map_err(|it| it.code)? {
            Outcome::Registered(entry) => Ok((entry.schema.id, entry.at.version)),
            other => panic!("{other:?}"),
        }
    }

    fn put(&mut self, subject: &str, definition: SchemaDefinition) -> Result<(i32, u32), Code> {
        self.register(asked(subject, definition))
    }

    fn delete(&mut self, subject: &str, version: Option<u32>, is_permanent: bool) -> Result<Outcome, Code> {
        self.change(&Change::Delete { subject: subject.to_owned(), version, is_permanent }).map_err(|it| it.code)
    }

    fn set_level(&mut self, subject: Option<&str>, name: &str) -> Result<Outcome, Code> {
        let config = Some(Config { level: Some(Level::named(name).unwrap()), ..Config::default() });
        self.change(&Change::Configure { subject: subject.map(str::to_owned), config }).map_err(|it| it.code)
    }

    fn set_mode(&mut self, subject: Option<&str>, mode: Option<Mode>, is_forced: bool) -> Result<Outcome, Code> {
        self.change(&Change::SetMode { subject: subject.map(str::to_owned), mode, is_forced }).map_err(|it| it.code)
    }

    fn view(&self) -> View {
        View::new(Arc::new(self.state.clone()), |_| true)
    }

    fn served(&self, id: i32) -> Result<i32, Code> {
        self.view().schema(&SchemaName::Id(id)).map(|it| it.id).map_err(|it| it.code)
    }
}

fn asked(subject: &str, definition: SchemaDefinition) -> Registration {
    Registration::new(subject, definition)
}

fn imported(subject: &str, definition: SchemaDefinition, id: i32, version: u32) -> Registration {
    let imported = Some(Imported { id, version: Some(version), guid: None, needs_mode: true });
    Registration { imported, ..asked(subject, definition) }
}

fn avro(name: &str) -> SchemaDefinition {
    definition(Avro, &format!("'{name}'"))
}

fn referring(mut definition: SchemaDefinition, subject: &str, version: u32) -> SchemaDefinition {
    definition.references.push(reference(subject, version));
    definition
}

#[test]
fn one_schema_has_one_id_in_all_subjects() {
    let mut registry = Logged::default();
    assert_eq!(registry.put("a", avro("int")), Ok((1, 1)));
    assert_eq!(registry.put("a", avro("long")), Ok((2, 2)));
    assert_eq!(registry.put("a", definition(Avro, "{ 'type': 'int' }")), Ok((1, 1)));
    assert_eq!(registry.records.len(), 4);
    assert_eq!(registry.put("b", avro("long")), Ok((2, 1)));
    let mut noted = avro("long");
    noted.metadata = r#"{"owner": "x"}"#.to_owned();
    assert_eq!(registry.put("b", noted), Ok((3, 2)));
    assert_eq!(registry.put("b", avro("gone")), Err(Code::BadSchema));
    assert_eq!(registry.put("b", definition(Json, "{}")), Err(Code::Incompatible));
    for subject in ["", ":.context:a", "a\n", &"a".repeat(256)] {
        assert_eq!(registry.put(subject, avro("int")), Err(Code::BadSubject));
    }
}

#[test]
fn both_forms_of_a_protobuf_file_get_one_id() {
    let start = "syntax = 'proto3'; import 'google/type/money.proto'; message M";
    let [text, turned] = ["google.type.Money a = 1; int32 b = 2;", "int32 b = 2; google.type.Money a = 1;"]
        .map(|fields| format!("{start} {{ {fields} }}"));
    let mut registry = Logged::default();
    let serialized = crate::testing::schema(Protobuf, &text).serialized().unwrap();
    assert_eq!(registry.put("a", definition(Protobuf, &serialized)), Ok((1, 1)));
    assert_eq!(registry.put("a", definition(Protobuf, &text)), Ok((1, 1)));
    assert!(registry.state.schemas[&1].definition.text.starts_with("syntax"));
    let turned = asked("a", definition(Protobuf, &turned));
    assert_eq!(registry.register(Registration { normalizes: true, ..turned.clone() }), Ok((1, 1)));
    assert_eq!(registry.register(turned), Ok((2, 2)));
}

#[test]
fn each_level_compares_with_its_versions_in_its_direction() {
    // Each of these reads those before it. The subject has the second one and the fourth one, in either order.
    let widths = ["['null']", "['null','int']", "['null','long']", "['null','float']", "['null','double']"];
    for (level, history, taken) in [
        ("BACKWARD", [3, 1], [false, true, true]),
        ("BACKWARD_TRANSITIVE", [3, 1], [false, false, true]),
        ("FORWARD", [1, 3], [true, true, false]),
        ("FORWARD_TRANSITIVE", [1, 3], [true, false, false]),
        ("FULL", [1, 3], [false; 3]),
        ("FULL_TRANSITIVE", [3, 1], [false; 3]),
        ("NONE", [3, 1], [true; 3]),
    ] {
        let mut registry = Logged::default();
        registry.set_level(None, "NONE").unwrap();
        for at in history {
            registry.put("a", definition(Avro, widths[at])).unwrap();
        }
        registry.set_level(Some("a"), level).unwrap();
        let takes = |text: &str| {
            let new = asked("a", definition(Avro, text));
            let is_taken = registry.state.decide(&Change::Register(Box::new(new.clone()))).is_ok();
            assert_eq!(registry.view().conflicts(&new, None).unwrap().is_empty(), is_taken);
            is_taken
        };
        assert_eq!([0, 2, 4].map(|at| takes(widths[at])), taken, "{level}");
        assert_eq!(takes("['int','null']"), !matches!(level, "BACKWARD_TRANSITIVE" | "FULL" | "FULL_TRANSITIVE"));
    }
}

#[test]
fn a_refusal_names_both_versions_and_the_policy_lifts_it() {
    let mut registry = Logged::default();
    let new = definition(Json, "{'properties':{'zip':{'type':'string'}}}");
    registry.put("a", definition(Json, "{}")).unwrap();
    let refusal = registry.change(&Change::Register(Box::new(asked("a", new.clone())))).unwrap_err();
    assert!(refusal.text.starts_with("a version 2 cannot read version 1: field `zip`"), "{refusal}");
    let config = Some(Config { is_lenient: Some(true), ..Config::default() });
    registry.change(&Change::Configure { subject: None, config }).unwrap();
    assert_eq!(registry.put("a", new), Ok((2, 2)));
    assert_eq!(registry.view().config(Some("a"), false).unwrap_err().code, Code::NoConfig);
    assert_eq!(registry.view().config(Some("a"), true).unwrap().level, Some(Level::default()));
}

#[test]
fn a_version_is_deleted_softly_and_then_permanently() {
    let mut registry = Logged::default();
    assert_eq!(registry.delete("a", None, false), Err(Code::NoSubject));
    registry.put("a", avro("int")).unwrap();
    assert_eq!(registry.delete("a", Some(2), false), Err(Code::NoVersion));
    assert_eq!(registry.delete("a", Some(1), true), Err(Code::VersionNotDeleted));
    assert_eq!(registry.delete("a", Some(1), false), Ok(Outcome::Deleted(vec![1])));
    assert_eq!(registry.delete("a", Some(1), false), Err(Code::VersionDeleted));
    assert_eq!(registry.served(1), Ok(1));
    assert_eq!(registry.view().version("a", None, Deleted::Excluded).unwrap_err().code, Code::NoSubject);
    assert_eq!(registry.put("a", avro("string")), Ok((2, 2)), "a deleted version is not compared");
    registry.set_level(Some("a"), "NONE").unwrap();
    assert_eq!(registry.put("a", avro("int")), Ok((1, 3)));
    assert_eq!(registry.delete("a", Some(1), true), Ok(Outcome::Deleted(vec![1])));
    assert_eq!(registry.served(1), Ok(1), "version 3 still has the id");
    assert_eq!(registry.delete("a", None, true), Err(Code::SubjectNotDeleted));
    assert_eq!(registry.delete("a", None, false), Ok(Outcome::Deleted(vec![2, 3])));
    assert_eq!(registry.delete("a", None, false), Err(Code::SubjectDeleted));
    assert_eq!(registry.delete("a", None, true), Ok(Outcome::Deleted(vec![2, 3])));
    assert_eq!((registry.served(1), registry.state.configs.len()), (Err(Code::NoSchema), 0));
    assert_eq!(registry.put("a", avro("int")), Ok((3, 1)));
}

#[test]
fn a_read_only_subject_still_names_the_ids_that_it_has() {
    let mut registry = Logged::default();
    registry.put("a", avro("int")).unwrap();
    registry.set_mode(None, Some(Mode::ReadOnly), false).unwrap();
    assert_eq!(registry.put("a", avro("int")), Ok((1, 1)));
    assert_eq!(registry.put("a", avro("long")), Err(Code::ReadOnly));
    assert_eq!(registry.delete("a", None, false), Err(Code::ReadOnly));
    assert_eq!(registry.set_level(Some("a"), "NONE"), Err(Code::ReadOnly));
    registry.set_mode(Some("a"), Some(Mode::ReadWrite), false).unwrap();
    assert_eq!((registry.put("a", avro("long")), registry.put("b", avro("int"))), (Ok((2, 2)), Err(Code::ReadOnly)));
}

#[test]
fn an_import_brings_numbers_that_are_free() {
    let mut registry = Logged::default();
    registry.put("a", avro("int")).unwrap();
    assert_eq!(registry.register(imported("a", avro("string"), 50, 7)), Err(Code::NotImporting));
    assert_eq!(registry.set_mode(Some("a"), Some(Mode::Import), false), Err(Code::HasVersions));
    registry.set_mode(Some("a"), Some(Mode::Import), true).unwrap();
    let mut with_guid = imported("a", avro("string"), 50, 7);
    with_guid.imported.as_mut().unwrap().guid = Some(9);
    assert_eq!([(); 2].map(|()| registry.register(with_guid.clone())), [Ok((50, 7)); 2]);
    assert_eq!(registry.view().schema(&SchemaName::Guid(9)).unwrap().id, 50);
    for (id, version) in [(50, 8), (51, 7), (0, 8)] {
        assert_eq!(registry.register(imported("a", avro("null"), id, version)), Err(Code::IdTaken));
    }
    assert_eq!(registry.put("a", avro("null")), Err(Code::Importing));
    assert_eq!(registry.put("b", avro("null")), Ok((51, 1)));
    registry.register(imported("a", avro("bytes"), i32::MAX, 8)).unwrap();
    assert_eq!(registry.put("c", avro("float")), Err(Code::NoIdsLeft));
}

#[test]
fn a_version_stays_while_another_one_refers_to_it() {
    let mut registry = Logged::default();
    assert_eq!(registry.put("b", referring(avro("F"), "a", 1)), Err(Code::BadSchema));
    registry.put("a", definition(Avro, "{'type':'fixed','name':'F','size':1}")).unwrap();
    assert_eq!(registry.put("j", referring(definition(Json, "{}"), "a", 1)), Err(Code::BadSchema));
    assert_eq!([0, 1].map(|version| registry.put("b", referring(avro("F"), "a", version))), [Ok((2, 1)); 2]);
    assert_eq!(
        registry
            .view()
            .referenced_by(&registry.view().version("a", None, Deleted::Excluded).unwrap(), Deleted::Excluded),
        [2]
    );
    assert_eq!(registry.delete("a", None, false), Err(Code::Referenced));
    for subject in ["b", "a"] {
        registry.delete(subject, None, false).unwrap();
    }
    assert_eq!(registry.put("c", referring(avro("F"), "a", 1)), Err(Code::BadSchema));
    assert_eq!(registry.delete("a", None, true), Err(Code::Referenced), "id 2 is still served");
    for subject in ["b", "a"] {
        registry.delete(subject, None, true).unwrap();
    }
}

#[test]
fn references_are_bounded_in_depth_number_and_size() {
    let mut registry = Logged::default();
    registry.put("0", avro("int")).unwrap();
    let refused =
        (1..40).find(|at| registry.put(&at.to_string(), referring(avro("int"), &(at - 1).to_string(), 1)).is_err());
    assert_eq!(refused, Some(33));
    let all = (0..=32).fold(avro("int"), |own, at| referring(own, &at.to_string(), 1));
    assert_eq!(registry.put("all", all), Err(Code::BadSchema), "the order of references does not hide their depth");
    let large = |bytes| definition(Json, &format!("{{}}{}", " ".repeat(bytes)));
    assert_eq!(registry.put("large", large(crate::TEXT_BYTES_MAX)), Err(Code::BadSchema));
    for (count, found, wanted) in [(1001, large(0), "1000 schemas"), (9, large(500_000), "4194304 bytes")] {
        let mut bundle = crate::Bundle::new((0..count).fold(large(0), |own, at| referring(own, &at.to_string(), 1)));
        let error = (0..count).find_map(|_| bundle.add(bundle.missing().unwrap(), Some(found.clone())).err());
        assert!(error.unwrap().to_string().contains(wanted));
    }
    let mut circle = crate::Bundle::new(referring(avro("int"), "a", 1));
    circle.add(SubjectVersion::new("a", 1), Some(circle.own().clone())).unwrap();
    assert!(crate::Schema::compile(&circle).unwrap_err().to_string().contains("circle"));
}

#[test]
fn a_client_sees_only_the_subjects_that_it_may_read() {
    let mut registry = Logged::default();
    for (subject, of) in [("own", "int"), ("other", "int"), ("other", "long")] {
        registry.put(subject, avro(of)).unwrap();
    }
    let view = View::new(Arc::new(registry.state), |subject| subject == "own");
    assert_eq!(Vec::from_iter(view.all_after("", true).map(|it| it.at.subject)), ["own"]);
    assert_eq!(view.registered(&SchemaName::Id(1)).unwrap().versions, [SubjectVersion::new("own", 1)]);
    assert_eq!(view.schema(&SchemaName::Id(2)).unwrap_err().code, Code::NoSchema);
    assert_eq!(view.versions("other", Deleted::Excluded).unwrap_err().code, Code::Denied);
    assert_eq!(view.look_up(&asked("own", avro("long")), Deleted::Excluded).unwrap_err().code, Code::NoSchema);
    assert_eq!(view.conflicts(&asked("own", referring(avro("int"), "other", 1)), None).unwrap_err().code, Code::Denied);
}

#[test]
fn a_restore_keeps_ids_and_skips_a_thousand() {
    let mut old = Logged::default();
    let mut new = Logged::default();
    let mut used = Logged::default();
    for name in ["int", "long"] {
        old.put("a", avro(name)).unwrap();
    }
    old.delete("a", Some(1), false).unwrap();
    old.set_level(Some("a"), "FULL").unwrap();
    old.set_mode(Some("a"), Some(Mode::ReadOnly), false).unwrap();
    let restore = Change::Restore(Arc::new(old.state.clone()));
    new.change(&restore).unwrap();
    assert_eq!(new.state, Registry { last_id: 1002, ..old.state.clone() });
    assert_eq!(new.state.decide(&restore).unwrap().records, []);
    assert_eq!(new.put("b", avro("null")), Ok((1003, 1)));
    used.put("b", avro("null")).unwrap();
    assert_eq!((used.state.differing_ids(&old.state), used.change(&restore).is_err()), (vec![1], true));
}
