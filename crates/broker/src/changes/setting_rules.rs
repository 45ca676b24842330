//! Notes in a stream's settings which rule a value was set under. So an upgrade changes nothing for the values that
//! were stored before it: they have no such note.

use liftbridge_types::{JetStreamSettings, SettingOverrides, StreamSetting, TopicConfigs};

use crate::errors::ChangeStreamError;

/// Completes the `changes` of a client. `stored` are the stream's present configs. A listener that means another rule
/// has noted that already.
pub(super) fn note_rules(changes: &mut SettingOverrides, unset: &[StreamSetting], stored: &TopicConfigs) {
    let limit = |value: Option<u64>, setting| match unset.contains(&setting) {
        true => Some(Change::Lifted),
        false => value.map(|value| if value > 0 { Change::Set } else { Change::Lifted }),
    };
    let bytes = limit(changes.retention_max_bytes, StreamSetting::RetentionMaxBytes);
    let messages = limit(changes.retention_max_messages, StreamSetting::RetentionMaxMessages);
    let configs = &mut changes.topic_configs;
    let time = configs.get::<String>(TopicConfigs::DELETE_RETENTION);
    let time = time.map(|time| if time.is_empty() { Change::Lifted } else { Change::Set });
    let mut note = |change, name, rule| match change {
        _ if configs.get::<String>(name).is_some() => {}
        Some(Change::Set) => configs.set(name, rule),
        Some(Change::Lifted) if stored.get::<String>(name).is_some() => configs.set(name, ""),
        Some(Change::Lifted) | None => {}
    };
    note(bytes, TopicConfigs::BYTES_RULE, TopicConfigs::AT_MOST);
    note(messages, TopicConfigs::MESSAGES_RULE, TopicConfigs::AT_MOST);
    note(time, TopicConfigs::REMOVES_TOMBSTONES, "true");
}

/// The configuration of a JetStream stream is the only source of the settings that it covers. Only JetStream's API
/// changes them, which sends that configuration along.
pub(super) fn check_jetstream(
    stored: &SettingOverrides,
    changes: &SettingOverrides,
    unset: &[StreamSetting],
) -> Result<(), ChangeStreamError> {
    let is_own = JetStreamSettings::are_in(&stored.topic_configs) && !stored.topic_configs.has_inflow();
    if !is_own || JetStreamSettings::are_in(&changes.topic_configs) {
        return Ok(());
    }
    let covered = |all: &SettingOverrides| SettingOverrides {
        retention_max_bytes: all.retention_max_bytes,
        retention_max_messages: all.retention_max_messages,
        retention_max_age: all.retention_max_age,
        compact_enabled: all.compact_enabled,
        auto_pause_time: all.auto_pause_time,
        optimistic_concurrency_control: all.optimistic_concurrency_control,
        sync: all.sync,
        duplicate_window: all.duplicate_window,
        topic_configs: covered_configs(&all.topic_configs),
        ..SettingOverrides::default()
    };
    if covered(stored) == covered(&stored.changed_by(changes).without(unset)) {
        Ok(())
    } else {
        Err(ChangeStreamError::OfJetStream)
    }
}

fn covered_configs(all: &TopicConfigs) -> TopicConfigs {
    let others = [TopicConfigs::LISTENS, TopicConfigs::MIRROR, TopicConfigs::MESSAGES_RULE];
    let covered = all.iter().filter(|(name, _)| name.starts_with(JetStreamSettings::CONFIG) || others.contains(name));
    covered.map(|(name, text)| (name.to_owned(), text.to_owned())).collect()
}

/// What a client does to a limit.
#[derive(Clone, Copy)]
enum Change {
    Set,
    Lifted,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_rule(mut changes: SettingOverrides, unset: &[StreamSetting], stored: &TopicConfigs) -> Option<String> {
        note_rules(&mut changes, unset, stored);
        changes.topic_configs.get(TopicConfigs::BYTES_RULE)
    }

    #[test]
    fn a_limit_is_an_upper_one_unless_its_listener_says_otherwise() {
        let none = TopicConfigs::default();
        let mut limit = SettingOverrides { retention_max_bytes: Some(100), ..SettingOverrides::default() };
        assert_eq!(bytes_rule(limit.clone(), &[], &none).as_deref(), Some(TopicConfigs::AT_MOST));
        limit.topic_configs.set(TopicConfigs::BYTES_RULE, TopicConfigs::AT_LEAST);
        assert_eq!(bytes_rule(limit, &[], &none).as_deref(), Some(TopicConfigs::AT_LEAST));
    }

    #[test]
    fn a_rule_stays_until_its_limit_is_changed() {
        let mut stored = TopicConfigs::default();
        stored.set(TopicConfigs::BYTES_RULE, TopicConfigs::AT_LEAST);
        let other = SettingOverrides { retention_max_messages: Some(5), ..SettingOverrides::default() };
        assert_eq!(bytes_rule(other.clone(), &[], &stored), None);
        assert_eq!(bytes_rule(other, &[StreamSetting::RetentionMaxBytes], &stored).as_deref(), Some(""));
    }
}
