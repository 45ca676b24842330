//! Between Kafka's group configs and the settings of queues. Setting one makes the queue.
//!
//! A config that has a setting is stored as that setting, so every listener shows the same value. The others are stored
//! under their Kafka names.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_auth::Action;
use liftbridge_broker::{PutQueue, PutQueueMode, Queue, StreamsChange};
use liftbridge_gate::QueueRefusal;
use liftbridge_groups::kafka::GroupRules;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::describe_configs::DescribeConfigsResourceResult;
use liftbridge_queues::QueueError;
use liftbridge_types::{QueueOrder, QueueSettings, QueueStart, duration_text, parse_duration};

use crate::failure::Failure;
use crate::session::Client;
use crate::topic_configs::{DEFAULT_SOURCE, ValueType};

/// The source of a value that is set on the group.
const GROUP_SOURCE: i8 = 8;
const RENEW: &str = "share.renew.acknowledge.enable";
const HOUR_MS: i32 = 3_600_000;

/// How the text of a config follows from that of its setting.
#[derive(Clone, Copy, Debug)]
enum Form {
    /// They are the same.
    Same(&'static str, ValueType),
    /// Milliseconds.
    Lock,
    /// `latest`, `earliest` or `by_duration:PT1H`.
    Start,
    /// `none` or `key`. The texts of the settings leave out `none`.
    Order,
    /// Empty instead of `drop`.
    DeadLetter,
    /// It has no setting: milliseconds from this least value on, with their default.
    Millis(i32, fn(&GroupRules) -> i32),
    /// It has no setting, and is `true` by default.
    Flag,
}

const CONFIGS: &[(&str, Form)] = &[
    ("consumer.assignment.interval.ms", Form::Millis(0, |_| 0)),
    (CONSUMER_TIMES.heartbeat, Form::Millis(50, |it| it.consumer_heartbeat_interval_ms)),
    (CONSUMER_TIMES.session, Form::Millis(1000, |it| it.consumer_session_timeout_ms)),
    ("errors.deadletterqueue.copy.record.enable", Form::Same("dead-letter-body", ValueType::Boolean)),
    ("errors.deadletterqueue.topic.name", Form::DeadLetter),
    ("liftbridge.order", Form::Order),
    ("liftbridge.retry", Form::Same("retry", ValueType::Text)),
    ("share.assignment.interval.ms", Form::Millis(0, |_| 0)),
    ("share.auto.offset.reset", Form::Start),
    ("share.delivery.count.limit", Form::Same("tries", ValueType::Int)),
    (SHARE_TIMES.heartbeat, Form::Millis(50, |it| it.share_heartbeat_interval_ms)),
    ("share.isolation.level", Form::Same("isolation", ValueType::Text)),
    ("share.partition.max.record.locks", Form::Same("open-max", ValueType::Int)),
    ("share.record.lock.duration.ms", Form::Lock),
    (RENEW, Form::Flag),
    (SHARE_TIMES.session, Form::Millis(1000, |it| it.share_session_timeout_ms)),
];

/// The configs with the times of one kind of member.
pub(crate) struct TimeConfigs {
    session: &'static str,
    heartbeat: &'static str,
    defaults: fn(&GroupRules) -> (i32, i32),
}

pub(crate) const CONSUMER_TIMES: TimeConfigs = TimeConfigs {
    session: "consumer.session.timeout.ms",
    heartbeat: "consumer.heartbeat.interval.ms",
    defaults: |it| (it.consumer_session_timeout_ms, it.consumer_heartbeat_interval_ms),
};

pub(crate) const SHARE_TIMES: TimeConfigs = TimeConfigs {
    session: "share.session.timeout.ms",
    heartbeat: "share.heartbeat.interval.ms",
    defaults: |it| (it.share_session_timeout_ms, it.share_heartbeat_interval_ms),
};

/// The times of the members of one group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    pub(crate) own_session_ms: Option<i32>,
    pub(crate) session_ms: i32,
    /// At most half of the session, whatever is set.
    pub(crate) heartbeat_ms: i32,
}

