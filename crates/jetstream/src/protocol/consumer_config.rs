//! The configuration of a consumer: its defaults, its rules, and the settings of its queue.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_nats::ApiError;
use liftbridge_subject_index::SubjectFilter;
use liftbridge_types::{NAME_BYTES_MAX, QueueSettings, Subject, Timestamp, duration_text};
use serde::{Deserialize, Serialize};

use super::calls::{ConsumerName, CreateSubject};
use super::errors::{check, invalid_consumer, invalid_stream, name_mismatch, unless};
use super::json::{self, Fields, Time, Unsupported, is_default};
use super::stream_config::{Retention, SUBJECTS_MAX, StreamConfig, UNLIMITED, reachable_subject, values};

/// The text of a queue that stores the configuration.
const STORED_AS: &str = "liftbridge.jetstream";
const MILLISECOND: i64 = 1_000_000;
const ACK_WAIT: i64 = 30_000 * MILLISECOND;
const ACK_WAIT_MAX: i64 = 3650 * 24 * 3_600_000 * MILLISECOND;
const INACTIVE_THRESHOLD: i64 = 5_000 * MILLISECOND;
const MAX_ACK_PENDING: i64 = 1000;
const MAX_WAITING: i64 = 512;

const ONE_CONSUMER: &str = "let all workers pull from one consumer";
const UNSUPPORTED: &[Unsupported] = &[
    Unsupported { field: "priority_groups", alternative: ONE_CONSUMER },
    Unsupported { field: "priority_policy", alternative: ONE_CONSUMER },
    Unsupported { field: "priority_timeout", alternative: ONE_CONSUMER },
    Unsupported { field: "rate_limit_bps", alternative: "give the user the quota `fetch`" },
    Unsupported { field: "sample_freq", alternative: "watch the metrics of the consumer's queue" },
    Unsupported { field: "direct", alternative: "use an ordered consumer" },
    Unsupported { field: "sourcing", alternative: "use an ordered consumer" },
];

/// The configuration of a consumer, with JetStream's names. Times are in nanoseconds, and 0 means "not set".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ConsumerConfig {
    #[serde(skip_serializing_if = "is_default")]
    durable_name: String,
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    description: String,
    pub(crate) deliver_policy: DeliverPolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) opt_start_seq: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) opt_start_time: Option<Time>,
    pub(crate) ack_policy: AckPolicy,
    #[serde(skip_serializing_if = "is_default")]
    ack_wait: i64,
    max_deliver: i64,
    #[serde(skip_serializing_if = "is_default")]
    backoff: Vec<i64>,
    #[serde(skip_serializing_if = "is_default")]
    filter_subject: String,
    #[serde(skip_serializing_if = "is_default")]
    filter_subjects: Vec<String>,
    replay_policy: ReplayPolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) max_waiting: i64,
    #[serde(skip_serializing_if = "is_default")]
    max_ack_pending: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) flow_control: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) headers_only: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) max_batch: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) max_expires: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) max_bytes: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) deliver_subject: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) deliver_group: String,
    #[serde(skip_serializing_if = "is_default")]
    idle_heartbeat: i64,
    #[serde(skip_serializing_if = "is_default")]
    inactive_threshold: i64,
    /// Like `mem_storage`, it asks for less than the consumer gets: its state is on the disks of the cluster.
    num_replicas: i64,
    #[serde(skip_serializing_if = "is_default")]
    mem_storage: bool,
    #[serde(skip_serializing_if = "is_default")]
    metadata: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) pause_until: Option<Time>,
}

values! {
    DeliverPolicy: All | Last | New | ByStartSequence | ByStartTime | LastPerSubject;
    AckPolicy: None | All | Explicit;
    ReplayPolicy: Instant | Original;
}

/// A request that creates or updates a consumer.
#[derive(Debug)]
pub(crate) struct CreateRequest {
    pub(crate) config: ConsumerConfig,
    pub(crate) action: CreateAction,
}

/// Whether the consumer may exist already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CreateAction {
    #[default]
    #[serde(rename = "")]
    CreateOrUpdate,
    Create,
    Update,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct WrittenRequest {
    stream_name: String,
    config: Fields,
    action: CreateAction,
    pedantic: bool,
}

