//! The versions that only a former source has.

use super::*;

/// Two registries that shared the schema 1 in the subject `a`, until `new` took over.
struct Parted {
    old: Logged,
    new: Logged,
}

impl Parted {
    fn after_takeover() -> Self {
        let mut new = Logged::default();
        new.set_level(None, "NONE").unwrap();
        new.put("a", avro("int")).unwrap();
        let old = Logged { state: new.state.clone(), records: Vec::new() };
        new.change(&Change::SkipIds).unwrap();
        Self { old, new }
    }

    fn publish(&mut self) -> Result<(), Code> {
        for record in &self.old.records {
            if let Some(entry) = self.old.state.version_of_record(record.key.as_bytes(), &record.value) {
                let stray = StrayVersion::from_json(&self.old.state.stray_json(&entry)).unwrap();
                self.new.change(&Change::AddStray(Box::new(stray))).map_err(|error| error.code)?;
            }
        }
        Ok(())
    }

    fn ids(&self, subject: &str) -> Vec<i32> {
        self.new.state.entries(subject, Deleted::Excluded).map(|entry| entry.schema.id).collect()
    }
}

fn fixed(size: u32) -> SchemaDefinition {
    definition(Avro, &format!("{{'type': 'fixed', 'name': 'part', 'size': {size}}}"))
}

#[test]
fn a_stray_keeps_its_id_and_its_free_number() {
    let mut parted = Parted::after_takeover();
    parted.old.put("a", avro("long")).unwrap();
    parted.old.put("b", avro("int")).unwrap();
    parted.publish().unwrap();
    assert_eq!(parted.new.state, Registry { last_id: 1001, ..parted.old.state });
}

#[test]
fn the_latest_version_of_the_new_source_stays_the_latest() {
    for text in ["long", "string"] {
        let mut parted = Parted::after_takeover();
        parted.old.put("a", avro("long")).unwrap();
        parted.new.put("a", avro(text)).unwrap();
        for _ in 0..2 {
            parted.publish().unwrap();
            assert_eq!(parted.ids("a"), [1, 1002, 2, 1002]);
        }
        assert_eq!(parted.new.put("a", avro(text)), Ok((1002, 4)));
    }
}

#[test]
fn a_reference_follows_its_schema_to_another_number() {
    let mut parted = Parted::after_takeover();
    let list = referring(definition(Avro, "{'type': 'array', 'items': 'part'}"), "part", 1);
    parted.old.put("part", fixed(1)).unwrap();
    parted.old.put("list", list.clone()).unwrap();
    parted.new.put("part", fixed(2)).unwrap();
    parted.new.put("list", list).unwrap();
    for _ in 0..2 {
        parted.publish().unwrap();
        assert_eq!(parted.ids("list"), [1003, 3, 1003]);
    }
    let target = &parted.new.state.schemas[&3].definition.references[0].target;
    assert_eq!(parted.new.state.entry(target).unwrap().schema.id, 2);
}

#[test]
fn a_deleted_stray_still_decodes_and_deletes_nothing() {
    let mut parted = Parted::after_takeover();
    parted.old.put("a", avro("long")).unwrap();
    parted.old.delete("a", None, false).unwrap();
    parted.publish().unwrap();
    assert_eq!(parted.ids("a"), [1]);
    assert_eq!(parted.new.served(2), Ok(2));
}

#[test]
fn an_id_that_means_another_schema_is_refused() {
    let mut parted = Parted::after_takeover();
    parted.old.change(&Change::SkipIds).unwrap();
    parted.old.put("a", avro("long")).unwrap();
    parted.new.put("a", avro("string")).unwrap();
    assert_eq!(parted.publish(), Err(Code::IdTaken));
}
