//! Which settings of its source a stream gets. They are the applied ones, because the servers' defaults may differ.

use liftbridge_proto::v1::{LinkPattern, StoredSource, StoredStream};
use liftbridge_types::{
    JetStreamSettings, SchemaSettings, SettingDefinition, SettingOverrides, StreamSettings, TopicConfigs,
};

/// The settings that a source describes to its mirrors. `encryption` follows by a rule of its own: a link turns it on,
/// and never off.
pub(crate) fn exported(applied: &StreamSettings) -> SettingOverrides {
    let mut exported = SettingOverrides { encryption: Some(applied.encryption), ..applied.for_mirror() };
    // A mirror does not follow it, but makes its own list of it.
    if let Some(listed) = applied.topic_configs.get::<String>(SchemaSettings::OTHER_REGISTRIES) {
        exported.topic_configs.set(SchemaSettings::OTHER_REGISTRIES, &listed);
    }
    exported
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
        // A former source may have removal records that its successor never got.
        if changes.topic_configs.get::<String>(name).is_none() && name != JetStreamSettings::REMOVALS {
            changes.topic_configs.set(name, "");
        }
    }
    for kept in options.own_settings.iter().filter_map(|name| SettingDefinition::named(name).ok()) {
        kept.remove_from(&mut changes);
    }
    changes
}

/// The options of a mirror, with all settings that it keeps local. `None` if the stream is no mirror.
pub(crate) fn mirror_options(stream: &StoredStream) -> Option<LinkPattern> {
    let mut options = stream.mirrored.as_ref()?.options.clone().unwrap_or_default();
    // Otherwise the short retention of a mirror would empty its former source after a switch.
    if stream.was_source {
        options.own_settings.extend_from_slice(&stream.own_settings);
    }
    Some(options)
}

/// Whether the operator lets this cluster store the source's encrypted messages as plain text.
pub(crate) fn allows_plain_text(source: &StoredSource) -> bool {
    source.options.as_ref().is_some_and(|options| options.is_unencrypted)
}

/// Why a client must not change the settings of a stream in this way. The link sets other changes back, but it cannot
/// undo what these do meanwhile.
pub(crate) fn objection(stream: &StoredStream, present: &StreamSettings, wanted: &StreamSettings) -> Option<String> {
    let mut sources = stream.mirrored.iter().chain(&stream.merged);
    if present.encryption && !wanted.encryption && sources.any(|it| it.is_encrypted && !allows_plain_text(it)) {
        return Some(
            "the stream copies encrypted messages: first repeat `links mirror` or `links merge` with `--unencrypted`"
                .to_owned(),
        );
    }

    let options = mirror_options(stream)?;
    let is_own = |name: &str| {
        options.own_settings.iter().any(|own| SettingDefinition::named(own).is_ok_and(|own| own.name == name))
    };
    let name = removing_changes(present, wanted).into_iter().find(|name| !is_own(name))?;
    Some(format!(
        "the stream is a mirror, and would lose messages that its source has: change `{name}` there, or first repeat \
         `links mirror` with `--own {name}`"
    ))
}

/// The names of the settings whose change removes messages.
fn removing_changes(present: &StreamSettings, wanted: &StreamSettings) -> Vec<&'static str> {
    let mut names = Vec::new();
    if is_lowered(present.retention_max_bytes, wanted.retention_max_bytes) {
        names.push("retention-max-bytes");
    }
    if is_lowered(present.retention_max_messages, wanted.retention_max_messages) {
        names.push("retention-max-messages");
    }
    if is_lowered(present.retention_max_age, wanted.retention_max_age) {
        names.push("retention-max-age");
    }
    if wanted.compact_enabled && !present.compact_enabled {
        names.push("compact-enabled");
    }
    names
}

/// `None` stands for no limit.
fn is_lowered<T: Ord>(present: Option<T>, wanted: Option<T>) -> bool {
    wanted.is_some_and(|wanted| present.is_none_or(|present| wanted < present))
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

    #[test]
    fn a_mirrors_own_limit_keeps_its_rule() {
        let mut current = SettingOverrides { retention_max_bytes: Some(9), ..SettingOverrides::default() };
        current.topic_configs.set(TopicConfigs::BYTES_RULE, TopicConfigs::AT_MOST);
        let options = LinkPattern { own_settings: vec!["retention-max-bytes".to_owned()], ..LinkPattern::default() };
        let changes = changes_to_follow(&exported(&StreamSettings::default()), &current, &options, None);
        let rule = current.changed_by(&changes).topic_configs.get::<String>(TopicConfigs::BYTES_RULE);
        assert_eq!(rule.as_deref(), Some(TopicConfigs::AT_MOST));
    }
}
