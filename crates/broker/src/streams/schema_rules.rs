//! What a stream asks of its messages by schemas, and how its checks have ended on this server.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use liftbridge_schemas::PartRule;
use liftbridge_types::{SchemaSettings, StreamName, StreamSettings};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The end of one message's check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckResult {
    Passed,
    Refused,
    /// It does not fit, and is stored.
    Counted,
    /// The registry did not answer, and it is stored.
    Unchecked,
    /// The registry did not answer, and its publisher has to try again.
    Unavailable,
}

impl CheckResult {
    /// Their labels in metrics, in their order.
    pub(crate) const NAMES: [&str; 5] = ["passed", "refused", "counted", "unjudged", "unavailable"];
}

/// The results of a stream's checks on this server. They last through changes of the settings.
#[derive(Debug, Default)]
pub(crate) struct CheckCounts {
    /// By [`CheckResult`].
    pub(crate) results: [AtomicU64; CheckResult::NAMES.len()],
    /// When the log has last told of a counted or refused message.
    pub(crate) logged_at: Mutex<Option<Instant>>,
}

#[derive(Debug)]
pub(crate) struct SchemaRules {
    pub(crate) stream: StreamName,
    pub(crate) value: Option<Arc<PartRule>>,
    pub(crate) key: Option<Arc<PartRule>>,
    /// The subjects that a user has chosen in place of the stream's own ones. Those with `@` are not among them.
    pub(crate) chosen_subjects: Vec<String>,
    pub(crate) only_counts: bool,
    pub(crate) counts: Arc<CheckCounts>,
}

impl SchemaRules {
    /// `None` if nothing is checked.
    pub(crate) fn of(stream: &StreamName, settings: &StreamSettings, before: Option<&Self>) -> Option<Arc<Self>> {
        let settings = SchemaSettings::of(&settings.topic_configs);
        if !settings.is_on() {
            return None;
        }

        let value = PartRule::of_values(stream.as_str(), &settings.value).map(Arc::new);
        let key = PartRule::of_keys(stream.as_str(), &settings.key).map(Arc::new);
        let is_own = |subject: &str| matches!(subject.strip_prefix(stream.as_str()), Some("-value" | "-key"));
        let chosen_subjects = [&value, &key]
            .into_iter()
            .flatten()
            .filter(|rule| !rule.names_record())
            .map(|rule| rule.subject(""))
            .filter(|subject| !is_own(subject))
            .collect();
        Some(Arc::new(Self {
            stream: stream.clone(),
            value,
            key,
            chosen_subjects,
            only_counts: settings.only_counts,
            counts: before.map(|before| Arc::clone(&before.counts)).unwrap_or_default(),
        }))
    }
}
