//! The configuration of a stream: its defaults, its rules, and the settings that follow from it.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_nats::ApiError;
use liftbridge_types::{
    DiscardPolicy, JetStreamSettings, RetentionPolicy, SettingOverrides, StreamName, Subject, SyncPolicy, TopicConfigs,
};
use serde::{Deserialize, Serialize};

use super::errors::{check, invalid_stream, name_mismatch, unless};
use super::json::{self, Unsupported, is_default};

/// The value of a limit that is not set.
pub(crate) const UNLIMITED: i64 = -1;
const DUPLICATE_WINDOW: i64 = 120_000_000_000;
const SHORTEST_TIME: i64 = 100_000_000;
const REPLICAS_MAX: i64 = 5;
/// Each pair of subjects is compared, also with those of the other streams.
pub(crate) const SUBJECTS_MAX: usize = 1024;
/// The API takes the messages on these subjects, so no stream could get them.
const API_SUBJECTS: [&str; 3] = ["$JS.API.>", "$JS.ACK.>", "$JS.FC.>"];

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported { field: "mirror", alternative: "mirror a stream of another cluster with `liftbridge-admin links`" },
    Unsupported { field: "mirror_direct", alternative: "read from the stream itself" },
    Unsupported { field: "sources", alternative: "give one stream all of the subjects" },
    Unsupported { field: "republish", alternative: "use a push consumer" },
    Unsupported { field: "subject_transform", alternative: "publish on the subject that is to be stored" },
    Unsupported { field: "placement", alternative: "move the replicas with the command `liftbridge-admin`" },
    Unsupported { field: "first_seq", alternative: "leave it out, and the first sequence is 1" },
    Unsupported { field: "sealed", alternative: "use `liftbridge-admin streams set-readonly`" },
    Unsupported { field: "subject_delete_marker_ttl", alternative: "leave it out, and set `allow_msg_ttl` instead" },
    Unsupported { field: "allow_msg_counter", alternative: "publish with an expected sequence" },
    Unsupported { field: "allow_msg_schedules", alternative: "delay a message with the header `Liftbridge-Delay`" },
    Unsupported { field: "template_owner", alternative: "create each stream by itself" },
];

/// The configuration of a stream, with JetStream's names. Times are in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StreamConfig {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    description: String,
    pub(crate) subjects: Vec<String>,
    pub(crate) retention: Retention,
    pub(crate) max_consumers: i64,
    max_msgs: i64,
    max_bytes: i64,
    max_age: i64,
    max_msgs_per_subject: i64,
    max_msg_size: i64,
    discard: Discard,
    storage: Storage,
    pub(crate) num_replicas: i64,
    #[serde(skip_serializing_if = "is_default")]
    no_ack: bool,
    duplicate_window: i64,
    compression: Compression,
    pub(crate) allow_direct: bool,
    pub(crate) deny_delete: bool,
    pub(crate) deny_purge: bool,
    allow_rollup_hdrs: bool,
    #[serde(skip_serializing_if = "is_default")]
    discard_new_per_subject: bool,
    pub(crate) consumer_limits: ConsumerLimits,
    allow_msg_ttl: bool,
    #[serde(skip_serializing_if = "is_default")]
    allow_atomic: bool,
    #[serde(skip_serializing_if = "is_default")]
    allow_batched: bool,
    #[serde(skip_serializing_if = "is_default")]
    persist_mode: PersistMode,
    #[serde(skip_serializing_if = "is_default")]
    metadata: BTreeMap<String, String>,
}

/// The defaults and the limits for the consumers of a stream. 0 sets none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ConsumerLimits {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) inactive_threshold: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) max_ack_pending: i64,
}

/// Declares a field's values. The first one is its default.
macro_rules! values {
    ($($(#[$doc:meta])* $name:ident: $default:ident $(| $other:ident)*;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub(crate) enum $name {
            #[default]
            $default,
            $($other,)*
        }
    )*};
}
pub(super) use values;

values! {
    Retention: Limits | Interest | Workqueue;
    Discard: Old | New;
    /// Only reported back, as are the next two. The messages are always synced to the disk.
    Storage: File | Memory;
    Compression: None | S2;
    PersistMode: Default | Async;
}

