//! Which settings of its source a stream gets. They are the applied ones, because the servers' defaults may differ.

use liftbridge_proto::v1::LinkPattern;
use liftbridge_types::{SchemaSettings, SettingOverrides, StreamSettings, TopicConfigs};

/// The topic configs that belong to each cluster.
const LOCAL_CONFIGS: [&str; 4] =
    [TopicConfigs::MIRROR, TopicConfigs::INFLOW, TopicConfigs::LOCAL_RETENTION_BYTES, "remote.log.copy.disable"];

/// What a source tells. `encryption` is among it, but does not follow.
pub(crate) fn exported(applied: &StreamSettings) -> SettingOverrides {
    let configs = applied.topic_configs.iter().filter(|(name, _)| !LOCAL_CONFIGS.contains(name));
    SettingOverrides {
        retention_max_bytes: Some(applied.retention_max_bytes.unwrap_or_default()),
        retention_max_messages: Some(applied.retention_max_messages.unwrap_or_default()),
        retention_max_age: Some(applied.retention_max_age.unwrap_or_default()),
        cleaner_interval: Some(applied.cleaner_interval),
        segment_max_bytes: Some(applied.segment_max_bytes),
        segment_max_age: Some(applied.segment_max_age.unwrap_or_default()),
        compact_enabled: Some(applied.compact_enabled),
        optimistic_concurrency_control: Some(applied.optimistic_concurrency_control),
        compression: Some(applied.compression),
        duplicate_window: Some(applied.duplicate_window),
        encryption: Some(applied.encryption),
        topic_configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        ..SettingOverrides::default()
    }
}

/// The change that makes `own` follow. `old_name` is the name in the source, if that is another one.
pub(crate) fn changes_to_follow(
    theirs: &SettingOverrides,
    own: &SettingOverrides,
    options: &LinkPattern,
    old_name: Option<&str>,
) -> SettingOverrides {
    let kept = Vec::from_iter(options.own_settings.iter().filter_map(|name| name.parse().ok()));
    // The source's word is not trusted with the settings of this cluster.
    let mut changes = exported(&StreamSettings::default().with_overrides(theirs)).without(&kept);
    changes.encryption = None;
    old_name.inspect(|name| SchemaSettings::keep_subjects(&mut changes.topic_configs, name));
    for (name, _) in own.topic_configs.iter().filter(|(name, _)| !LOCAL_CONFIGS.contains(name)) {
        if changes.topic_configs.get::<String>(name).is_none() {
            changes.topic_configs.set(name, "");
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_mirror_follows_all_but_its_own_settings_and_stays_a_mirror() {
        let mut source = StreamSettings { retention_max_age: None, min_isr: Some(3), ..StreamSettings::default() };
        source.retention_max_bytes = Some(7);
        source.topic_configs.set(TopicConfigs::INFLOW, "import");
        let mut own = SettingOverrides { retention_max_bytes: Some(9), ..SettingOverrides::default() };
        own.topic_configs.set(TopicConfigs::INFLOW, "link");
        own.topic_configs.set(TopicConfigs::COMPACTION_LAG_MIN, "5");
        let options = LinkPattern { own_settings: vec!["retention-max-bytes".to_owned()], ..LinkPattern::default() };
        let new = own.changed_by(&changes_to_follow(&exported(&source), &own, &options, None));
        assert_eq!(
            (new.retention_max_age, new.retention_max_bytes, new.min_isr),
            (Some(Duration::ZERO), Some(9), None)
        );
        assert_eq!(Vec::from_iter(new.topic_configs.iter()), [(TopicConfigs::INFLOW, "link")]);
    }
}