impl CreateRequest {
    /// Reads and checks a request, and fills in the defaults. `spare_name` is for a consumer that has none.
    pub(crate) fn parse(
        subject: CreateSubject<'_>,
        request: &[u8],
        stream: &StreamConfig,
        spare_name: &str,
    ) -> Result<Self, ApiError> {
        let written: WrittenRequest = json::parse(request)?;
        if written.stream_name != subject.stream {
            return Err(name_mismatch());
        }
        let mut fields = json::without_unset(written.config);
        fields.retain(|name, value| name != "priority_policy" || value != "none");
        json::remove_unsupported(&mut fields, UNSUPPORTED).map_err(invalid_consumer)?;
        let mut config: ConsumerConfig = json::read(fields)?;
        config.take_name(subject, spare_name)?;
        let replaces_ack_wait = config.backoff.first().is_some_and(|first| *first != config.ack_wait);
        if written.pedantic && replaces_ack_wait {
            return Err(ApiError::new(400, 10157, "pedantic mode: first backoff value has to equal batch AckWait"));
        }
        config.check_push_or_pull(stream)?;
        config.fill_in_defaults(stream);
        config.check_limits(stream)?;
        config.check_start()?;
        config.check_filters()?;
        config.check_retention(stream)?;
        Ok(Self { config, action: written.action })
    }
}

impl ConsumerConfig {
    /// The configuration in the texts of a queue. `None` if those have none that this release can read.
    pub(crate) fn stored_in(texts: &BTreeMap<String, String>) -> Option<Self> {
        serde_json::from_str(texts.get(STORED_AS)?).ok()
    }

    fn take_name(&mut self, subject: CreateSubject<'_>, spare_name: &str) -> Result<(), ApiError> {
        let is_durable = !self.durable_name.is_empty();
        let differs = is_durable && subject.name.is_some_and(|name| name != self.durable_name);
        let named = Some(self.name.as_str()).filter(|name| !name.is_empty());
        self.name = subject.name.or(named).unwrap_or(spare_name).to_owned();
        let is_illegal = |c: char| matches!(c, '.' | '*' | '>') || c.is_whitespace() || c.is_control();
        let queue_name = ConsumerName { stream: subject.stream, name: &self.name }.queue_name();
        let other_filter = subject.filter.is_some_and(|filter| filter != self.filter_subject);
        let not_durable = "consumer expected to be durable but a durable name was not set";
        let durable = "consumer expected to be ephemeral but a durable name was set in request";
        let too_long = "consumer name is too long: with the name of its stream, it may have 195 bytes";
        let rules = [
            unless(subject.is_durable && !is_durable, 10018, not_durable),
            unless(subject.name.is_none() && is_durable, 10020, durable),
            unless(differs, 10017, "consumer name in subject does not match durable name in request"),
            unless(self.name.contains(['/', '\\']), 10127, "Consumer name can not contain path separators"),
            unless(self.name.contains(is_illegal), 10103, "consumer name can not contain '.', '*', '>' or a space"),
            unless(queue_name.len() > NAME_BYTES_MAX, 10102, too_long),
            unless(other_filter, 10131, "Consumer create request did not match filtered subject from create subject"),
        ];
        check(400, &rules)
    }

    fn check_push_or_pull(&self, stream: &StreamConfig) -> Result<(), ApiError> {
        if !self.is_push() {
            let is_short = (1..MILLISECOND).contains(&self.max_expires);
            let rules = [
                unless(self.idle_heartbeat != 0, 10088, "consumer idle heartbeat requires a push based consumer"),
                unless(self.flow_control, 10089, "consumer flow control requires a push based consumer"),
                unless(is_short, 10115, "consumer max request expires needs to be >= 1ms"),
            ];
            return check(400, &rules);
        }
        let subject = reachable_subject(&self.deliver_subject);
        let is_stored = stream.parsed_subjects().iter().any(|own| own.matches(&self.deliver_subject));
        let is_short = (1..100 * MILLISECOND).contains(&self.idle_heartbeat);
        let lacks_heartbeat = self.flow_control && self.idle_heartbeat <= 0;
        let lacks_acks = self.max_ack_pending > 0 && self.ack_policy == AckPolicy::None;
        let rules = [
            unless(subject.is_none(), 10112, "invalid push consumer deliver subject"),
            unless(subject.is_some_and(|it| it.has_wildcard()), 10079, "consumer deliver subject has wildcards"),
            unless(is_stored, 10081, "consumer deliver subject forms a cycle"),
            unless(self.max_waiting != 0, 10080, "consumer in push mode can not set max waiting"),
            unless(lacks_acks, 10082, "consumer requires ack policy for max ack pending"),
            unless(is_short, 10083, "consumer idle heartbeat needs to be >= 100ms"),
            unless(lacks_heartbeat, 10108, "consumer with flow control also needs heartbeats"),
        ];
        check(400, &rules)
    }

