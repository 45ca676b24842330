//! The settings of a stream that JetStream's API has created. They are stored as topic configs.

use std::time::Duration;

use crate::subject::Subject;
use crate::time::Timestamp;
use crate::topic_configs::TopicConfigs;

const MESSAGES_MAX: &str = "liftbridge.jetstream.max.messages";
const BYTES_MAX: &str = "liftbridge.jetstream.max.bytes";
const AGE_MAX: &str = "liftbridge.jetstream.max.age.ns";
const MESSAGE_BYTES_MAX: &str = "liftbridge.jetstream.max.message.bytes";
const DISCARD: &str = "liftbridge.jetstream.discard";
const SENDS_ACKS: &str = "liftbridge.jetstream.acks";
const TAKES_BATCHES: &str = "liftbridge.jetstream.batches";
const CREATOR: &str = "liftbridge.jetstream.creator";
const SUBJECT_MESSAGES_MAX: &str = "liftbridge.jetstream.max.messages.per.subject";
const SUBJECT_DISCARD: &str = "liftbridge.jetstream.discard.per.subject";
const TAKES_ROLLUPS: &str = "liftbridge.jetstream.rollups";
const TAKES_TIMES_TO_LIVE: &str = "liftbridge.jetstream.ttl";
const RETENTION: &str = "liftbridge.jetstream.retention";
const COPIED_BEFORE: &str = "liftbridge.jetstream.copied.before.ns";

/// What the servers need to know of a JetStream stream. It has one partition, and the key of a message is its subject.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JetStreamSettings {
    /// The subjects of its messages. They may have wildcards.
    pub subjects: Vec<Subject>,
    /// The most messages that readers see.
    pub messages_max: Option<u64>,
    /// The most bytes that readers see, as nats-server counts them.
    pub bytes_max: Option<u64>,
    /// For how long readers see a message.
    pub age_max: Option<Duration>,
    /// The most bytes in the headers and the payload of one message.
    pub message_bytes_max: Option<u64>,
    /// Which message goes at the limit on messages or bytes.
    pub discard: DiscardPolicy,
    /// Whether a publish with a reply subject gets an ack.
    pub sends_acks: bool,
    /// Whether it takes atomic batches.
    pub takes_batches: bool,
    /// The user whose share of the memory its index of subjects takes.
    pub creator: String,
    /// The most messages of one subject that readers see.
    pub subject_messages_max: Option<u64>,
    /// Which message goes at that limit.
    pub subject_discard: DiscardPolicy,
    /// Whether a message with the header `Nats-Rollup` replaces the earlier ones of its subject.
    pub takes_rollups: bool,
    /// Whether a message may have the header `Nats-TTL`.
    pub takes_times_to_live: bool,
    /// Whether acks remove messages.
    pub retention: RetentionPolicy,
    /// Whether its log may have removal records. See [`Self::REMOVALS`].
    pub has_removals: bool,
    /// The messages before this time came by a restore or a link, or shortly after one. Their consumers may not exist
    /// here yet.
    pub copied_before: Option<Timestamp>,
}

/// For how long a JetStream stream keeps a message that is within its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetentionPolicy {
    /// For ever.
    #[default]
    Limits,
    /// For as long as a consumer needs it.
    Interest,
    /// Until a consumer has finished it.
    WorkQueue,
}

impl RetentionPolicy {
    const ALL: [Self; 3] = [Self::Limits, Self::Interest, Self::WorkQueue];

    fn name(self) -> &'static str {
        match self {
            Self::Limits => "limits",
            Self::Interest => "interest",
            Self::WorkQueue => "workqueue",
        }
    }
}

/// Which message a full JetStream stream gives up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiscardPolicy {
    /// It removes its oldest message.
    #[default]
    Old,
    /// It refuses the new message.
    New,
}

impl DiscardPolicy {
    fn name(self) -> &'static str {
        if self == Self::New { "new" } else { "old" }
    }
}

impl JetStreamSettings {
    /// The topic config with the whole configuration, in JetStream's JSON. Only a JetStream stream has it.
    pub const CONFIG: &str = "liftbridge.jetstream";
    /// The topic config with the subjects, separated by spaces.
    pub const SUBJECTS: &str = "liftbridge.jetstream.subjects";
    /// The topic config that is set before a stream removes a single message, and is never unset. Readers of such a
    /// stream wait for its index, because only that knows which messages are removed.
    pub const REMOVALS: &str = "liftbridge.jetstream.removals";

    /// Whether these are the configs of a JetStream stream.
    pub fn are_in(configs: &TopicConfigs) -> bool {
        configs.text(Self::CONFIG).is_some_and(|text| !text.is_empty())
    }

    /// Whether these are the configs of a JetStream stream that may have removed single messages.
    pub fn has_removals_in(configs: &TopicConfigs) -> bool {
        configs.get(Self::REMOVALS).unwrap_or(false)
    }

    /// The subjects in these configs. An ordinary stream has none.
    pub fn subjects_in(configs: &TopicConfigs) -> impl Iterator<Item = &str> {
        configs.text(Self::SUBJECTS).unwrap_or_default().split_ascii_whitespace()
    }

