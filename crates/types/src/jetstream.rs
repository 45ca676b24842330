//! The settings of a stream that JetStream's API has created. They are stored as topic configs.

use std::time::Duration;

use crate::subject::Subject;
use crate::topic_configs::TopicConfigs;

const MESSAGES_MAX: &str = "liftbridge.jetstream.max.messages";
const BYTES_MAX: &str = "liftbridge.jetstream.max.bytes";
const AGE_MAX: &str = "liftbridge.jetstream.max.age.ns";
const MESSAGE_BYTES_MAX: &str = "liftbridge.jetstream.max.message.bytes";
const DISCARD: &str = "liftbridge.jetstream.discard";
const SENDS_ACKS: &str = "liftbridge.jetstream.acks";
const TAKES_BATCHES: &str = "liftbridge.jetstream.batches";
const CREATOR: &str = "liftbridge.jetstream.creator";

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

impl JetStreamSettings {
    /// The topic config with the whole configuration, in JetStream's JSON. Only a JetStream stream has it.
    pub const CONFIG: &str = "liftbridge.jetstream";
    /// The topic config with the subjects, separated by spaces.
    pub const SUBJECTS: &str = "liftbridge.jetstream.subjects";

    /// Whether these are the configs of a JetStream stream.
    pub fn are_in(configs: &TopicConfigs) -> bool {
        configs.text(Self::CONFIG).is_some_and(|text| !text.is_empty())
    }

    /// The subjects in these configs. An ordinary stream has none.
    pub fn subjects_in(configs: &TopicConfigs) -> impl Iterator<Item = &str> {
        configs.text(Self::SUBJECTS).unwrap_or_default().split_ascii_whitespace()
    }

    /// `None` for an ordinary stream.
    pub fn of(configs: &TopicConfigs) -> Option<Self> {
        let limit = |name| configs.get::<u64>(name).filter(|limit| *limit > 0);
        Self::are_in(configs).then(|| Self {
            subjects: Self::subjects_in(configs).filter_map(|text| Subject::new(text).ok()).collect(),
            messages_max: limit(MESSAGES_MAX),
            bytes_max: limit(BYTES_MAX),
            age_max: limit(AGE_MAX).map(Duration::from_nanos),
            message_bytes_max: limit(MESSAGE_BYTES_MAX),
            discard: if configs.text(DISCARD) == Some("new") { DiscardPolicy::New } else { DiscardPolicy::Old },
            sends_acks: configs.get(SENDS_ACKS).unwrap_or(true),
            takes_batches: configs.get(TAKES_BATCHES).unwrap_or(false),
            creator: configs.get(CREATOR).unwrap_or_default(),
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
            (DISCARD, if self.discard == DiscardPolicy::New { "new" } else { "old" }.to_owned()),
            (SENDS_ACKS, self.sends_acks.to_string()),
            (TAKES_BATCHES, self.takes_batches.to_string()),
            (CREATOR, self.creator.clone()),
        ];
        configs.into_iter().map(|(name, text)| (name.to_owned(), text)).collect()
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
            ..JetStreamSettings::default()
        };
        let configs = settings.to_configs("{}");
        let stored = configs.iter().map(|(name, text)| format!("{name}={text}").replace("liftbridge.jetstream", ""));
        assert_eq!(
            Vec::from_iter(stored).join(","),
            "={},.acks=true,.batches=false,.creator=ada,.discard=new,.max.age.ns=100000001,.max.bytes=0,\
             .max.message.bytes=0,.max.messages=3,.subjects=a.> b"
        );
        assert_eq!(JetStreamSettings::of(&configs), Some(settings));
        assert_eq!(JetStreamSettings::of(&TopicConfigs::default()), None);
    }
}
