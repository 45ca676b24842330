//! Which settings of its source a stream gets. They are the applied ones, because the servers' defaults may differ.

use liftbridge_proto::v1::LinkPattern;
use liftbridge_types::{SchemaSettings, SettingDefinition, SettingOverrides, StreamSettings, TopicConfigs};

/// The settings that a source describes to its mirrors. A mirror does not follow `encryption`. It only needs to know of
/// it, so that the copy of an encrypted stream is not stored in plain text by mistake.
pub(crate) fn exported(applied: &StreamSettings) -> SettingOverrides {
    SettingOverrides { encryption: Some(applied.encryption), ..applied.for_mirror() }
}

/// The change that makes the `current` settings follow the source's. `source_name` is the name in the source, if that
/// is another one.
pub(crate) fn changes_to_follow(
    theirs: &SettingOverrides,
    current: &SettingOverrides,
    options: &LinkPattern,
    source_name: Option<&str>,
) -> SettingOverrides {
    // A source must not decide the settings that belong to this cluster, whatever it sends.
    let mut changes = StreamSettings::default().with_overrides(theirs).for_mirror();
    if let Some(name) = source_name {
        SchemaSettings::keep_subjects(&mut changes.topic_configs, name);
    }
    for (name, _) in current.topic_configs.iter().filter(|(name, _)| TopicConfigs::is_mirrored(name)) {
        if changes.topic_configs.get::<String>(name).is_none() {
            changes.topic_configs.set(name, "");
        }
    }
    for kept in options.own_settings.iter().filter_map(|name| SettingDefinition::named(name).ok()) {
        kept.remove_from(&mut changes);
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
        let mut current = SettingOverrides { retention_max_bytes: Some(9), ..SettingOverrides::default() };
        current.topic_configs.set(TopicConfigs::INFLOW, "link");
        current.topic_configs.set(TopicConfigs::COMPACTION_LAG_MIN, "5");
        let options = LinkPattern { own_settings: vec!["retention-max-bytes".to_owned()], ..LinkPattern::default() };
        let new = current.changed_by(&changes_to_follow(&exported(&source), &current, &options, None));
        assert_eq!(
            (new.retention_max_age, new.retention_max_bytes, new.min_isr),
            (Some(Duration::ZERO), Some(9), None)
        );
        assert_eq!(Vec::from_iter(new.topic_configs.iter()), [(TopicConfigs::INFLOW, "link")]);
    }
}