impl TimeConfigs {
    pub(crate) fn of(&self, queue: Option<&Queue>, rules: &GroupRules) -> Times {
        let (own, (session, heartbeat)) = (|name: &str| queue?.texts().get(name)?.parse().ok(), (self.defaults)(rules));
        let session_ms = own(self.session).unwrap_or(session);
        Times {
            own_session_ms: own(self.session),
            session_ms,
            heartbeat_ms: own(self.heartbeat).unwrap_or(heartbeat).min(session_ms / 2),
        }
    }
}

/// Whether the members of a share group may extend their locks.
pub(crate) fn may_renew(queue: &Queue) -> bool {
    queue.texts().get(RENEW).is_none_or(|text| text == "true")
}

pub(crate) fn names<'a>() -> impl Iterator<Item = &'a str> {
    CONFIGS.iter().map(|(name, _)| *name)
}

impl Form {
    /// The name under which the queue keeps it.
    fn stored_as(self, config: &'static str) -> &'static str {
        match self {
            Self::Same(setting, _) => setting,
            Self::Lock => "lock",
            Self::Order => "order",
            Self::Start => "start",
            Self::DeadLetter => "dead-letter",
            Self::Millis(..) | Self::Flag => config,
        }
    }

    /// The text that the queue keeps for a value. `None` if the config does not take the value.
    fn stored(self, value: &str) -> Option<String> {
        Some(match (self, value.to_ascii_lowercase().as_str()) {
            (Self::DeadLetter, "") => "drop".to_owned(),
            // A topic of that name would silently get nothing.
            (Self::DeadLetter, _) => Some(value).filter(|name| *name != "drop")?.to_owned(),
            (Self::Same(..) | Self::Order, text)
            | (Self::Flag, text @ ("true" | "false"))
            | (Self::Start, text @ "earliest") => text.to_owned(),
            (Self::Lock, text) => duration_text(Duration::from_millis(text.parse().ok()?)),
            (Self::Start, "latest") => QueueStart::New.to_string(),
            (Self::Start, text) => QueueStart::Ago(iso_duration(text.strip_prefix("by_duration:p")?)?).to_string(),
            (Self::Millis(least, _), text) => {
                text.parse().ok().filter(|it| (least..=HOUR_MS).contains(it))?.to_string()
            }
            (Self::Flag, _) => return None,
        })
    }

    fn shown(self, settings: &QueueSettings, own: Option<&String>, rules: &GroupRules) -> (String, ValueType) {
        let text =
            |name| settings.texts().into_iter().find(|(it, _)| *it == name).map(|(_, text)| text).unwrap_or_default();
        match (self, settings.start) {
            (Self::Same(setting, value_type), _) => (text(setting), value_type),
            (Self::Lock, _) => (settings.lock.as_millis().to_string(), ValueType::Int),
            (Self::Order, _) if settings.order == QueueOrder::None => ("none".to_owned(), ValueType::Text),
            (Self::Order, _) => (text("order"), ValueType::Text),
            (Self::Start, QueueStart::New) => ("latest".to_owned(), ValueType::Text),
            (Self::Start, QueueStart::Ago(ago)) => (format!("by_duration:PT{}", iso_time(ago)), ValueType::Text),
            (Self::Start, _) => (text("start"), ValueType::Text),
            (Self::DeadLetter, _) => {
                (settings.dead_letter.as_ref().map(ToString::to_string).unwrap_or_default(), ValueType::Text)
            }
            (Self::Millis(_, default), _) => {
                (own.cloned().unwrap_or_else(|| default(rules).to_string()), ValueType::Int)
            }
            (Self::Flag, _) => (own.cloned().unwrap_or_else(|| true.to_string()), ValueType::Boolean),
        }
    }
}

/// A duration of ISO 8601 after its `P`, in lower case. As in Java, it has no years, months or weeks.
fn iso_duration(text: &str) -> Option<Duration> {
    let (days, time) = text.split_once('t').unwrap_or((text, ""));
    let is_valid = (days.is_empty() || days.strip_suffix('d')?.bytes().all(|it| it.is_ascii_digit()))
        && time.bytes().all(|it| it.is_ascii_digit() || b"hms.".contains(&it));
    parse_duration(&[days, time].concat()).ok().filter(|_| is_valid && !time.contains("ms"))
}

fn iso_time(duration: Duration) -> String {
    match duration_text(duration) {
        text if text.ends_with('h') || text.ends_with('m') => text.to_ascii_uppercase(),
        _ => format!("{}S", duration.as_secs_f64()),
    }
}

pub(crate) fn describe(client: &Client, group: &str) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    client.ask(Action::DescribeConsumerGroups, group)?;
    let queue = client.broker().queues().known(group);
    let settings = queue.as_ref().map_or_else(QueueSettings::of_share_group, |queue| queue.settings().clone());
    let config = |&(name, form): &(&'static str, Form)| {
        let own = queue.as_ref().and_then(|queue| queue.texts().get(form.stored_as(name)));
        let (value, value_type) = form.shown(&settings, own, &client.context.config.groups);
        let config_source = if own.is_some() { GROUP_SOURCE } else { DEFAULT_SOURCE };
        let (name, value, config_type) = (name.to_owned(), Some(value), value_type as i8);
        DescribeConfigsResourceResult { name, value, config_source, config_type, ..Default::default() }
    };
    Ok(CONFIGS.iter().map(config).collect())
}