impl StreamConfig {
    /// Reads and checks the request that creates or updates the stream with this name, and fills in the defaults.
    pub(crate) fn of_request(name: &str, request: &[u8]) -> Result<Self, ApiError> {
        let mut fields = json::fields_of(request)?;
        let is_pedantic = fields.remove("pedantic").is_some_and(|value| value == true);
        json::remove_unsupported(&mut fields, UNSUPPORTED).map_err(invalid_stream)?;
        if let Some(limits) = fields.get_mut("consumer_limits").and_then(|it| it.as_object_mut()) {
            *limits = json::without_unset(std::mem::take(limits));
        }
        let asked: Self = json::read(fields)?;
        if asked.name != name {
            return Err(name_mismatch());
        }
        let limits =
            [asked.max_consumers, asked.max_msgs, asked.max_bytes, asked.max_msg_size, asked.max_msgs_per_subject];
        if is_pedantic && limits.iter().any(|limit| *limit < UNLIMITED) {
            return Err(ApiError::new(400, 10157, "pedantic mode: a limit must be set to -1 to be unlimited"));
        }
        let config = asked.with_defaults();
        config.check()?;
        Ok(config)
    }

    /// The configuration in the settings of a stream. `None` if those have none that this release can read.
    pub(crate) fn stored_in(settings: &SettingOverrides) -> Option<Self> {
        let configs = &settings.topic_configs;
        let mut config: Self = serde_json::from_str(&configs.get::<String>(JetStreamSettings::CONFIG)?).ok()?;
        // A restore may have lifted this limit, or replaced the subjects.
        let own = JetStreamSettings::of(configs)?;
        if own.age_max.is_none() {
            config.max_age = 0;
        }
        config.subjects = own.subjects.iter().map(|subject| subject.as_str().to_owned()).collect();
        Some(config)
    }

    fn with_defaults(mut self) -> Self {
        let limits = [&mut self.max_consumers, &mut self.max_msgs, &mut self.max_bytes, &mut self.max_msg_size];
        for limit in limits.into_iter().chain([&mut self.max_msgs_per_subject]).filter(|limit| **limit <= 0) {
            *limit = UNLIMITED;
        }
        if self.subjects.is_empty() {
            self.subjects.push(self.name.clone());
        }
        if self.num_replicas == 0 {
            self.num_replicas = 1;
        }
        if self.duplicate_window == 0 {
            self.duplicate_window =
                if self.max_age > 0 { self.max_age.min(DUPLICATE_WINDOW) } else { DUPLICATE_WINDOW };
        }
        json::remove_own_metadata(&mut self.metadata);
        self
    }

    fn check(&self) -> Result<(), ApiError> {
        if self.name.contains(['/', '\\']) {
            return Err(ApiError::new(400, 10128, "Stream name can not contain path separators"));
        }
        self.stream_name()?;
        let lacks_discard = self.discard_new_per_subject && self.discard != Discard::New;
        let lacks_limit = self.discard_new_per_subject && self.max_msgs_per_subject == UNLIMITED;
        let is_short = |time| (1..SHORTEST_TIME).contains(&time);
        let is_window_longer = self.max_age > 0 && self.duplicate_window > self.max_age;
        let rules = [
            unless(self.num_replicas > REPLICAS_MAX, 10052, "maximum replicas is 5"),
            unless(self.max_age < 0, 10052, "max age can not be negative"),
            unless(is_short(self.max_age), 10052, "max age needs to be >= 100ms"),
            unless(self.duplicate_window < 0, 10052, "duplicates window can not be negative"),
            unless(is_window_longer, 10052, "duplicates window can not be larger then max age"),
            unless(is_short(self.duplicate_window), 10052, "duplicates window needs to be >= 100ms"),
            unless(self.allow_rollup_hdrs && self.deny_purge, 10052, "roll-ups require the purge permission"),
            unless(lacks_discard, 10052, "discard new per subject requires discard new policy to be set"),
            unless(lacks_limit, 10052, "discard new per subject requires max msgs per subject > 0"),
            unless(self.subjects.len() > SUBJECTS_MAX, 10052, "a stream has at most 1024 subjects: use wildcards"),
        ];
        check(500, &rules)?;
        check(400, &[unless(self.num_replicas < 0, 10133, "replicas count cannot be negative")])?;
        self.check_subjects()
    }

