use std::collections::BTreeSet;

use super::*;
use crate::{SchemaSettings, SettingOverrides, StreamSetting, StreamSettings};

fn changes(settings: &[(&str, &str)]) -> SettingChanges {
    let mut changes = SettingChanges::default();
    for (name, text) in settings {
        changes.assign(SettingDefinition::named(name).unwrap(), text).unwrap();
    }
    changes
}

#[test]
fn each_row_has_its_own_names_and_a_valid_default() {
    let mut names = BTreeSet::new();
    for row in SettingDefinition::all() {
        assert!(names.insert(row.name) && row.kafka_config.is_none_or(|config| names.insert(config)), "{}", row.name);
        if let Some(field) = row.field() {
            assert_eq!(field.name(), row.name, "the rows have the order of `StreamSetting`");
        }
        if let Some(default) = row.config_default() {
            assert!(row.kafka_config.is_some(), "{}", row.name);
            assert_eq!(row.check_config(default).as_deref(), Ok(default), "{}", row.name);
        }
    }
}

#[test]
fn each_value_that_is_shown_can_be_set_again() {
    let server = StreamSettings { tiered: true, min_isr: Some(2), ..StreamSettings::default() };
    for shown in server.describe(&SettingOverrides::default()) {
        let own = changes(&[(shown.definition.name, &shown.value)]).for_new_stream();
        let set = server.describe(&own).into_iter().filter(|it| it.is_own).map(|it| (it.definition.name, it.value));
        assert_eq!(Vec::from_iter(set), [(shown.definition.name, shown.value)]);
    }
}

#[test]
fn no_minimum_of_replicas_means_the_default() {
    for text in ["0", "-1", "majority"] {
        assert_eq!(changes(&[("min-isr", text)]).unset, [StreamSetting::MinIsr]);
    }
}

#[test]
fn turning_a_check_off_removes_confluents_name_for_it() {
    let mut own = SettingOverrides::default();
    own.topic_configs.set("confluent.value.schema.validation", "true");
    let changed = own.changed_by(&changes(&[("schema-check", "off")]).set);
    assert!(!SchemaSettings::of(&changed.topic_configs).is_on());
}

#[test]
fn configs_have_bytes_and_milliseconds() {
    for (kind, text, stored) in [(SettingKind::Size, "1KiB", "1024"), (SettingKind::Duration, "2m", "120000")] {
        assert_eq!(kind.print_config(kind.parse(text).unwrap()), stored);
        assert_eq!(kind.print(kind.parse_config(stored).unwrap()), text);
    }
}

#[test]
fn the_changes_between_two_settings_lead_from_one_to_the_other() {
    let before = changes(&[("sync", "never"), ("tiered", "true"), ("schema-check", "id")]).for_new_stream();
    let after = changes(&[("sync", "commit"), ("schema-failures", "count")]).for_new_stream();
    let between = SettingChanges::between(&before, &after);
    assert_eq!(before.changed_by(&between.set).without(&between.unset), after);
}

#[test]
fn a_mirror_keeps_the_settings_that_depend_on_its_cluster() {
    let mirrored = StreamSettings::default().for_mirror();
    let kept = StreamSetting::all().filter(|it| !it.definition().is_in(&mirrored)).map(StreamSetting::name);
    assert_eq!(
        Vec::from_iter(kept).join(" "),
        "compact-max-goroutines auto-pause-time auto-pause-disable-if-subscribers min-isr encryption sync tiered \
         local-retention"
    );
}

#[test]
fn a_negative_limit_is_none_and_a_flag_is_no_value() {
    for (kind, negative) in [(SettingKind::Size, "-1KiB"), (SettingKind::Count, "-7"), (SettingKind::Duration, "-1s")] {
        let none = kind.parse("0").unwrap();
        assert_eq!([kind.parse("-1"), kind.parse(negative)], [Ok(none.clone()), Ok(none)]);
        assert!(["", "-", "--sync", "x"].iter().all(|text| kind.parse(text).is_err()), "{kind:?}");
    }
}