/// Sets configs, and deletes those without a value. Of several changes of one config, the last one counts.
pub(crate) async fn change(
    client: &Client,
    group: &str,
    changes: &[(&str, Option<&str>)],
    is_dry_run: bool,
) -> Result<(), Failure> {
    let (invalid, mut settings) = (|text: String| Failure::new(ErrorCode::INVALID_CONFIG, text), BTreeMap::new());
    for (name, value) in changes {
        let known = CONFIGS.iter().find(|(known, _)| known == name);
        let &(name, form) = known.ok_or_else(|| invalid(format!("a group has no config `{name:.200}`")))?;
        let stored = |value: &str| {
            form.stored(value.trim()).ok_or_else(|| invalid(format!("`{name}` cannot be `{value:.200}`")))
        };
        settings.insert(form.stored_as(name).to_owned(), value.map(stored).transpose()?);
    }
    // A request that only deletes must not make a queue.
    let is_dry_run =
        is_dry_run || settings.values().all(Option::is_none) && client.broker().queues().known(group).is_none();
    let request = PutQueue {
        name: group.to_owned(),
        mode: PutQueueMode::GroupConfigs,
        settings,
        streams: StreamsChange::Add(Vec::new()),
    };
    match client.caller.put_queue(client.broker(), &request, is_dry_run).await {
        Ok(_) => Ok(()),
        Err(QueueRefusal::Queue(QueueError::Invalid(text))) if !group.is_empty() => Err(invalid(text)),
        // An admin client repeats the request after this code, and not after that for a coordinator.
        Err(QueueRefusal::Queue(error @ (QueueError::Unavailable(_) | QueueError::Metadata(_)))) => {
            Err(Failure::new(ErrorCode::REQUEST_TIMED_OUT, error))
        }
        Err(refusal) => Err(refusal.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_shown_as_it_was_set() {
        for value in ["latest", "earliest", "by_duration:PT1H", "by_duration:PT90M", "by_duration:PT1.5S"] {
            let mut settings = QueueSettings::of_share_group();
            settings.set("start", &Form::Start.stored(value).unwrap()).unwrap();
            assert_eq!(Form::Start.shown(&settings, None, &GroupRules::default()).0, value);
        }
        assert_eq!(Form::Start.stored("by_duration:P1DT2H").as_deref(), Some("-26h"));
        for value in
            ["none", "by_duration:", "by_duration:P1M", "by_duration:PT", "by_duration:PT-1H", "by_duration:PT1MS"]
        {
            assert_eq!(Form::Start.stored(value), None, "{value}");
        }
    }
}