    fn check_subjects(&self) -> Result<(), ApiError> {
        let subjects = self.parsed_subjects();
        if subjects.len() < self.subjects.len() {
            return Err(invalid_stream("invalid subject"));
        }
        if let Some([one, other]) = first_overlap(&subjects) {
            return Err(invalid_stream(format!("subject \"{one}\" overlaps with \"{other}\"")));
        }
        // The stream would answer the requests that are meant for the API, or for other services.
        let api = Vec::from_iter(API_SUBJECTS.iter().filter_map(|text| Subject::new(text).ok()));
        let takes_all = self.subjects.iter().any(|subject| subject == ">");
        let takes_calls = subjects.iter().any(|subject| api.iter().any(|api| api.overlaps(subject)));
        let of_api = "subjects that overlap with jetstream api require no-ack to be true";
        let rules = [
            unless(takes_all && !self.no_ack, 10052, "capturing all subjects requires no-ack to be true"),
            unless(takes_calls && !self.no_ack, 10052, of_api),
        ];
        check(500, &rules)
    }

    /// Checks that a stream may change from `before` to this configuration.
    pub(crate) fn check_update_of(&self, before: &Self) -> Result<(), ApiError> {
        let is_changed_to = |retention| self.retention == retention && before.retention != retention;
        let changes_work_queue = (self.retention == Retention::Workqueue) != (before.retention == Retention::Workqueue);
        if before.allow_msg_ttl && !self.allow_msg_ttl {
            return Err(invalid_stream("message TTL status can not be disabled"));
        }
        let refused = [
            (self.storage != before.storage, "change storage type"),
            (changes_work_queue, "change retention policy to/from workqueue"),
            // Its consumers have not noted which of their messages ran out of deliveries, and some are in memory.
            (is_changed_to(Retention::Interest), "change retention policy to interest: create a new stream"),
            (self.persist_mode != before.persist_mode, "change persist mode"),
            (before.deny_delete && !self.deny_delete, "cancel deny message deletes"),
            (before.deny_purge && !self.deny_purge, "cancel deny purge"),
        ];
        match refused.iter().find(|(is_asked, _)| *is_asked) {
            Some((_, change)) => Err(invalid_stream(format!("stream configuration update can not {change}"))),
            None => Ok(()),
        }
    }

    pub(crate) fn stream_name(&self) -> Result<StreamName, ApiError> {
        StreamName::new(&self.name).map_err(|reason| invalid_stream(format!("stream name is invalid: {reason}")))
    }

    pub(crate) fn parsed_subjects(&self) -> Vec<Subject> {
        self.subjects.iter().filter_map(|text| reachable_subject(text)).collect()
    }

    /// Whether the stream gives up messages by itself.
    pub(crate) fn has_limit(&self) -> bool {
        self.max_msgs > 0 || self.max_bytes > 0 || self.max_age > 0 || self.replaces_messages()
    }

    fn replaces_messages(&self) -> bool {
        self.max_msgs_per_subject > 0 || self.allow_rollup_hdrs
    }

    /// Whether it removes single messages without being asked to.
    pub(crate) fn needs_removals(&self) -> bool {
        self.replaces_messages() || self.retention != Retention::Limits
    }