    fn fill_in_defaults(&mut self, stream: &StreamConfig) {
        let has_acks = self.ack_policy != AckPolicy::None;
        let limits = stream.consumer_limits;
        if !self.is_push() && self.max_waiting <= 0 {
            self.max_waiting = MAX_WAITING;
        }
        if self.ack_wait == 0 && has_acks {
            self.ack_wait = ACK_WAIT;
        }
        self.ack_wait = self.backoff.first().copied().unwrap_or(self.ack_wait);
        if self.max_deliver <= 0 {
            self.max_deliver = UNLIMITED;
        }
        if self.max_ack_pending == 0 && has_acks {
            self.max_ack_pending = if limits.max_ack_pending > 0 { limits.max_ack_pending } else { MAX_ACK_PENDING };
        }
        self.max_ack_pending = self.max_ack_pending.max(UNLIMITED);
        for limit in [&mut self.max_batch, &mut self.max_bytes, &mut self.max_expires] {
            *limit = (*limit).max(0);
        }
        if self.inactive_threshold <= 0 {
            let own = if self.durable_name.is_empty() { INACTIVE_THRESHOLD } else { 0 };
            self.inactive_threshold = if limits.inactive_threshold > 0 { limits.inactive_threshold } else { own };
        }
        json::remove_own_metadata(&mut self.metadata);
    }

    fn check_limits(&self, stream: &StreamConfig) -> Result<(), ApiError> {
        let limits = stream.consumer_limits;
        let exceeds = |value, limit| limit > 0 && (value > limit || value == UNLIMITED);
        let too_many_pending = exceeds(self.max_ack_pending, limits.max_ack_pending);
        let too_long_inactive = exceeds(self.inactive_threshold, limits.inactive_threshold);
        let has_spare_backoff = self.max_deliver > 0 && self.backoff.len() as u64 > self.max_deliver.unsigned_abs();
        let too_many_replicas = self.num_replicas > stream.num_replicas;
        let rules = [
            unless(self.num_replicas < 0, 10133, "replicas count cannot be negative"),
            unless(too_many_replicas, 10126, "consumer config replica count exceeds parent stream"),
            unless(self.backoff.iter().any(|wait| *wait < 0), 10184, "consumer backoff needs to be positive"),
            unless(self.ack_wait < 0, 10183, "consumer ack wait needs to be positive"),
            unless(has_spare_backoff, 10116, "max deliver is required to be > length of backoff values"),
            unless(too_many_pending, 10121, "consumer max ack pending exceeds the stream's `consumer_limits`"),
            unless(too_long_inactive, 10153, "consumer inactive threshold exceeds the stream's `consumer_limits`"),
        ];
        check(400, &rules)?;
        let paced = "`replay_policy: original` is not supported: pace the messages by their timestamps in the client";
        check(500, &[unless(self.replay_policy == ReplayPolicy::Original, 10012, paced)])
    }

    fn check_retention(&self, stream: &StreamConfig) -> Result<(), ApiError> {
        if stream.retention != Retention::Workqueue {
            return Ok(());
        }
        let pulls_without_acks = !self.is_push() && self.ack_policy == AckPolicy::None;
        let rules = [
            unless(pulls_without_acks, 10084, "consumer in pull mode requires explicit ack policy on workqueue stream"),
            unless(self.ack_policy != AckPolicy::Explicit, 10098, "workqueue stream requires explicit ack"),
            unless(
                self.deliver_policy != DeliverPolicy::All,
                10101,
                "consumer must be deliver all on workqueue stream",
            ),
        ];
        check(400, &rules)
    }

    /// Whether it may match a subject that it did not match `before`.
    pub(crate) fn widens_filter_of(&self, before: &Self) -> bool {
        let before = before.filter();
        let is_known = |own: &Subject| before.0.iter().any(|known| covers(known, own));
        let SubjectFilter(own) = self.filter();
        !before.matches_all() && (own.is_empty() || !own.iter().all(is_known))
    }

