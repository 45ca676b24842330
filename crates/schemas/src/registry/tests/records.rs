//! The records of `__schemas`, and the state that follows from them.

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::testing::{damaged, quoted};

/// Each kind of record.
fn history() -> Logged {
    let mut registry = Logged::default();
    let mut full = referring(definition(Json, "{ }"), "a/b", 1);
    full.metadata = quoted("{'m':1}");
    full.rule_set = quoted("{'r':2}");
    registry.put("a/b", definition(Json, "true")).unwrap();
    registry.put("c", full).unwrap();
    let config = Some(Config {
        level: Some(Level::default()),
        is_lenient: Some(true),
        normalizes: Some(false),
        ..Config::default()
    });
    registry.change(&Change::Configure { subject: None, config }).unwrap();
    registry.set_level(Some("c"), "full").unwrap();
    registry.set_mode(Some("c"), Some(Mode::Import), true).unwrap();
    registry.delete("c", None, false).unwrap();
    registry.delete("c", None, true).unwrap();
    registry.put("d", avro("int")).unwrap();
    registry.put("e", definition(Protobuf, "message M { optional M a = 2; optional bool b = 1; }")).unwrap();
    registry.records.push(RecordContent::LastId(1004).encode());
    registry
}

fn rebuilt<'a>(records: impl IntoIterator<Item = &'a Record>) -> Registry {
    let mut state = Registry::default();
    records.into_iter().for_each(|it| state.apply(it.key.as_bytes(), &it.value));
    state
}

/// The hashes are part of the format: with other ones, a known schema would get a second id.
#[test]
fn the_format_of_records_is_fixed() {
    let line = |it: &Record| format!("{} ={}\n", it.key, str::from_utf8(&it.value).unwrap().replace('\x01', " 01 "));
    let records = history().records;
    assert_eq!(String::from_iter(records.iter().map(line)), include_str!("records.txt"));
    for record in records {
        assert_eq!(RecordContent::decode(record.key.as_bytes(), &record.value).unwrap().encode(), record);
    }
}

#[test]
fn a_record_that_cannot_be_read_stops_changes_and_every_not_found() {
    for (key, value) in
        [("last", "\x021"), ("other", "\x011"), ("schema/1", ""), ("version/x/a", ""), ("mode", "\x01{")]
    {
        let mut registry = Logged::default();
        registry.put("a", avro("int")).unwrap();
        registry.state.apply(key.as_bytes(), value.as_bytes());
        assert!(registry.state.damage().is_some(), "{key}");
        assert_eq!((registry.put("a", avro("int")), registry.put("a", avro("long"))), (Ok((1, 1)), Err(Code::Damaged)));
        assert_eq!((registry.served(1), registry.served(2)), (Ok(1), Err(Code::Unavailable)));
    }
}

fn any_change() -> impl Strategy<Value = Change> {
    let subject = || select(vec!["a", "b/c"]);
    let scope = move || prop::option::of(subject().prop_map(str::to_owned));
    let schema = move || {
        let plain = select(vec!["int", "long", "double", "string"]).prop_map(avro);
        let target = prop::option::weighted(0.2, (subject(), 0..3_u32));
        (plain, target).prop_map(|(own, target)| target.into_iter().fold(own, |own, it| referring(own, it.0, it.1)))
    };
    let import = (subject(), schema(), 1..8, 1..4_u32).prop_map(|it| imported(it.0, it.1, it.2, it.3));
    let config =
        select(vec!["NONE", "FORWARD"]).prop_map(|it| Config { level: Level::named(it).ok(), ..Config::default() });
    let mode = prop::option::of(select(vec![Mode::ReadWrite, Mode::ReadOnly, Mode::Import]));
    prop_oneof![
        6 => (subject(), schema()).prop_map(|(subject, it)| Change::Register(Box::new(asked(subject, it)))),
        2 => import.prop_map(|it| Change::Register(Box::new(it))),
        8 => (subject(), prop::option::of(1..4_u32), any::<bool>())
            .prop_map(|it| Change::Delete { subject: it.0.into(), version: it.1, is_permanent: it.2 }),
        1 => (scope(), prop::option::of(config)).prop_map(|(subject, config)| Change::Configure { subject, config }),
        1 => (scope(), mode).prop_map(|(subject, mode)| Change::SetMode { subject, mode, is_forced: true }),
    ]
}

proptest! {
    #[test]
    fn an_id_keeps_its_schema_and_compaction_keeps_the_state(
        changes in prop::collection::vec(any_change(), 1..60),
        compacted_end: Index,
    ) {
        let mut registry = Logged::default();
        let mut given = BTreeMap::new();
        for change in changes {
            if let Ok(Outcome::Registered(entry)) = registry.change(&change) {
                prop_assert_eq!(registry.state.entry(&entry.at), Some(entry.clone()));
                let own = &entry.schema.definition;
                prop_assert_eq!(&*given.entry(entry.schema.id).or_insert_with(|| own.clone()), own);
            }
            let state = &registry.state;
            prop_assert!(state.versions.values().all(|it| state.schemas.contains_key(&it.id)));
            for stored in state.schemas.values() {
                prop_assert!(state.uses_of(stored.id).count() > 0 && state.bundle(stored.definition.clone()).is_ok());
            }
        }
        let Logged { state, records } = &registry;
        prop_assert_eq!(state.damage(), None);
        for end in [0, compacted_end.index(records.len() + 1), records.len()] {
            let is_kept = |at: &usize| *at >= end || records[at + 1..].iter().all(|it| it.key != records[*at].key);
            let kept = Vec::from_iter((0..records.len()).filter(is_kept).map(|at| &records[at]));
            prop_assert_eq!(&rebuilt(kept.iter().copied()), state);
            if end == records.len() {
                prop_assert_eq!(&rebuilt(kept.into_iter().filter(|it| !it.value.is_empty())), state);
            }
        }
    }

    #[test]
    fn no_damaged_record_panics(
        (records, at, bytes) in (Just(history().records), any::<Index>()).prop_flat_map(|(records, at)| {
            let Record { key, value } = at.get(&records).clone();
            (Just(records), Just(at), damaged([key.as_bytes(), b"\0", &value].concat()))
        }),
        change in any_change(),
    ) {
        let mut state = rebuilt(&records[..at.index(records.len())]);
        let mut parts = bytes.splitn(2, |it| *it == 0);
        state.apply(parts.next().unwrap(), parts.next().unwrap_or_default());
        drop((state.decide(&change), state.decide(&Change::Register(Box::new(asked("c", definition(Json, "{}")))))));
    }
}