    /// `None` for an ordinary stream.
    pub fn of(configs: &TopicConfigs) -> Option<Self> {
        let limit = |name| configs.get::<u64>(name).filter(|limit| *limit > 0);
        let is_on = |name| configs.get(name).unwrap_or(false);
        let discard = |name| if configs.text(name) == Some("new") { DiscardPolicy::New } else { DiscardPolicy::Old };
        let is_named = |retention: &RetentionPolicy| configs.text(RETENTION) == Some(retention.name());
        Self::are_in(configs).then(|| Self {
            subjects: Self::subjects_in(configs).filter_map(|text| Subject::new(text).ok()).collect(),
            messages_max: limit(MESSAGES_MAX),
            bytes_max: limit(BYTES_MAX),
            age_max: limit(AGE_MAX).map(Duration::from_nanos),
            message_bytes_max: limit(MESSAGE_BYTES_MAX),
            discard: discard(DISCARD),
            sends_acks: configs.get(SENDS_ACKS).unwrap_or(true),
            takes_batches: is_on(TAKES_BATCHES),
            creator: configs.get(CREATOR).unwrap_or_default(),
            subject_messages_max: limit(SUBJECT_MESSAGES_MAX),
            subject_discard: discard(SUBJECT_DISCARD),
            takes_rollups: is_on(TAKES_ROLLUPS),
            takes_times_to_live: is_on(TAKES_TIMES_TO_LIVE),
            retention: RetentionPolicy::ALL.into_iter().find(is_named).unwrap_or_default(),
            has_removals: Self::has_removals_in(configs),
            copied_before: configs.get(COPIED_BEFORE).map(Timestamp::from_nanos),
        })
    }

    /// The configs that store these settings, and the JSON that they follow from.
    pub fn to_configs(&self, json: &str) -> TopicConfigs {
        let limit = |limit: Option<u64>| limit.unwrap_or(0).to_string();
        let configs = [
            (Self::CONFIG, json.to_owned()),
            (Self::SUBJECTS, Vec::from_iter(self.subjects.iter().map(Subject::as_str)).join(" ")),
            (MESSAGES_MAX, limit(self.messages_max)),
            (BYTES_MAX, limit(self.bytes_max)),
            (AGE_MAX, self.age_max.unwrap_or_default().as_nanos().to_string()),
            (MESSAGE_BYTES_MAX, limit(self.message_bytes_max)),
            (DISCARD, self.discard.name().to_owned()),
            (SENDS_ACKS, self.sends_acks.to_string()),
            (TAKES_BATCHES, self.takes_batches.to_string()),
            (CREATOR, self.creator.clone()),
            (SUBJECT_MESSAGES_MAX, limit(self.subject_messages_max)),
            (SUBJECT_DISCARD, self.subject_discard.name().to_owned()),
            (TAKES_ROLLUPS, self.takes_rollups.to_string()),
            (TAKES_TIMES_TO_LIVE, self.takes_times_to_live.to_string()),
            (RETENTION, self.retention.name().to_owned()),
        ];
        let removals = self.has_removals.then(|| (Self::REMOVALS, true.to_string()));
        configs.into_iter().chain(removals).map(|(name, text)| (name.to_owned(), text)).collect()
    }

    /// Adds to the `changes` of a stream with these `configs` that its consumers may be missing until `time`, because a
    /// restore or a link has filled it.
    pub fn note_copy(configs: &TopicConfigs, time: Timestamp, changes: &mut TopicConfigs) {
        if Self::of(configs).is_some_and(|settings| settings.retention == RetentionPolicy::Interest) {
            changes.set(COPIED_BEFORE, &time.as_nanos().to_string());
        }
    }

    /// Whether a new message can remove earlier ones of its subject.
    pub fn replaces_messages(&self) -> bool {
        self.subject_messages_max.is_some() || self.takes_rollups
    }

    /// Whether a message goes when its consumers have finished it, as in a work queue or an interest stream.
    pub fn removes_finished(&self) -> bool {
        self.retention != RetentionPolicy::Limits
    }

    /// Whether it removes finished messages, but may have some that wait for a consumer of their subject.
    pub fn keeps_unmatched(&self) -> bool {
        match self.retention {
            RetentionPolicy::Limits => false,
            RetentionPolicy::Interest => self.copied_before.is_some(),
            RetentionPolicy::WorkQueue => true,
        }
    }

    /// Whether the stream takes a message on this subject.
    pub fn takes(&self, subject: &str) -> bool {
        self.subjects.iter().any(|own| own.matches(subject))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_configs_keep_their_names_and_give_the_settings_back() {
        let settings = JetStreamSettings {
            subjects: ["a.>", "b"].map(|text| Subject::new(text).unwrap()).into(),
            messages_max: Some(3),
            age_max: Some(Duration::from_nanos(100_000_001)),
            discard: DiscardPolicy::New,
            sends_acks: true,
            creator: "ada".to_owned(),
            subject_messages_max: Some(2),
            retention: RetentionPolicy::WorkQueue,
            has_removals: true,
            ..JetStreamSettings::default()
        };
        let configs = settings.to_configs("{}");
        let stored = configs.iter().map(|(name, text)| format!("{name}={text}").replace("liftbridge.jetstream", ""));
        assert_eq!(
            Vec::from_iter(stored).join(","),
            "={},.acks=true,.batches=false,.creator=ada,.discard=new,.discard.per.subject=old,.max.age.ns=100000001,\
             .max.bytes=0,.max.message.bytes=0,.max.messages=3,.max.messages.per.subject=2,.removals=true,\
             .retention=workqueue,.rollups=false,.subjects=a.> b,.ttl=false"
        );
        assert_eq!(JetStreamSettings::of(&configs), Some(settings));
        assert_eq!(JetStreamSettings::of(&TopicConfigs::default()), None);
    }
}
