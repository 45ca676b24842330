use std::time::Duration;

use liftbridge_kafka_codec::ErrorCode;

use super::*;

fn created(configs: &[(&'static str, &'static str)]) -> SettingOverrides {
    OwnConfigs::of_new_topic(configs.iter().map(|(name, value)| (*name, Some(*value)))).unwrap().1
}

fn altered(overrides: &SettingOverrides, change: impl FnOnce(&mut OwnConfigs)) -> SettingOverrides {
    let before = OwnConfigs::of(overrides, &StreamSettings::default());
    let mut after = before.clone();
    change(&mut after);
    let changes = after.changes_since(&before, &overrides.topic_configs);
    overrides.changed_by(&changes.set).without(&changes.unset)
}

fn shown(overrides: &SettingOverrides, name: &str) -> (Option<String>, String) {
    let config = describe(overrides, &StreamSettings::default(), 3).into_iter().find(|it| it.name == name).unwrap();
    (config.own, config.default)
}

fn settings(overrides: &SettingOverrides) -> StreamSettings {
    StreamSettings::default().with_overrides(overrides)
}

#[test]
fn compact_alone_turns_retention_off_and_remembers_it_for_later() {
    let compacted = created(&[("cleanup.policy", "compact"), ("retention.ms", "5000")]);
    assert!(is_only_compacted(&compacted, &StreamSettings::default()));
    assert_eq!(shown(&compacted, "retention.ms").0.as_deref(), Some("5000"));
    let both = altered(&compacted, |own| own.change_list("cleanup.policy", Some("delete"), true).unwrap());
    assert_eq!(
        (settings(&both).compact_enabled, settings(&both).retention_max_age),
        (true, Some(Duration::from_secs(5)))
    );
    assert_eq!(shown(&both, "cleanup.policy").0.as_deref(), Some("compact,delete"));
    assert_eq!(altered(&both, OwnConfigs::clear), created(&[]));
}

#[test]
fn a_setting_of_another_listener_is_shown_and_outlasts_other_changes() {
    let (age, compression) = (Some(Duration::from_secs(9)), "zstd:7".parse().ok());
    let native = SettingOverrides {
        retention_max_age: age,
        compression,
        retention_max_messages: Some(5),
        ..created(&[("retention.ms", "1")])
    };
    assert_eq!(shown(&native, "retention.ms"), (Some("9000".to_owned()), "604800000".to_owned()));
    let changed = altered(&native, |own| own.set("segment.bytes", Some("1048576")).unwrap());
    assert_eq!(changed, SettingOverrides { segment_max_bytes: Some(1_048_576), ..native });
    assert_eq!(shown(&changed, "min.insync.replicas"), (None, "2".to_owned()));
}

#[test]
fn limits_and_lags_have_kafkas_meanings() {
    let lags = [("min.compaction.lag.ms", "2000"), ("max.compaction.lag.ms", "9223372036854775807")];
    let own = settings(&created(&[("retention.ms", "-1"), ("retention.bytes", "0"), lags[0], lags[1]]));
    assert_eq!(
        (own.retention_max_age, own.retention_max_bytes, own.compact_lag_min),
        (None, Some(1), Duration::from_secs(2))
    );
    assert!(!own.topic_configs.listens());
    assert!(created(&[("liftbridge.subject", "orders")]).topic_configs.listens());
}

#[test]
fn unknown_names_and_wrong_values_are_refused() {
    let wrong = [
        ("retention", "1"),
        ("retention.ms", "1d"),
        ("cleanup.policy", "keep"),
        ("unclean.leader.election.enable", "true"),
    ];
    for (name, value) in wrong {
        assert_eq!(OwnConfigs::default().set(name, Some(value)).unwrap_err().code, ErrorCode::INVALID_CONFIG, "{name}");
    }
}

#[test]
fn deleting_the_config_ends_a_mirror_and_leaves_a_mount_closed() {
    use liftbridge_types::TopicConfigs;
    let is_ended = |it| !settings(&altered(it, |own| own.delete(TopicConfigs::MIRROR))).topic_configs.is_mirror();
    let mirror = created(&[(TopicConfigs::MIRROR, "true")]);
    let mut mount = mirror.clone();
    mount.topic_configs.set(TopicConfigs::INFLOW, "mount");
    assert_eq!([is_ended(&mirror), is_ended(&mount)], [true, false]);
}

#[test]
fn the_policy_that_was_set_decides_whether_records_can_be_deleted() {
    let both = created(&[("cleanup.policy", "compact,delete"), ("retention.ms", "-1")]);
    assert!(!is_only_compacted(&both, &StreamSettings::default()));
}