    fn check_start(&self) -> Result<(), ApiError> {
        let policy = match self.deliver_policy {
            DeliverPolicy::All => "all",
            DeliverPolicy::Last => "last",
            DeliverPolicy::LastPerSubject => "last per subject",
            DeliverPolicy::New => "new",
            DeliverPolicy::ByStartSequence => "by start sequence",
            DeliverPolicy::ByStartTime => "by start time",
        };
        let check_option = |option, is_set: bool, needed_by| {
            if is_set == (self.deliver_policy == needed_by) {
                return Ok(());
            }
            let state = if is_set { "also" } else { "not" };
            let text = format!("consumer delivery policy is deliver {policy}, but optional {option} is {state} set");
            Err(ApiError::new(400, 10094, text))
        };
        check_option("start sequence", self.opt_start_seq > 0, DeliverPolicy::ByStartSequence)?;
        check_option("start time", self.opt_start_time.is_some(), DeliverPolicy::ByStartTime)?;
        let lacks_filter = self.deliver_policy == DeliverPolicy::LastPerSubject && self.filter_texts().count() == 0;
        let text = "consumer delivery policy is deliver last per subject, but optional filter subject is not set";
        check(400, &[unless(lacks_filter, 10094, text)])
    }

    fn check_filters(&self) -> Result<(), ApiError> {
        let has_both = !self.filter_subject.is_empty() && !self.filter_subjects.is_empty();
        let has_empty = self.filter_subjects.iter().any(String::is_empty);
        let rules = [
            unless(has_both, 10136, "consumer cannot have both FilterSubject and FilterSubjects specified"),
            unless(has_empty, 10139, "consumer filter in FilterSubjects cannot be empty"),
            unless(self.filter_subjects.len() > SUBJECTS_MAX, 10003, "a consumer has at most 1024 filters"),
        ];
        check(400, &rules)?;
        let SubjectFilter(subjects) = self.filter();
        if subjects.len() < self.filter_texts().count() {
            return Err(invalid_stream("invalid subject"));
        }
        let is_covered = |(position, one): (usize, &Subject)| {
            subjects[position + 1..].iter().any(|other| one.matches(other.as_str()) || other.matches(one.as_str()))
        };
        check(
            400,
            &[unless(subjects.iter().enumerate().any(is_covered), 10138, "consumer subject filters cannot overlap")],
        )
    }

    /// Checks that a consumer may change from `before` to this configuration.
    pub(crate) fn check_update_of(&self, before: &Self) -> Result<(), ApiError> {
        let rules = [
            unless(self.deliver_policy != before.deliver_policy, 10012, "deliver policy can not be updated"),
            unless(self.opt_start_seq != before.opt_start_seq, 10012, "start sequence can not be updated"),
            unless(self.opt_start_time != before.opt_start_time, 10012, "start time can not be updated"),
            unless(self.ack_policy != before.ack_policy, 10012, "ack policy can not be updated"),
            unless(self.is_push() && !before.is_push(), 10012, "can not update pull consumer to push based"),
            unless(!self.is_push() && before.is_push(), 10012, "can not update push consumer to pull based"),
            unless(self.idle_heartbeat != before.idle_heartbeat, 10012, "heart beats can not be updated"),
            unless(self.flow_control != before.flow_control, 10012, "flow control can not be updated"),
            unless(self.max_waiting != before.max_waiting, 10012, "max waiting can not be updated"),
            unless(self.durable_name != before.durable_name, 10012, "durable name can not be updated"),
        ];
        check(500, &rules)
    }

    pub(crate) fn is_push(&self) -> bool {
        !self.deliver_subject.is_empty()
    }

    /// Whether it becomes a queue. Any other consumer lives only in the memory of one server, where the leader of an
    /// interest stream would not see which messages it needs.
    pub(crate) fn needs_queue(&self, stream: &StreamConfig) -> bool {
        !self.durable_name.is_empty() || self.ack_policy != AckPolicy::None || stream.retention != Retention::Limits
    }

    pub(crate) fn filter(&self) -> SubjectFilter {
        SubjectFilter(self.filter_texts().filter_map(|text| reachable_subject(text)).collect())
    }

    fn filter_texts(&self) -> impl Iterator<Item = &String> {
        self.filter_subjects.iter().chain(Some(&self.filter_subject).filter(|text| !text.is_empty()))
    }

    pub(crate) fn heartbeat(&self) -> Option<Duration> {
        duration_of(self.idle_heartbeat)
    }

    /// After how long without a client it is deleted.
    pub(crate) fn inactive_threshold(&self) -> Option<Duration> {
        duration_of(self.inactive_threshold)
    }

    /// For how much longer it is paused.
    pub(crate) fn pause_remaining(&self, now: Timestamp) -> Option<Duration> {
        self.pause_until.map(|end| end.0.since(now)).filter(|left| !left.is_zero())
    }