    /// The settings of the stream. They also store this configuration.
    pub(crate) fn settings(&self, creator: &str) -> SettingOverrides {
        let limit = |limit: i64| u64::try_from(limit).ok().filter(|limit| *limit > 0);
        let mut own = JetStreamSettings::default();
        own.subjects = self.parsed_subjects();
        own.messages_max = limit(self.max_msgs);
        own.bytes_max = limit(self.max_bytes);
        own.age_max = limit(self.max_age).map(Duration::from_nanos);
        own.message_bytes_max = limit(self.max_msg_size);
        own.discard = if self.discard == Discard::New { DiscardPolicy::New } else { DiscardPolicy::Old };
        own.sends_acks = !self.no_ack;
        own.takes_batches = self.allow_atomic;
        own.creator = creator.to_owned();
        own.subject_messages_max = limit(self.max_msgs_per_subject);
        own.subject_discard = if self.discard_new_per_subject { DiscardPolicy::New } else { DiscardPolicy::Old };
        own.takes_rollups = self.allow_rollup_hdrs;
        own.takes_times_to_live = self.allow_msg_ttl;
        own.retention = match self.retention {
            Retention::Limits => RetentionPolicy::Limits,
            Retention::Interest => RetentionPolicy::Interest,
            Retention::Workqueue => RetentionPolicy::WorkQueue,
        };
        own.has_removals = self.needs_removals();

        let mut topic_configs = own.to_configs(&json::write(self));
        topic_configs.set(TopicConfigs::LISTENS, "false");
        // A mirror has no exact limits. Retention by count bounds it instead, and must keep what its source shows.
        topic_configs.set(TopicConfigs::MESSAGES_RULE, TopicConfigs::AT_LEAST);
        SettingOverrides {
            topic_configs,
            retention_max_messages: Some(own.messages_max.filter(|_| self.discard == Discard::Old).unwrap_or(0)),
            retention_max_age: Some(own.age_max.unwrap_or_default()),
            retention_max_bytes: Some(0),
            compact_enabled: Some(false),
            optimistic_concurrency_control: Some(false),
            auto_pause_time: Some(Duration::ZERO),
            sync: Some(SyncPolicy::Commit),
            duplicate_window: limit(self.duplicate_window).map(Duration::from_nanos),
            ..SettingOverrides::default()
        }
    }

    /// The configuration as an answer has it.
    pub(crate) fn shown(mut self) -> serde_json::Value {
        let required_level = if self.allow_atomic { 2 } else { u32::from(self.allow_msg_ttl) };
        json::add_own_metadata(&mut self.metadata, required_level);
        let mut shown = serde_json::json!(self);
        // Some clients fail if these are missing.
        for field in ["mirror_direct", "sealed"] {
            shown[field] = false.into();
        }
        shown
    }
}

/// The subject, if messages can be published that it matches.
pub(crate) fn reachable_subject(text: &str) -> Option<Subject> {
    Subject::new(text).ok().filter(Subject::is_reachable)
}

/// Two of these subjects that match the same message.
fn first_overlap(subjects: &[Subject]) -> Option<[&Subject; 2]> {
    subjects.iter().enumerate().find_map(|(position, one)| {
        subjects[position + 1..].iter().find(|other| one.overlaps(other)).map(|other| [one, other])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(fields: &str) -> Result<StreamConfig, ApiError> {
        StreamConfig::of_request("A", format!(r#"{{"name":"A",{fields}}}"#).as_bytes())
    }

    #[test]
    fn a_configuration_that_is_sent_back_is_the_same() {
        let config = parsed(r#""max_age":1000000000,"metadata":{"team":"a"},"consumer_limits":{}"#).unwrap();
        assert_eq!(config.duplicate_window, 1_000_000_000);
        assert_eq!(StreamConfig::stored_in(&config.settings("ann")).as_ref(), Some(&config));
        let shown = config.clone().shown().to_string();
        assert_eq!(StreamConfig::of_request("A", shown.as_bytes()), Ok(config));
    }

    #[test]
    fn an_unsupported_field_is_refused_only_if_it_asks_for_something() {
        assert!(
            parsed(r#""mirror":null,"sources":[],"placement":{"cluster":""},"sealed":false,"first_seq":0"#).is_ok()
        );
        for field in [r#""mirror":{"name":"B"}"#, r#""sealed":true"#, r#""first_seq":1"#] {
            let refusal = parsed(field).unwrap_err();
            assert_eq!(refusal.err_code, 10052);
            assert!(refusal.description.contains(field.split('"').nth(1).unwrap()), "{refusal:?}");
        }
        assert_eq!(parsed(r#""colour":1"#).unwrap_err().description, "invalid JSON: unknown field `colour`");
    }
}