#[test]
fn an_empty_policy_keeps_everything() {
    let kept = created(&[("cleanup.policy", ""), ("retention.ms", "5000")]);
    assert_eq!((settings(&kept).compact_enabled, settings(&kept).retention_max_age), (false, None));
    assert_eq!(shown(&kept, "cleanup.policy").0.as_deref(), Some(""));
    let deleted = altered(&kept, |own| own.change_list("cleanup.policy", Some("delete"), true).unwrap());
    assert_eq!(settings(&deleted).retention_max_age, Some(Duration::from_secs(5)));
}

#[test]
fn the_configs_of_tiered_storage_are_the_settings_of_the_stream() {
    let tiered =
        created(&[("remote.storage.enable", "true"), ("local.retention.ms", "5000"), ("local.retention.bytes", "70")]);
    let StreamSettings { tiered: is_tiered, local_retention, local_retention_bytes, .. } = settings(&tiered);
    assert_eq!((is_tiered, local_retention, local_retention_bytes), (true, Some(Duration::from_secs(5)), Some(70)));
    let stopped = altered(&tiered, |own| own.set("remote.log.copy.disable", Some("true")).unwrap());
    assert_eq!((stopped.tiered, shown(&stopped, "remote.storage.enable").0.as_deref()), (Some(false), Some("true")));
    assert_eq!(altered(&stopped, |own| own.delete("remote.log.copy.disable")), tiered);
    let by_another_listener = SettingOverrides { tiered: Some(false), ..tiered };
    assert_eq!(shown(&by_another_listener, "remote.storage.enable").0.as_deref(), Some("false"));
    assert_eq!(created(&[("local.retention.ms", "-2")]).local_retention, Some(Duration::ZERO));
}

#[test]
fn a_level_belongs_to_the_codec_of_the_topic() {
    let zstd =
        created(&[("compression.type", "zstd"), ("compression.zstd.level", "5"), ("compression.gzip.level", "2")]);
    assert_eq!(zstd.compression, "zstd:5".parse().ok());
}

#[test]
fn a_topic_of_kafka_3_keeps_its_policy_and_its_limit_on_times() {
    let old = created(&[
        ("cleanup.policy", "compact"),
        ("message.format.version", "2.8-IV1"),
        ("message.downconversion.enable", "false"),
        ("message.timestamp.difference.max.ms", "70"),
    ]);
    assert!(is_only_compacted(&old, &StreamSettings::default()));
    assert_eq!(
        liftbridge_broker::StreamPolicy::new(&settings(&old), 1).kafka_rules(liftbridge_types::Codec::None, 100).times,
        30..=170
    );
}

#[test]
fn a_size_limit_keeps_at_least_its_size_once_it_is_set_by_this_protocol() {
    use liftbridge_types::TopicConfigs;
    let rule = |overrides: &SettingOverrides| overrides.topic_configs.get::<String>(TopicConfigs::BYTES_RULE);
    let at_least = Some(TopicConfigs::AT_LEAST.to_owned());
    assert_eq!(rule(&created(&[("retention.bytes", "4096")])), at_least);

    let stored = SettingOverrides { retention_max_bytes: Some(4096), ..SettingOverrides::default() };
    assert_eq!(rule(&altered(&stored, |own| own.set("retention.ms", Some("5")).unwrap())), None);
    assert_eq!(rule(&altered(&stored, |own| own.set("retention.bytes", Some("4096")).unwrap())), at_least);
}

#[test]
fn a_new_topic_removes_its_tombstones_after_kafkas_default_or_its_own_time() {
    let time = |overrides: &SettingOverrides| overrides.topic_configs.delete_retention();
    assert_eq!(time(&created(&[])), Some(Duration::from_hours(24)));
    let short = created(&[("delete.retention.ms", "100")]);
    assert_eq!(time(&short), Some(Duration::from_millis(100)));
    assert_eq!(time(&altered(&short, |own| own.delete("delete.retention.ms"))), Some(Duration::from_hours(24)));
}

#[test]
fn only_what_kafka_would_refuse_is_shown_as_read_only() {
    let portable = |overrides: &SettingOverrides| {
        let described = describe(overrides, &StreamSettings::default(), 3).into_iter();
        Vec::from_iter(described.filter(|it| it.own.is_some() && !it.is_shown_read_only).map(|it| it.name))
    };
    let refused = created(&[
        ("liftbridge.schema.check", "id"),
        ("liftbridge.mirror", "true"),
        ("confluent.key.schema.validation", "true"),
        ("redpanda.value.schema.id.validation", "true"),
        ("message.format.version", "2.8-IV1"),
        ("remote.storage.enable", "true"),
        ("segment.bytes", "1048575"),
    ]);
    assert_eq!(portable(&refused), [""; 0]);
    let large = SettingOverrides { segment_max_bytes: Some(1 << 31), ..SettingOverrides::default() };
    assert_eq!(portable(&large), [""; 0]);
    let taken = created(&[("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("retention.ms", "-1")]);
    assert_eq!(portable(&taken), ["cleanup.policy", "retention.ms", "segment.bytes"]);
}