    /// Writes the settings of its queue into `texts`, and stores this configuration there. What an operator has set,
    /// such as the dead letters, stays.
    pub(crate) fn write_settings(&self, texts: &mut BTreeMap<String, String>) {
        let lock =
            |wait: i64| duration_text(Duration::from_nanos(wait.clamp(MILLISECOND, ACK_WAIT_MAX).unsigned_abs()));
        let has_acks = self.ack_policy != AckPolicy::None;
        let is_limited = has_acks && (1..QueueSettings::TRIES_UNLIMITED.into()).contains(&self.max_deliver);
        let open_max = u32::try_from(self.max_ack_pending).ok().filter(|count| has_acks && *count > 0);
        let backoff = Vec::from_iter(self.backoff.iter().copied().filter(|_| has_acks).map(lock));
        let settings = [
            (STORED_AS, json::write(self)),
            ("api", "jetstream".to_owned()),
            // Without acks, the server sends the ack after each delivery. The lock only covers its failure.
            ("lock", lock(if has_acks { self.ack_wait } else { ACK_WAIT })),
            ("backoff", backoff.join(",")),
            ("tries", if is_limited { self.max_deliver.to_string() } else { "unlimited".to_owned() }),
            ("retry", "0s".to_owned()),
            ("open-max", open_max.unwrap_or(u32::MAX).min(QueueSettings::OPEN_MAX).to_string()),
            ("subjects", Vec::from_iter(self.filter().0.iter().map(Subject::as_str)).join(" ")),
            ("paused-until", self.pause_until.map(Time::text).unwrap_or_default()),
        ];
        for (name, text) in settings {
            if text.is_empty() {
                texts.remove(name);
            } else {
                texts.insert(name.to_owned(), text);
            }
        }
        texts.entry("dead-letter".to_owned()).or_insert_with(|| "drop".to_owned());
    }

    /// The configuration as an answer has it.
    pub(crate) fn shown(&self) -> Self {
        let mut shown = self.clone();
        json::add_own_metadata(&mut shown.metadata, self.pause_until.is_some().into());
        shown
    }
}

/// `None` for a time that is not set.
pub(crate) fn duration_of(nanos: i64) -> Option<Duration> {
    u64::try_from(nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos)
}

/// Whether `wide` matches all subjects that `narrow` matches.
fn covers(wide: &Subject, narrow: &Subject) -> bool {
    // Only `>` takes the place of `>`. Any other wildcard of `narrow` is matched as if it were a token.
    let is_open = |subject: &Subject| subject.as_str().rsplit('.').next() == Some(">");
    wide.matches(narrow.as_str()) && (is_open(wide) || !is_open(narrow))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(config: &str) -> Result<ConsumerConfig, ApiError> {
        let subject = CreateSubject { stream: "A", name: Some("c"), filter: None, is_durable: false };
        let stream = StreamConfig::of_request("A", br#"{"name":"A"}"#).unwrap();
        let request = format!(r#"{{"stream_name":"A","config":{config}}}"#);
        CreateRequest::parse(subject, request.as_bytes(), &stream, "spare").map(|request| request.config)
    }

    #[test]
    fn a_configuration_that_is_sent_back_is_the_same() {
        let config = r#"{"durable_name":"c","ack_policy":"explicit","pause_until":"0001-01-01T00:00:00Z"}"#;
        let config = parsed(config).unwrap();
        assert_eq!(parsed(&json::write(&config.shown())), Ok(config));
    }

    #[test]
    fn the_queue_takes_the_settings_and_keeps_its_dead_letters() {
        let config = r#"{"ack_policy":"all","max_deliver":3,"backoff":[1,2000000000],"max_ack_pending":-1,
            "filter_subjects":["a.*","b"],"pause_until":"2030-01-01T01:00:00+01:00"}"#;
        let config = parsed(config).unwrap();
        let mut texts = BTreeMap::from([("dead-letter".to_owned(), "failed".to_owned())]);
        config.write_settings(&mut texts);
        assert_eq!(ConsumerConfig::stored_in(&texts).as_ref(), Some(&config));

        let mut settings = QueueSettings::default();
        texts.iter().filter(|(name, _)| *name != STORED_AS).for_each(|(name, text)| settings.set(name, text).unwrap());
        assert_eq!([1, 2, 3].map(|attempt| settings.lock_of(attempt).as_millis()), [1, 2000, 2000]);
        assert_eq!((settings.tries, settings.open_max), (3, QueueSettings::OPEN_MAX));
        assert_eq!(settings.subjects, config.filter().0);
        assert_eq!(settings.paused_until, Some(Timestamp::from_nanos(1_893_456_000_000_000_000)));
        assert_eq!(settings.dead_letter.unwrap().as_str(), "failed");
    }
}
